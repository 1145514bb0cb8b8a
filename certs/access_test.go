package certs

import (
	"crypto/x509"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"dmalloc/message"
)

func TestClientsWithRoles(t *testing.T) {
	dir := t.TempDir()
	if err := Make(dir, nil, 1); err != nil {
		t.Fatal(err)
	}
	node, err := Load(dir, Node(0))
	if err != nil {
		t.Fatal(err)
	}
	for access := message.ReadOnly; access <= message.Admin; access++ {
		sub, err := MakeClient(dir, access)
		if err != nil {
			t.Fatal(err)
		}
		c, err := Load(sub, Client)
		if err != nil {
			t.Fatal(err)
		}
		before := c.Expires()
		if err := RenewAt(dir, nil, 0, time.Now().Add(time.Minute)); err != nil {
			t.Fatal(err)
		}
		leaf := c.current().cert.Leaf
		if AccessOf(leaf) != access || !c.Expires().After(before) {
			t.Errorf("%s was renewed as %s, until %v", access, AccessOf(leaf), c.Expires())
		}
		if n, err := NodeIDOf(leaf); n != message.NoNode || err != nil || IsLauncher(leaf) {
			t.Errorf("%s is the certificate of node %s (%v)", access, n, err)
		}
		trusts := func(roots *x509.CertPool) bool {
			_, err := leaf.Verify(x509.VerifyOptions{Roots: roots, KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth}})
			return err == nil
		}
		if now, older := trusts(node.Server().ClientCAs), trusts(node.Client().RootCAs); !now || older != (access == message.Admin) { // CERTS6
			t.Errorf("%s: trusted by a node: %v; by a program that knows only ca.crt: %v", access, now, older)
		}
		if exists(filepath.Join(sub, authorityKey)) {
			t.Errorf("%s contains the authority's key", sub)
		}
		if _, err := MakeClient(sub, message.Admin); err == nil {
			t.Errorf("%s can issue certificates", sub)
		}
	}
	lines, err := Describe(dir)
	if all := strings.Join(lines, "\n"); err != nil || !strings.Contains(all, "read-write client") || strings.Contains(all, "UNUSABLE") {
		t.Errorf("%s\n%v", all, err)
	}
	if _, err := MakeClient(dir, 0); message.CodeOf(err) != message.InvalidArgument {
		t.Errorf("no role: %v", err)
	}
}

// Renew replaces a client certificate that is corrupt or missing, but gives its key no more access than it had.
func TestRenewLostClientCertificate(t *testing.T) {
	for name, lose := range map[string]func(path string) error{
		"corrupt": func(path string) error { return os.WriteFile(path, []byte("garbage"), 0o644) },
		"missing": os.Remove,
	} {
		for access := message.ReadOnly; access <= message.Admin; access++ {
			t.Run(name+"/"+access.String(), func(t *testing.T) {
				must := func(err error) {
					t.Helper()
					if err != nil {
						t.Fatalf("got %v, want success", err)
					}
				}
				dir := t.TempDir()
				must(Make(dir, nil, 1))
				_, err := MakeClient(dir, message.ReadOnly) // must not limit another key
				must(err)
				sub, err := MakeClient(dir, access)
				must(err)
				key, err := os.ReadFile(filepath.Join(sub, Client.key()))
				must(err)
				must(os.WriteFile(filepath.Join(dir, Client.key()), key, 0o600))
				must(lose(filepath.Join(dir, Client.certificate())))

				must(Renew(dir, nil, 0))
				c, err := Load(dir, Client)
				must(err)
				if got := AccessOf(c.current().cert.Leaf); got != access {
					t.Errorf("the renewed certificate has access %s, want %s", got, access)
				}
			})
		}
	}
}
