package certs

import (
	"crypto/x509"
	"path/filepath"
	"time"

	"dmalloc/message"
)

// AuthorityExpires returns when the authority that signed the certificate in use expires. Renew cannot extend that.
func (c *Config) AuthorityExpires() time.Time { return c.current().authorityEnd }

// authorityEnd returns when the CA that signed a chain of certificates expires, or the zero time if none of authorities signed
// it. There are several authorities in ca.crt while one CA replaces another. If several of them match, the latest expiry counts.
func authorityEnd(chain, authorities []*x509.Certificate) (end time.Time) {
	last := chain[len(chain)-1] // signed by the CA, or the CA's own certificate
	for _, a := range authorities {
		if a.NotAfter.After(end) && (last.Equal(a) || last.CheckSignatureFrom(a) == nil) {
			end = a.NotAfter
		}
	}
	return end
}

// Expiry is the expiry time of the certificate in a file.
type Expiry struct {
	File      string // the file name, relative to the directory
	Authority bool
	At        time.Time
}

// Expiries lists when the certificates in a directory expire, the authority's first. It needs no keys. It omits the
// subdirectories that MakeClient wrote: Renew renews those with the rest, so they are not the first to expire.
func Expiries(dir string) ([]Expiry, error) {
	authorities, _, err := readCertificates(filepath.Join(dir, authorityCertificate))
	if err != nil {
		return nil, withOp("certs.Expiries", err)
	}

	all := []Expiry{{File: authorityCertificate, Authority: true}} // its time is filled in at the end
	var earliestEnd time.Time                                      // of the authorities that signed the certificates
	for _, r := range roles(int(message.MaxNodes)) {
		path := filepath.Join(dir, r.certificate())
		if !exists(path) {
			continue
		}
		chain, _, err := readCertificates(path)
		if err != nil {
			return nil, withOp("certs.Expiries", err)
		}
		all = append(all, Expiry{File: r.certificate(), At: chain[0].NotAfter})

		end := authorityEnd(chain, authorities)
		if !end.IsZero() && (earliestEnd.IsZero() || end.Before(earliestEnd)) {
			earliestEnd = end
		}
	}

	if earliestEnd.IsZero() { // the directory has no certificate that one of the authorities signed
		earliestEnd = authorities[0].NotAfter
	}
	all[0].At = earliestEnd
	return all, nil
}
