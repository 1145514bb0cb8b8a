package certs

import (
	"crypto/ecdsa"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"os"
	"path/filepath"
	"slices"
	"time"

	"dmalloc/message"
)

// MakeClient issues a client certificate with the given access, and returns the subdirectory of dir that holds it. The
// subdirectory is named after the access, and has all that a client needs: ca.crt, client.crt and client.key. If it exists,
// its key is kept. dir must contain the authority's key.
func MakeClient(dir string, access message.Access) (string, error) {
	now := time.Now()
	// Only a valid access level has a name that parses.
	if _, err := message.ParseAccess(access.String()); err != nil {
		return "", withOp("certs.MakeClient", err)
	}
	a, err := readAuthority(dir, now)
	if err != nil {
		return "", withOp("certs.MakeClient", err)
	}
	if err := a.issueClient(dir, access, now); err != nil {
		return "", withOp("certs.MakeClient", err)
	}
	return clientDir(dir, access), nil
}

// AccessOf returns what a certificate permits a client. It does not check who signed it. Every certificate that does not
// name a limit has full access.
func AccessOf(c *x509.Certificate) message.Access {
	for _, access := range []message.Access{message.ReadOnly, message.ReadWrite} {
		for _, uri := range c.URIs {
			if uri.String() == limitedURI(access) {
				return access
			}
		}
	}
	return message.Admin
}

// limitedURI returns the URI in the certificate of a client with limited access, such as dmalloc://clusterless/client/read-only.
func limitedURI(access message.Access) string { return Client.uri() + "/" + access.String() }

// limitedIssuer returns the authority under a second name, with which it signs certificates of limited access (CERTS6).
// Issued certificates have that name, so it must not change. It is derived from ca.crt, so hosts need no further file.
func limitedIssuer(authority *x509.Certificate) *x509.Certificate {
	c := *authority
	c.Subject = pkix.Name{CommonName: authority.Subject.CommonName + " for limited roles"}
	c.RawSubject, _ = asn1.Marshal(c.Subject.ToRDNSequence()) // a parsed name can be encoded
	c.Raw = slices.Concat(authority.Raw, c.RawSubject)        // a pool tells certificates apart by these bytes
	return &c
}

func clientDir(dir string, access message.Access) string { return filepath.Join(dir, access.String()) }

// clientFiles returns the files that issueClient replaces.
func clientFiles(dir string, access message.Access) []string {
	sub := clientDir(dir, access)
	return []string{filepath.Join(sub, Client.certificate()), filepath.Join(sub, authorityCertificate)}
}

// issueClient writes the subdirectory of dir for an access level: a client's key and certificate, and a copy of ca.crt.
func (a *authority) issueClient(dir string, access message.Access, now time.Time) error {
	if err := checkReplaceable(clientFiles(dir, access)...); err != nil {
		return err
	}
	sub := clientDir(dir, access)
	trusted, err := readFile(filepath.Join(dir, authorityCertificate))
	if err != nil {
		return err
	}
	if err := os.MkdirAll(sub, 0o700); err != nil {
		return writeError(sub, err)
	}
	if err := a.issue(sub, Client, access, hostNames{}, now); err != nil {
		return err
	}
	if err := writeFile(filepath.Join(sub, authorityCertificate), trusted, 0o644); err != nil { // last (CERTS1)
		return err
	}
	return syncDir(sub)
}

// issuedAccesses lists the access levels for which MakeClient has written a subdirectory.
func issuedAccesses(dir string) (all []message.Access) {
	for access := message.ReadOnly; access <= message.Admin; access++ {
		if exists(filepath.Join(clientDir(dir, access), Client.certificate())) {
			all = append(all, access)
		}
	}
	return all
}

// accessIn returns the access level of a role's existing certificate in a directory, so that a renewal can keep that level. It
// returns Admin for a node and the launcher, which have no limits, and if there is no readable certificate.
func accessIn(dir string, r Role) message.Access {
	if r != Client {
		return message.Admin
	}
	list, _, err := readCertificates(filepath.Join(dir, r.certificate()))
	if err != nil {
		return accessOfClientKey(dir)
	}
	return AccessOf(list[0])
}

// accessOfClientKey returns the access of a directory's client key, for when its certificate is missing or corrupt. The key is
// limited if it is a copy of one that MakeClient wrote for a limited access. Any other key is taken for the one that Make wrote.
func accessOfClientKey(dir string) message.Access {
	key, err := readKey(filepath.Join(dir, Client.key()))
	if err != nil {
		return message.Admin // a renewal creates a missing key, and fails for a corrupt one
	}
	public, ok := key.Public().(*ecdsa.PublicKey)
	if !ok {
		return message.Admin // MakeClient creates only ECDSA keys
	}

	for _, access := range []message.Access{message.ReadOnly, message.ReadWrite} {
		limited, err := readKey(filepath.Join(clientDir(dir, access), Client.key()))
		if err == nil && public.Equal(limited.Public()) {
			return access
		}
	}
	return message.Admin
}
