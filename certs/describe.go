package certs

import (
	"bytes"
	"crypto/x509"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"text/tabwriter"
	"time"

	"dmalloc/message"
)

// Describe returns one human-readable line for each certificate in a directory. A line has the file name and the holder, followed
// by the expiry date and the hosts, or by the reason why the certificate is unusable.
func Describe(dir string) ([]string, error) {
	lines, err := describeAt(dir, time.Now())
	return lines, withOp("certs.Describe", err)
}

func describeAt(dir string, now time.Time) ([]string, error) {
	path := filepath.Join(dir, authorityCertificate)
	authorities, _, err := readCertificates(path)
	if err != nil {
		return nil, err
	}

	var out bytes.Buffer
	w := tabwriter.NewWriter(&out, 0, 0, 2, ' ', 0)
	pool := x509.NewCertPool() // the trusted issuers, against which the roles' certificates are checked below
	for _, a := range authorities {
		pool.AddCert(a)
		pool.AddCert(limitedIssuer(a)) // the CA's second name, for clients with limited access (CERTS6)
		remark := describeValidity(a, now)
		if exists(filepath.Join(dir, authorityKey)) {
			remark += "; ca.key is also in this directory (nodes do not need it)"
		}
		fmt.Fprintf(w, "%s\t%s\t%s\n", authorityCertificate, a.Subject.CommonName, remark)
	}

	// Add a line for each role whose certificate is present, and then for the subdirectories that MakeClient wrote.
	for _, r := range roles(int(message.MaxNodes)) {
		if exists(filepath.Join(dir, r.certificate())) {
			fmt.Fprintf(w, "%s\t%s\t%s\n", r.certificate(), holderIn(dir, r), describeRole(dir, r, pool, now))
		}
	}
	for _, access := range issuedAccesses(dir) {
		sub := clientDir(dir, access)
		file := filepath.Join(access.String(), Client.certificate())
		fmt.Fprintf(w, "%s\t%s\t%s\n", file, holderIn(sub, Client), describeRole(sub, Client, pool, now))
	}

	if err := w.Flush(); err != nil {
		return nil, &message.Error{Code: message.Internal, Text: "cannot list the certificates", Err: err}
	}
	return strings.Split(strings.TrimRight(out.String(), "\n"), "\n"), nil
}

// holderIn names the holder of a role's certificate, with its access if that is limited.
func holderIn(dir string, r Role) string {
	if access := accessIn(dir, r); access != message.Admin {
		return access.String() + " client"
	}
	return r.String()
}

// describeRole returns the last column of Describe for a role's certificate.
func describeRole(dir string, r Role, pool *x509.CertPool, now time.Time) string {
	path := filepath.Join(dir, r.certificate())
	list, _, err := readCertificates(path)
	if err != nil {
		return "UNUSABLE: " + err.Error()
	}

	if _, err := os.Stat(filepath.Join(dir, r.key())); err != nil {
		// Without its key, only the certificate itself can be checked.
		if err := verifyCertificate(path, r, list, pool, now); err != nil {
			return "UNUSABLE: " + err.Error()
		}
		return describeValidity(list[0], now) + "; its key is not in this directory"
	}
	if _, err := loadMaterial(dir, r, now); err != nil {
		return "UNUSABLE: " + err.Error()
	}

	c := list[0]
	hosts := append([]string(nil), c.DNSNames...)
	for _, ip := range c.IPAddresses {
		hosts = append(hosts, ip.String())
	}
	if len(hosts) == 0 {
		return describeValidity(c, now)
	}
	return describeValidity(c, now) + "; for " + strings.Join(hosts, ", ")
}

// describeValidity formats a certificate's expiry date.
func describeValidity(c *x509.Certificate, now time.Time) string {
	left := int(c.NotAfter.Sub(now).Hours() / 24)
	if now.After(c.NotAfter) {
		return fmt.Sprintf("EXPIRED on %s", formatDate(c.NotAfter))
	}
	return fmt.Sprintf("valid until %s (%d days)", formatDate(c.NotAfter), left)
}
