package web

import (
	"context"
	"crypto/tls"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"dmalloc/certs"
	"dmalloc/internal/testing/slow"
)

// secured is a server with the certificate of node 0, its address, and a client's configuration.
func secured(t *testing.T, change func(*Config)) (dir, address string) {
	t.Helper()
	dir, change = withTLS(t, change)
	_, _, address = listen(t, change)
	return dir, address
}

// securedVirtual is secured on a simulated network.
func securedVirtual(t *testing.T, change func(*Config)) (dir string, _ virtualServer) {
	t.Helper()
	dir, change = withTLS(t, change)
	return dir, listenVirtual(t, change)
}

// withTLS creates a cluster's certificates in dir, and extends change to use that of node 0.
func withTLS(t *testing.T, change func(*Config)) (dir string, _ func(*Config)) {
	t.Helper()
	dir = t.TempDir()
	if err := certs.Make(dir, nil, 1); err != nil {
		t.Fatal(err)
	}
	return dir, func(c *Config) {
		c.TLS = loaded(t, dir, certs.Node(0)).Server()
		if change != nil {
			change(c)
		}
	}
}

func loaded(t *testing.T, dir string, r certs.Role) *certs.Config {
	t.Helper()
	c, err := certs.Load(dir, r)
	if err != nil {
		t.Fatal(err)
	}
	return c
}

// get asks with a TLS configuration.
func get(t *testing.T, url string, with *tls.Config) (string, error) {
	t.Helper()
	return getVia(&http.Transport{TLSClientConfig: with}, url)
}

func getVia(tr *http.Transport, url string) (string, error) {
	defer tr.CloseIdleConnections()
	a, err := (&http.Client{Transport: tr}).Get(url)
	if err != nil {
		return "", err
	}
	defer a.Body.Close()
	b, err := io.ReadAll(a.Body)
	return string(b), err
}

// WEB7: only a TLS client with a certificate of the cluster is served.
func TestSecure(t *testing.T) {
	dir, address := secured(t, nil)
	url := "https://" + address + "/v1/nodes"
	for _, role := range []certs.Role{certs.Client, certs.Node(0), certs.Launcher} {
		if got, err := get(t, url, loaded(t, dir, role).Client()); err != nil || !strings.Contains(got, `"nodes"`) {
			t.Errorf("%s: %q %v", role, got, err)
		}
	}
	bare := loaded(t, dir, certs.Client).Client()
	bare.GetClientCertificate = nil
	if got, err := get(t, url, bare); err == nil {
		t.Fatalf("a request without a certificate got %q", got)
	}
	conn, err := tls.Dial("tcp", address, bare) // a request would race with the alert, and can fail with another error
	if err == nil {
		defer conn.Close()
		_, err = conn.Read(make([]byte, 1))
	}
	if err == nil || !strings.Contains(err.Error(), "certificate required") {
		t.Errorf("without a certificate: %v", err)
	}
	other := t.TempDir()
	if err := certs.Make(other, nil, 1); err != nil {
		t.Fatal(err)
	}
	stranger := loaded(t, dir, certs.Client).Client()
	stranger.GetClientCertificate = loaded(t, other, certs.Client).Client().GetClientCertificate
	if _, err := get(t, url, stranger); err == nil {
		t.Error("another authority's certificate was let in")
	}
	if _, err := get(t, url, loaded(t, other, certs.Client).Client()); err == nil || !strings.Contains(err.Error(), "unknown authority") {
		t.Errorf("to another authority's server: %v", err)
	}
	if got := raw(t, address, "GET /v1/nodes HTTP/1.1\r\nHost: localhost\r\n\r\n"); !strings.Contains(got, " 400 ") {
		t.Errorf("plain HTTP: %q", got)
	}
}

// WEB2, WEB3: a stalled handshake times out, and blocks no other client.
func TestSilentHandshake(t *testing.T) {
	slow.Skip(t)
	synctest.Test(t, func(t *testing.T) {
		dir, v := securedVirtual(t, func(c *Config) { c.Limits.Stall = 500 * time.Millisecond })
		var silent []net.Conn
		for range 20 {
			silent = append(silent, v.dial(t))
		}
		tr := &http.Transport{DialContext: v.host.DialContext, TLSClientConfig: loaded(t, dir, certs.Client).Client()}
		if _, err := getVia(tr, "https://"+v.address+"/healthz"); err != nil {
			t.Error(err)
		}
		for _, c := range silent {
			if err := c.SetReadDeadline(time.Now().Add(time.Minute)); err != nil {
				t.Fatal(err)
			}
			if _, err := io.ReadAll(c); err != nil {
				t.Errorf("a silent connection is not closed: %v", err)
			}
		}
	})
}

// WEB3: beyond the limit, a connection waits while the others are too new to be closed.
func TestConnectionsAreBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := &pipes{make(chan net.Conn), make(chan struct{})}
		s, err := New(Config{Heap: newStubHeap(), Listener: p, Limits: Limits{Connections: 2}})
		if err != nil {
			t.Fatal(err)
		}
		served := make(chan error)
		go func() { served <- s.Serve() }()
		one, two := p.dial(), p.dial()
		defer two.Close()
		c := p.dial()
		defer c.Close()
		read := make(chan error, 1)
		go func() {
			_, err := io.WriteString(c, "GET /healthz HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n")
			read <- err
		}()
		synctest.Wait()
		if len(read) > 0 {
			t.Error("a third connection was served beside two new ones")
		}
		_ = one.Close()
		if err := <-read; err != nil {
			t.Fatal(err)
		}
		if b, err := io.ReadAll(c); err != nil || !strings.Contains(string(b), "200 OK") {
			t.Errorf("%q %v", b, err)
		}
		ended, cancel := context.WithCancel(context.Background())
		cancel()
		_ = s.Close(ended) // there may be clients that still hang on
		if err := <-served; err != nil {
			t.Error(err)
		}
	})
}
