// Package certs makes and loads the certificates of a heap, with which nodes, shells and HTTP clients know each other.
//
// Make writes a private authority and a certificate for each role into a directory. Load reads what one process needs for
// its role, and gives it settings for mutual TLS:
//
//	err := certs.Make(dir, []string{"alpha", "10.0.0.2"}, 3) // once, for nodes 0 to 2
//	c, err := certs.Load(dir, certs.Node(0))                 // in each process
//	listener = tls.NewListener(listener, c.Server())
//
//	Make ──▶ ca.key   signs the others: keep it off the hosts
//	         ca.crt   what everybody trusts ─────────────────────────────┐
//	         node-0.crt, node-0.key   dmalloc://clusterless/node/0       │
//	         node-1.crt, node-1.key   dmalloc://clusterless/node/1       ├──▶ Load(dir, role) ──▶ Config
//	         launcher.crt, .key       dmalloc://clusterless/launcher     │      Server() for listeners
//	         client.crt, .key         dmalloc://clusterless/client ──────┘      Client() for connections
//	              │                        shells, programs, HTTP clients            │
//	              ├── Renew signs the same keys again                package transport, package web
//	              └── Browser packs client.crt and client.key into browser.p12, which browsers import
//
// A host needs ca.crt and the two files of each role that runs there. Certificates last a year, and the authority ten. Renew
// makes new certificates for the same keys; running processes take them up at their next connections.
//
// MakeClient writes a subdirectory for clients with the access read-only, read-write or admin. Load reads it with the role Client,
// and AccessOf tells a listener what such a certificate permits. A listener that uses Server must check that itself.
//
// The URI in a certificate says whose it is. It names no cluster, because certificates are made before the cluster draws its
// number: what ties them to one heap is the authority. Certificates of nodes and of the launcher also name hosts, as browsers and
// curl expect, and serve both ends of a connection. A client's certificate serves only the end that connects.
//
// Errors are of type *message.Error. InvalidArgument means that a file is missing or is in the way, or that an argument is wrong;
// Forbidden that a certificate is expired or another role's, that others can read a key, or that this user cannot read a file;
// Corrupt that a file is damaged; and Unavailable that reading or writing fails. The text names the file and what to do.
//
// # What always holds
//
//	CERTS1  Make overwrites nothing. It writes ca.crt last, and nothing loads without that file: so if Make was
//	    interrupted, no half of an authority comes into use.
//	CERTS2  A file appears whole or not at all, and others can never read a key, not even for a moment.
//	CERTS3  A Config holds a certificate, its key and its authority, all of the role that was asked for. Load refuses files
//	    that do not fit, and names the file and what to do.
//	CERTS4  A Config takes changed files at the next connection. While they do not fit, it keeps those that it has, and
//	    Problem says why.
//	CERTS5  A certificate has one URI, and its holder has that role and no other: Whose never guesses.
//	CERTS6  A certificate with limited access names an issuer that only programs which know such certificates trust. Older
//	    programs refuse it in the handshake, on every port.
//
// # What it protects, and what not
//
//	Strangers on the network can neither read, change nor forge what nodes and clients say, nor join: TLS 1.3, both sides verified.
//	A node's key lets its holder be that node and no other, and also a client, which may ask to join. What a node passes on for
//	others is as true as that node.
//	The launcher's key lets its holder change the directory: give up disks and let nodes go.
//	A client's key lets its holder do to the heap whatever its access permits, but not be a node, listen as one, or say which nodes
//	own a company.
//	The authority's key lets its holder be anybody. Certificates cannot be revoked: after a theft make a new authority, or wait until
//	the year is over.
//	Not protected are bytes on disks, who talks to whom and how much, a host against its own root, and the network against
//	floods, which are bounded but not prevented.
//
// The package neither listens nor connects, and starts no goroutine. Next: package transport.
package certs
