package certs

import (
	"crypto/tls"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

// The same configurations work for HTTP: a request succeeds with a client certificate, and fails without one.
func TestHTTP(t *testing.T) {
	dir := t.TempDir()
	if err := Make(dir, nil, 1); err != nil {
		t.Fatal(err)
	}
	node, err := Load(dir, Node(0))
	if err != nil {
		t.Fatal(err)
	}
	client, err := Load(dir, Client)
	if err != nil {
		t.Fatal(err)
	}
	s := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		role, err := RoleOf(r.TLS.PeerCertificates[0])
		if err != nil {
			t.Error(err)
		}
		_, _ = io.WriteString(w, role.String())
	}))
	s.TLS = node.Server()
	s.Config.ErrorLog = log.New(io.Discard, "", 0)
	s.StartTLS()
	defer s.Close()
	get := func(with *http.Transport) (string, error) {
		defer with.CloseIdleConnections()
		a, err := (&http.Client{Transport: with}).Get(s.URL)
		if err != nil {
			return "", err
		}
		defer a.Body.Close()
		b, err := io.ReadAll(a.Body)
		return string(b), err
	}
	if got, err := get(&http.Transport{TLSClientConfig: client.Client()}); got != "client" || err != nil {
		t.Errorf("%q %v", got, err)
	}
	bare := client.Client()
	bare.GetClientCertificate = nil
	if got, err := get(&http.Transport{TLSClientConfig: bare}); err == nil {
		t.Fatalf("a request without a certificate got %q", got)
	}
	// In TLS 1.3 the alert follows the client's handshake, so it races with the request. Only a client that writes nothing
	// is sure to report it.
	conn, err := tls.Dial("tcp", s.Listener.Addr().String(), bare)
	if err == nil {
		defer conn.Close()
		_, err = conn.Read(make([]byte, 1))
	}
	if err == nil || !strings.Contains(err.Error(), "certificate required") {
		t.Errorf("without a certificate: %v", err)
	}
}
