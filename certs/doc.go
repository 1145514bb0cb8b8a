// Package certs creates and loads the certificates with which a cluster's nodes, shells and HTTP clients authenticate each other.
//
// Make writes a private certificate authority (CA) and a certificate for each role to a directory. Load reads the files that
// one process needs for its role, and returns its settings for mutual TLS:
//
//	err := certs.Make(dir, []string{"alpha", "10.0.0.2"}, 3) // once, for nodes 0 to 2
//	c, err := certs.Load(dir, certs.Node(0))                 // in each process
//	listener = tls.NewListener(listener, c.Server())
//
// Make writes these files. Each role has a certificate (.crt), which contains the URI shown, and a private key (.key):
//
//	ca.key                       the CA's private key, which signs the certificates; keep it off the cluster's hosts
//	ca.crt                       the CA's certificate, which every process trusts
//	node-N.crt, node-N.key       dmalloc://clusterless/node/N     for node N
//	launcher.crt, launcher.key   dmalloc://clusterless/launcher   for the launcher
//	client.crt, client.key       dmalloc://clusterless/client     for shells, programs and HTTP clients
//
// Load returns a [Config]. Use its Server method for listeners and its Client method for outgoing connections, as the packages
// transport and web do. [Browser] packs client.crt and client.key into browser.p12, which browsers can import.
//
// A host needs ca.crt and the two files of each role that runs there. Certificates are valid for one year, and the CA for ten.
// Renew issues new certificates for the same keys, and running processes use them for their next connections.
//
// [MakeClient] writes a client certificate to a subdirectory, with one of three access levels: read-only, read-write or admin.
// To use it, call Load with that subdirectory and the role Client. The TLS settings from Server do not enforce access levels:
// a listener must call [AccessOf] on the peer's certificate and check each request itself.
//
// The URI in a certificate identifies its role. It names no cluster, because certificates are created before the cluster chooses
// its ID; only the CA ties them to one cluster. The certificates of nodes and of the launcher also list hosts, as browsers and
// curl expect, and are valid for both ends of a connection. A client's certificate is valid only for the end that connects.
//
// Errors are of type *message.Error, and their text names the file and the remedy. InvalidArgument means that a file is missing
// or must not be replaced, or that an argument is wrong. Forbidden means that a certificate has expired or belongs to another role,
// that other users can read a key, or that this user cannot read a file. Corrupt means that a file is damaged, and Unavailable
// that reading or writing failed.
//
// # Invariants
//
//	CERTS1  Make never overwrites a file. It writes ca.crt last, and nothing loads without that file, so the output of an
//	    interrupted Make is never used.
//	CERTS2  Files are written atomically, and a key is never readable by other users, not even briefly. A read-only file is
//	    never replaced, and no partial file remains if the process is killed.
//	CERTS3  A Config holds a matching certificate, key and CA for the requested role. Load rejects files that do not match,
//	    with an error that names the file and the remedy.
//	CERTS4  A Config reloads changed files at the next connection. While they are invalid, it keeps the previous ones, and
//	    Problem reports the reason.
//	CERTS5  A certificate has exactly one URI, which determines its holder's only role. NodeIDOf takes the node ID from
//	    that URI and from no other field.
//	CERTS6  A certificate with limited access is issued under a second name of the CA. Versions of dmalloc that do not
//	    enforce access levels do not trust that name, so they reject the certificate in the TLS handshake, on every port,
//	    instead of granting it full access.
//
// # Threat model
//
//   - An outsider on the network cannot read, modify or forge traffic, or join the cluster. Connections use TLS 1.3, and both
//     sides are verified.
//   - A node's key lets its holder act as that node and no other, and also as a client, which may ask to join. Messages that a
//     node relays for others are only as trustworthy as that node.
//   - The launcher's key lets its holder change the directory: declare disks lost and remove nodes.
//   - A client's key lets its holder do whatever its access permits on the heap. It cannot act or listen as a node, or decide
//     which nodes own a company.
//   - The CA's key lets its holder impersonate anyone. Certificates cannot be revoked: if a key is stolen, create a new CA, or
//     wait until its certificate expires.
//   - TLS does not protect data on disk, hide who talks to whom and how much, or protect a host from its own root user. The
//     effect of floods is limited, but they are not prevented.
//
// The package neither listens nor connects, and starts no goroutine. Next: package transport.
package certs
