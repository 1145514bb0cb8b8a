package certs

import (
	"crypto/tls"
	"crypto/x509"
	"os"
	"path/filepath"
	"sync"
	"time"

	"dmalloc/message"
)

// Config provides the mutual TLS settings for one role. It reloads changed files at the next connection (CERTS4). It is safe for
// concurrent use.
type Config struct {
	dir  string
	role Role
	now  func() time.Time // the clock for validating certificates

	mu      sync.Mutex // guards the fields below
	loaded  *material  // in use; it has always passed validation (CERTS3)
	seen    fileStamps // the files at the last attempt to load them
	problem error      // the error of that attempt
}

// material is the parsed content of a role's files. It is immutable.
type material struct {
	cert    tls.Certificate
	pool    *x509.CertPool // the trusted issuers of server certificates
	clients *x509.CertPool // the trusted issuers of client certificates, including those with limited access
	server  *tls.Config    // the settings for a listener, built from cert and clients

	authorityEnd time.Time // when the CA that signed cert expires
}

// fileStamps holds the metadata of a role's three files (ca.crt, its certificate and its key), to detect changes.
type fileStamps [3]os.FileInfo

// Load reads a role's certificate and key, and the CA certificate, from a directory. It fails if the files do not match, if a
// certificate has expired, or if other users can read the key.
func Load(dir string, role Role) (*Config, error) { return loadAt(dir, role, time.Now) }

func loadAt(dir string, role Role, now func() time.Time) (*Config, error) {
	if err := role.check(); err != nil {
		return nil, withOp("certs.Load", err)
	}
	// As in current, the files' metadata is taken before they are read, so that a concurrent change is noticed later.
	c := &Config{dir: dir, role: role, now: now, seen: statFiles(dir, role)}
	m, err := loadMaterial(dir, role, now())
	if err != nil {
		return nil, withOp("certs.Load", err)
	}
	c.loaded = m
	return c, nil
}

// Role returns the role that was loaded.
func (c *Config) Role() Role { return c.role }

// Server returns the settings for a listener, which requires a certificate from every peer. One call is enough, because each
// handshake uses the current files.
func (c *Config) Server() *tls.Config {
	s := c.current().server.Clone()
	s.GetConfigForClient = func(*tls.ClientHelloInfo) (*tls.Config, error) {
		return c.current().server, nil
	}
	return s
}

// Client returns the settings for an outgoing connection. The caller must set ServerName, unless the dialer does. Call Client for
// each connection: each handshake uses the current certificate, but the trusted CAs are fixed at the time of the call.
func (c *Config) Client() *tls.Config {
	m := c.current()
	t := baseTLSConfig()
	t.RootCAs = m.pool
	t.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
		return &c.current().cert, nil
	}
	return t
}

// Problem returns an error if the current files could not be loaded, or if the certificate in use has expired.
func (c *Config) Problem() error {
	m := c.current() // this also reloads changed files, and sets c.problem
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.problem != nil {
		return c.problem
	}
	path := filepath.Join(c.dir, c.role.certificate())
	return withOp("certs.Load", checkValidity(path, m.cert.Leaf, c.now()))
}

// Reload reads the files again even if they look unchanged, as they do after a chown. It returns Problem.
func (c *Config) Reload() error {
	c.mu.Lock()
	c.seen = fileStamps{} // the files now look changed, so Problem reloads them
	c.mu.Unlock()
	return c.Problem()
}

// Expires returns when the certificate in use expires.
func (c *Config) Expires() time.Time { return c.current().cert.Leaf.NotAfter }

// HostNames returns the DNS names in the certificate in use. The caller must not modify them.
func (c *Config) HostNames() []string { return c.current().cert.Leaf.DNSNames }

// current reloads the files if they have changed, and returns the material in use. While a certificate and its key are being
// replaced, only one of them may be new. The old pair stays in use until a later call finds files that match.
func (c *Config) current() *material {
	c.mu.Lock()
	defer c.mu.Unlock()
	seen := statFiles(c.dir, c.role) // before reading them, so that the next call notices a concurrent change
	if seen.same(c.seen) {
		return c.loaded
	}

	c.seen = seen
	m, err := loadMaterial(c.dir, c.role, c.now())
	c.problem = withOp("certs.Load", err)
	if err == nil {
		c.loaded = m
	}
	return c.loaded
}

func statFiles(dir string, r Role) (s fileStamps) {
	for i, name := range []string{authorityCertificate, r.certificate(), r.key()} {
		s[i], _ = os.Stat(filepath.Join(dir, name)) // nil on error, which reading the file will report
	}
	return s
}

// same reports whether the files look unchanged. A file that was missing both times counts as unchanged.
func (s fileStamps) same(other fileStamps) bool {
	for i, a := range s {
		b := other[i]
		if a == nil || b == nil {
			if a != b {
				return false
			}
			continue
		}
		sameContent := os.SameFile(a, b) && a.ModTime().Equal(b.ModTime()) && a.Size() == b.Size()
		if !sameContent || a.Mode() != b.Mode() {
			return false
		}
	}
	return true
}

// baseTLSConfig returns the settings that clients and servers share. Connections are long-lived, so session resumption would save
// nothing. Go normally starts a connection with small TLS records, so that the receiver can use the first bytes sooner. That is
// turned off, because a node can use a frame of dmalloc's protocol only when all of it has arrived.
func baseTLSConfig() *tls.Config {
	return &tls.Config{MinVersion: tls.VersionTLS13, SessionTicketsDisabled: true, DynamicRecordSizingDisabled: true}
}

// loadMaterial reads and validates a role's files (CERTS3).
func loadMaterial(dir string, r Role, now time.Time) (*material, error) {
	at := func(name string) string { return filepath.Join(dir, name) }
	authorities, _, err := readCertificates(at(authorityCertificate))
	if err != nil {
		return nil, err
	}
	list, text, err := readCertificates(at(r.certificate()))
	if err != nil {
		return nil, err
	}
	secret, err := readKeyText(at(r.key()))
	if err != nil {
		return nil, err
	}

	m := &material{pool: x509.NewCertPool(), clients: x509.NewCertPool()}
	m.cert, err = tls.X509KeyPair(text, secret)
	if err != nil {
		return nil, fileError(message.Corrupt, at(r.key()),
			"does not match %s (%v); copy both files from the directory where they were created", r.certificate(), err)
	}
	m.cert.Leaf = list[0]

	for _, a := range authorities {
		m.pool.AddCert(a)
		m.clients.AddCert(a)
		m.clients.AddCert(limitedIssuer(a)) // the CA's second name, for clients with limited access (CERTS6)
	}

	// Check the CA's expiry first: its certificates have then expired too, but renewing them would not help. The time is zero if
	// no CA in ca.crt signed the certificate, which verifyCertificate reports.
	m.authorityEnd = authorityEnd(list, authorities)
	if !m.authorityEnd.IsZero() && now.After(m.authorityEnd) {
		return nil, fileError(message.Forbidden, at(authorityCertificate),
			"expired on %s; create a new certificate authority with `dmalloc certs NEWDIR`", formatDate(m.authorityEnd))
	}
	if err := verifyCertificate(at(r.certificate()), r, list, m.clients, now); err != nil {
		return nil, err
	}

	m.server = baseTLSConfig()
	m.server.Certificates = []tls.Certificate{m.cert}
	m.server.ClientAuth = tls.RequireAndVerifyClientCert
	m.server.ClientCAs = m.clients
	return m, nil
}

// verifyCertificate checks a certificate's role, validity period and signature chain.
func verifyCertificate(path string, r Role, list []*x509.Certificate, pool *x509.CertPool, now time.Time) error {
	leaf := list[0]
	actual, err := RoleOf(leaf)
	if err != nil {
		return fileError(message.Forbidden, path, "cannot be used: %v", err)
	}
	if actual != r {
		return fileError(message.Forbidden, path, "is the certificate of %s, not of %s; copy the correct file", actual, r)
	}
	if err := checkValidity(path, leaf, now); err != nil {
		return err
	}

	o := x509.VerifyOptions{Roots: pool, Intermediates: x509.NewCertPool(), CurrentTime: now}
	for _, c := range list[1:] {
		o.Intermediates.AddCert(c)
	}
	uses := []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth}
	if r.serves() {
		uses = append(uses, x509.ExtKeyUsageServerAuth)
	}

	// Verify accepts a chain that allows any one of KeyUsages, so each use needs its own call.
	for _, use := range uses {
		o.KeyUsages = []x509.ExtKeyUsage{use}
		if _, err := leaf.Verify(o); err != nil {
			return fileError(message.Forbidden, path,
				"is not signed for this purpose by the %s in the same directory (%v); copy both files from the directory where they were created",
				authorityCertificate, err)
		}
	}
	return nil
}

// checkValidity returns an error if now is outside a certificate's validity period.
func checkValidity(path string, c *x509.Certificate, now time.Time) error {
	if now.After(c.NotAfter) {
		return fileError(message.Forbidden, path, "expired on %s; renew the certificates with `dmalloc certs DIR --renew`", formatDate(c.NotAfter))
	}
	if now.Before(c.NotBefore) {
		validFrom := c.NotBefore.UTC().Format(time.DateTime)
		clock := now.UTC().Format(time.DateTime)
		return fileError(message.Forbidden, path,
			"is not valid until %s, but this machine's clock shows %s; check the clock", validFrom, clock)
	}
	return nil
}

func formatDate(t time.Time) string { return t.UTC().Format(time.DateOnly) }
