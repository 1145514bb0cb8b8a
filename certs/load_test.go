package certs

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"dmalloc/message"
)

func TestLoadRefusals(t *testing.T) {
	other := makeTestCerts(t, 2)
	for _, c := range []struct {
		name   string
		damage func(t *testing.T, dir string) error
		code   message.Code
		want   []string
	}{
		{"no authority", remove("ca.crt"), message.InvalidArgument, []string{"ca.crt is missing"}},
		{"no certificate", remove("node-0.crt"), message.InvalidArgument, []string{"node-0.crt is missing", "`dmalloc certs DIR`, or copy"}},
		{"no key", remove("node-0.key"), message.InvalidArgument, []string{"node-0.key is missing"}},
		{"an open key", func(_ *testing.T, dir string) error { return os.Chmod(filepath.Join(dir, "node-0.key"), 0o640) },
			message.Forbidden, []string{"node-0.key is a private key that other users can read (mode 0640)", "chmod 600"}},
		{"an empty certificate", fill("node-0.crt", ""), message.Corrupt, []string{"node-0.crt contains no certificate"}},
		{"a damaged certificate", fill("node-0.crt", "-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n"), message.Corrupt, []string{"node-0.crt contains a corrupt"}},
		{"a damaged authority", fill("ca.crt", "junk"), message.Corrupt, []string{"ca.crt contains no"}},
		{"a huge file", fill("ca.crt", strings.Repeat("x", maxFileSize+1)), message.Corrupt, []string{"ca.crt is larger than"}},
		{"an empty key", fill("node-0.key", ""), message.Corrupt, []string{"node-0.key does not match node-0.crt"}},
		{"another key", copyFrom(other, "node-0.key", "node-0.key"), message.Corrupt, []string{"node-0.key does not match node-0.crt"}},
		{"another authority", copyFrom(other, "ca.crt", "ca.crt"), message.Forbidden, []string{"node-0.crt is not signed for this purpose by the ca.crt"}},
		{"a directory", func(_ *testing.T, dir string) error {
			_ = os.Remove(filepath.Join(dir, "node-0.crt"))
			return os.Mkdir(filepath.Join(dir, "node-0.crt"), 0o700)
		}, message.InvalidArgument, []string{"node-0.crt is not a regular file"}},
		{"node 1's", func(t *testing.T, dir string) error {
			_ = copyFrom(dir, "node-1.key", "node-0.key")(t, dir)
			return copyFrom(dir, "node-1.crt", "node-0.crt")(t, dir)
		}, message.Forbidden, []string{"node-0.crt is the certificate of node 1, not of node 0"}},
		{"the authority's own", func(t *testing.T, dir string) error {
			_ = copyFrom(dir, "ca.key", "node-0.key")(t, dir)
			return copyFrom(dir, "ca.crt", "node-0.crt")(t, dir)
		}, message.Forbidden, []string{"node-0.crt cannot be used", "has 0 URIs"}},
		{"no server usage", func(t *testing.T, dir string) error {
			a, err := readAuthority(dir, monday)
			if err != nil {
				return err
			}
			c := leaf(t, dir, Node(0))
			c.ExtKeyUsage = []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth}
			der, err := a.sign(c, c.PublicKey)
			if err != nil {
				return err
			}
			return writeFile(filepath.Join(dir, "node-0.crt"), encodeCertificate(der), 0o644)
		}, message.Forbidden, []string{"node-0.crt is not signed for this purpose by the ca.crt in the same directory", "incompatible key usage"}},
	} {
		t.Run(c.name, func(t *testing.T) {
			dir := makeTestCerts(t, 2)
			if err := c.damage(t, dir); err != nil {
				t.Fatal(err)
			}
			_, err := loadAt(dir, Node(0), clock(monday))
			expectError(t, err, c.code, append(c.want, "certs.Load: "+dir)...)
		})
	}
	dir := makeTestCerts(t, 1)
	_, err := loadAt(dir, Node(0), clock(monday.AddDate(1, 0, 1)))
	expectError(t, err, message.Forbidden, "node-0.crt expired on 2031-07-01; renew")
	_, err = loadAt(dir, Node(0), clock(monday.AddDate(0, 0, -1)))
	expectError(t, err, message.Forbidden, "not valid until 2030-07-01", "clock shows 2030-06-30", "check the clock")
	for _, r := range []Role{"", "node-", "node-01", "node-x", "node-4294967296", "../node-0", "ca", Node(message.NoNode), Node(message.MaxNodes)} {
		_, err = Load(dir, r)
		expectError(t, err, message.InvalidArgument, "invalid role")
	}
}

func remove(name string) func(*testing.T, string) error {
	return func(_ *testing.T, dir string) error { return os.Remove(filepath.Join(dir, name)) }
}

func fill(name, text string) func(*testing.T, string) error {
	return func(_ *testing.T, dir string) error {
		return os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600)
	}
}

// copyFrom replaces a file with one from another directory, as a renewal does.
func copyFrom(from, name, as string) func(*testing.T, string) error {
	return func(_ *testing.T, dir string) error {
		b, err := os.ReadFile(filepath.Join(from, name))
		if err != nil {
			return err
		}
		return writeFile(filepath.Join(dir, as), b, 0o600)
	}
}

// CERTS4: valid files take effect at the next handshake, and invalid ones change nothing.
func TestReload(t *testing.T) {
	dir, other := makeTestCerts(t, 1), makeTestCerts(t, 1)
	now := monday
	c, err := loadAt(dir, Node(0), func() time.Time { return now })
	if err != nil {
		t.Fatal(err)
	}
	server := c.Server()
	serial := func() string {
		t.Helper()
		s, err := server.GetConfigForClient(nil)
		if err != nil {
			t.Fatal(err)
		}
		from, err := c.Client().GetClientCertificate(nil)
		if err != nil || from.Leaf.SerialNumber.Cmp(s.Certificates[0].Leaf.SerialNumber) != 0 {
			t.Fatal("the two sides show different certificates", err)
		}
		return from.Leaf.SerialNumber.String()
	}
	first := serial()
	if serial() != first || c.Problem() != nil {
		t.Fatal("changed without reason", c.Problem())
	}
	now = monday.AddDate(0, 11, 0)
	if err := RenewAt(dir, nil, 0, now); err != nil {
		t.Fatal(err)
	}
	second := serial()
	if second == first || !c.Expires().Equal(now.AddDate(1, 0, 0)) {
		t.Fatal("not reloaded")
	}
	// Switch to another authority file by file. Nothing changes until all files are replaced.
	for i, name := range []string{"ca.crt", "node-0.key", "node-0.crt"} {
		if err := copyFrom(other, name, name)(t, dir); err != nil {
			t.Fatal(err)
		}
		if got := serial(); (got != second) != (i == 2) {
			t.Fatalf("after %s", name)
		}
		if (c.Problem() != nil) != (i < 2) {
			t.Fatalf("after %s: %v", name, c.Problem())
		}
	}
	if err := os.Remove(filepath.Join(dir, "node-0.crt")); err != nil {
		t.Fatal(err)
	}
	third := serial()
	expectError(t, c.Problem(), message.InvalidArgument, "certs.Load: "+dir, "node-0.crt is missing")
	if err := copyFrom(other, "node-0.crt", "node-0.crt")(t, dir); err != nil || serial() != third || c.Problem() != nil {
		t.Fatal(err, c.Problem())
	}
	if err := os.Chmod(filepath.Join(dir, "node-0.key"), 0o644); err != nil {
		t.Fatal(err)
	}
	expectError(t, c.Problem(), message.Forbidden, "other users can read")
	_ = os.Chmod(filepath.Join(dir, "node-0.key"), 0o600)
	now = monday.AddDate(3, 0, 0)
	expectError(t, c.Problem(), message.Forbidden, "expired on")
}

func TestConcurrentReload(t *testing.T) {
	dir := t.TempDir()
	if err := Make(dir, nil, 1); err != nil {
		t.Fatal(err)
	}
	c, err := Load(dir, Node(0))
	if err != nil {
		t.Fatal(err)
	}
	var all sync.WaitGroup
	for range 4 {
		all.Go(func() {
			for range 50 {
				handshake(t, c.Server(), c.Client())
			}
		})
	}
	for range 5 {
		if err := Renew(dir, nil, 0); err != nil {
			t.Error(err)
		}
	}
	all.Wait()
}

// handshake connects two configurations, and sends a byte in each direction.
func handshake(t testing.TB, server, client *tls.Config) {
	a, b := net.Pipe()
	defer a.Close()
	defer b.Close()
	client.ServerName = "localhost"
	s, c := tls.Server(a, server), tls.Client(b, client)
	var both sync.WaitGroup
	both.Go(func() {
		if err := s.Handshake(); err != nil {
			t.Error(err)
			_ = a.Close()
		}
	})
	if err := c.Handshake(); err != nil {
		t.Error(err)
		_ = b.Close()
	}
	both.Wait()
	if v := c.ConnectionState(); v.Version != tls.VersionTLS13 || v.DidResume {
		t.Errorf("%+v", v)
	}
}

// Both configurations are strict, even for callers that never use Server's GetConfigForClient hook.
func TestTLSConfigsAreStrict(t *testing.T) {
	dir := t.TempDir()
	if err := Make(dir, nil, 1); err != nil {
		t.Fatal(err)
	}
	c, err := Load(dir, Node(0))
	if err != nil {
		t.Fatal(err)
	}
	within, err := c.Server().GetConfigForClient(nil)
	if err != nil {
		t.Fatal(err)
	}
	for _, s := range []*tls.Config{c.Server(), within} {
		if s.MinVersion != tls.VersionTLS13 || s.ClientAuth != tls.RequireAndVerifyClientCert || s.ClientCAs == nil || !s.SessionTicketsDisabled {
			t.Errorf("%+v", s)
		}
	}
	if d := c.Client(); d.MinVersion != tls.VersionTLS13 || d.RootCAs == nil || d.InsecureSkipVerify {
		t.Errorf("%+v", d)
	}
	handshake(t, c.Server(), c.Client())
}

// ca.crt may contain a comment and the certificates of several authorities.
func TestSeveralAuthorities(t *testing.T) {
	dir, other := makeTestCerts(t, 1), makeTestCerts(t, 1)
	a, err := os.ReadFile(filepath.Join(dir, "ca.crt"))
	if err != nil {
		t.Fatal(err)
	}
	b, err := os.ReadFile(filepath.Join(other, "ca.crt"))
	if err != nil {
		t.Fatal(err)
	}
	for _, d := range []string{dir, other} {
		if err := os.WriteFile(filepath.Join(d, "ca.crt"), append(append([]byte("a comment\n"), b...), a...), 0o644); err != nil {
			t.Fatal(err)
		}
		if _, err := loadAt(d, Node(0), clock(monday)); err != nil {
			t.Error(err)
		}
		if err := RenewAt(d, nil, 0, monday); err != nil {
			t.Error(err)
		}
		if _, err := loadAt(d, Node(0), clock(monday)); err != nil {
			t.Error(err)
		}
	}
}

func FuzzCertificates(f *testing.F) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		f.Fatal(err)
	}
	a := &authority{cert: &x509.Certificate{}, key: key}
	der, err := a.sign(&x509.Certificate{}, key.Public())
	if err != nil {
		f.Fatal(err)
	}
	f.Add(encodeCertificate(der))
	f.Add([]byte("-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n"))
	f.Fuzz(func(t *testing.T, text []byte) {
		list, err := parseCertificates("x.crt", text)
		if (err == nil) == (len(list) == 0) {
			t.Fatal(list, err)
		}
		for _, c := range list {
			_, _ = RoleOf(c)
			_ = verifyCertificate("x.crt", Client, list, x509.NewCertPool(), monday)
		}
	})
}
