//go:build long

package e2e

import (
	"encoding/json"
	"io"
	"net/http"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"dmalloc/certs"
)

func TestDoctorChecksCertificates(t *testing.T) {
	t.Parallel()
	now := time.Now()
	for _, c := range []struct {
		made, renewed time.Time
		status        int
		says          string
	}{
		{now, now, exitOK, "PASS  certs      the other certificates are valid until"},
		{now.AddDate(-2, 0, 0), now.AddDate(-1, 0, 5), exitOK, "WARN  certs      launcher.crt"},
		{now.AddDate(-2, 0, 0), now.AddDate(-1, 0, -5), exitFailed, "dmalloc certs DIR --renew"},
		{now.AddDate(-10, 0, 5), now, exitOK, "WARN  certs      ca.crt"},
		{now.AddDate(-10, 0, -5), now.AddDate(0, -1, 0), exitFailed, "a certificate authority cannot be renewed"},
	} {
		dir := filepath.Join(t.TempDir(), "certs")
		if err := certs.MakeAt(dir, nil, 1, c.made); err != nil {
			t.Fatal(err)
		}
		if err := certs.RenewAt(dir, nil, 0, c.renewed); err != nil {
			t.Fatal(err)
		}
		expect(t, exec.Command(binary, "doctor", "-n", "1", "--certs", dir), c.status, c.says)
	}
}

// An operator adds the name of a load balancer to the certificates of a running cluster.
func TestRenewalAddsHostName(t *testing.T) {
	t.Parallel()
	dir := filepath.Join(t.TempDir(), "certs")
	if err := certs.Make(dir, nil, 1); err != nil {
		t.Fatal(err)
	}
	credentials, err := certs.Load(dir, certs.Client)
	if err != nil {
		t.Fatal(err)
	}
	node := start(t, "-n", "1", "--certs", dir).must("nodes").Nodes[0]

	// The connection stays open, as that of a proxy does, so the node cannot rely on a new handshake.
	transport := &http.Transport{TLSClientConfig: credentials.Client()}
	defer transport.CloseIdleConnections()
	expectStatus := func(host string, want int) {
		t.Helper()
		r, err := http.NewRequestWithContext(t.Context(), "GET", "https://"+node.HTTP+"/v1/origins", nil)
		if err != nil {
			t.Fatal(err)
		}
		r.Host = host
		response, err := transport.RoundTrip(r)
		if err != nil {
			t.Fatal(err)
		}
		defer response.Body.Close()
		body, _ := io.ReadAll(response.Body) // only for the message
		if response.StatusCode != want {
			t.Errorf("a request for %s got %d %s, want %d", host, response.StatusCode, body, want)
		}
	}

	expectStatus("heap.example", http.StatusForbidden)
	if err := certs.Renew(dir, []string{"heap.example"}, 0); err != nil {
		t.Fatal(err)
	}
	expectStatus("heap.example", http.StatusOK)
	expectStatus("other.example", http.StatusForbidden)
}

// The certificates expire while the cluster runs. Its open connections continue, so only `status` can tell.
func TestStatusReportsExpiredCertificates(t *testing.T) {
	t.Parallel()
	dir := filepath.Join(t.TempDir(), "certs")
	renew := func(left time.Duration) {
		t.Helper()
		if err := certs.RenewAt(dir, nil, 0, time.Now().Add(left).AddDate(-1, 0, 0)); err != nil {
			t.Fatal(err)
		}
	}
	if err := certs.MakeAt(dir, nil, 1, time.Now().AddDate(-2, 0, 0)); err != nil {
		t.Fatal(err)
	}
	renew(5 * 24 * time.Hour)
	l := start(t, "-n", "1", "--certs", dir, "--timeout", "1m")
	status := func(state, warning string) func() bool {
		return func() bool {
			var r struct {
				State    string
				Warnings []string
			}
			l.do("status")
			if err := json.Unmarshal(l.out.Bytes(), &r); err != nil {
				t.Fatal(err)
			}
			all := strings.Join(r.Warnings, "\n")
			return r.State == state && strings.Contains(all, warning) && strings.Contains(all, "--renew") == (warning != "")
		}
	}
	l.until("a warning", status("healthy", "the certificate of node 0 expires on"))
	expect(t, exec.Command(binary, "doctor", "-n", "1", "--certs", dir, "--connect", l.do("nodes").Nodes[0].Address), exitOK, "WARN  certs      the certificate of node 0 expires on")
	renew(8 * time.Second) // the node must load them while they are valid
	l.until("the expiry", status("degraded", "the certificate of node 0 expired on"))
	renew(300 * 24 * time.Hour)
	l.until("the renewal", status("healthy", ""))
}
