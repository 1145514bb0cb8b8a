//go:build long

package launcher

import (
	"errors"
	"path/filepath"
	"strings"
	"testing"

	"dmalloc/certs"
	"dmalloc/client"
	"dmalloc/message"
)

// LAUNCHER7: a non-loopback address is refused before anything starts, unless there are certificates or Insecure is set.
func TestOpenAddressesAreRefused(t *testing.T) {
	setUpProcesses(t)
	open := func(string) string { return "10.99.99.99" } // not an address of this machine
	for name, c := range map[string]Config{
		"messages":     {Nodes: 1, Bind: open},
		"HTTP":         {Nodes: 1, HTTP: "0.0.0.0:0"},
		"all HTTP":     {Nodes: 1, HTTP: ":0"},
		"another host": {Nodes: 3, Hosts: []Host{{localHost, 2, 0, ""}, {"alpha.example", 1, 0, ""}}, RemoteShell: "false"},
	} {
		_, err := Start(testContext(t), c)
		var refusal *ExposureError
		if !errors.As(err, &refusal) {
			t.Errorf("%s: %v", name, err)
		}
		c.Insecure = true
		if name == "HTTP" { // briefly opens a real port
			start(t, c)
			continue
		}
		if l, err := Start(testContext(t), c); errors.As(err, &refusal) {
			t.Errorf("%s with Insecure: %v", name, err)
		} else if err == nil {
			_ = l.Close()
		}
		c.Insecure, c.Certs = false, "certs"
		if l, err := Start(testContext(t), c); errors.As(err, &refusal) {
			t.Errorf("%s with certificates: %v", name, err)
		} else if err == nil {
			_ = l.Close()
		}
	}
	// Hosts that get no nodes are not checked.
	l := start(t, Config{Nodes: 1, Hosts: []Host{{localHost, 1, 0, ""}, {"alpha.example", 1, 0, ""}}})
	if s := state(l, 0); s.State != Alive {
		t.Errorf("%+v", s)
	}
	n := NodeConfig{Listen: "127.0.0.1:0", HTTPListen: "0.0.0.0:0"}
	if err := n.Guarded(); message.CodeOf(err) != message.Forbidden {
		t.Errorf("a node started by hand: %v", err)
	}
	for _, n := range []NodeConfig{{Listen: n.Listen, HTTPListen: n.HTTPListen, Insecure: true}, {Listen: n.Listen, HTTPListen: n.HTTPListen, Certs: "x"}, {Listen: n.Listen, HTTPListen: n.Listen}} {
		if err := n.Guarded(); err != nil {
			t.Errorf("%+v: %v", n, err)
		}
	}
}

// Nodes receive the absolute path of their certificates, and the tokens to accept.
func TestNodesGetCertsAndTokens(t *testing.T) {
	tmp := setUpProcesses(t)
	token := []byte("0123456789abcdef0123456789abcdef")
	start(t, Config{Nodes: 1, Certs: "some/certs", Insecure: true, Tokens: [][]byte{token}, Origins: []string{"https://app.example"}})
	c := nodeConfig(t, filepath.Join(tempClusterDirs(t, tmp)[0], "node-0"))
	if want, err := filepath.Abs("some/certs"); err != nil || c.Certs != want || !c.Insecure || len(c.Tokens) != 1 || len(c.Origins) != 1 || string(c.Tokens[0]) != string(token) {
		t.Errorf("%+v; want %s, %v", c, want, err)
	}
	// With certificates, a host is addressed by the name in its certificate, not by the address that the name resolves to.
	for _, c := range []struct{ certs, host, listen, said, want string }{
		{"", "alpha.example", "alpha.example:0", "10.0.0.5:7000", "10.0.0.5:7000"},
		{"certs", "alpha.example", "alpha.example:0", "10.0.0.5:7000", "alpha.example:7000"},
		{"certs", "me@alpha.example", "0.0.0.0:0", "[::]:7000", "alpha.example:7000"},
		{"certs", "[fd00::1]", "[fd00::1]:0", "[fd00::1]:7000", "[fd00::1]:7000"},
		{"certs", "alpha.example", ":8000", "[::]:8000", "alpha.example:8000"},
		{"certs", "localhost", "127.0.0.1:0", "127.0.0.1:7000", "127.0.0.1:7000"},
	} {
		l := &Launcher{cfg: Config{Certs: c.certs}}
		if got := l.reachableAddress(c.host, c.listen, c.said); got != c.want {
			t.Errorf("%+v: %s", c, got)
		}
	}
}

// The control port requires one of the heap's certificates from clients, and identifies itself as the launcher.
func TestSecureControl(t *testing.T) {
	setUpProcesses(t)
	dir, other := t.TempDir(), t.TempDir()
	for _, d := range []string{dir, other} {
		if err := certs.Make(d, nil, 1); err != nil {
			t.Fatal(err)
		}
	}
	own := func(dir string, r certs.Role) client.Options {
		c, err := certs.Load(dir, r)
		if err != nil {
			t.Fatal(err)
		}
		return client.Options{Certs: c}
	}
	c, err := Listen(own(dir, certs.Launcher), nil)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	c.Serve(start(t, Config{Nodes: 1}))
	ask := func(address string, o client.Options) error {
		control := client.NewControl(address, o)
		defer control.Close()
		a, err := control.Call(testContext(t), message.New(message.STATUS))
		if err == nil {
			err = a.Err()
		}
		return err
	}
	for _, r := range []certs.Role{certs.Client, certs.Node(0), certs.Launcher} {
		if err := ask(c.Address(), own(dir, r)); err != nil {
			t.Errorf("%s: %v", r, err)
		}
	}
	err = ask(c.Address(), client.Options{})
	if err == nil || !strings.Contains(err.Error(), "accepts only TLS connections") {
		t.Errorf("without certificates: %v", err)
	}
	if err := ask(c.Address(), own(other, certs.Client)); err == nil || !strings.Contains(err.Error(), "different authority") {
		t.Errorf("another authority's: %v", err)
	}
	// A node's certificate is not accepted as the launcher's.
	impostor, err := Listen(own(dir, certs.Node(0)), nil)
	if err != nil {
		t.Fatal(err)
	}
	defer impostor.Close()
	if err := ask(impostor.Address(), own(dir, certs.Client)); err == nil || !strings.Contains(err.Error(), "certificate") {
		t.Errorf("to a node that plays the launcher: %v", err)
	}
}
