//go:build long

package e2e

import (
	"bufio"
	"bytes"
	"context"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"
)

const nginxProgram = "/usr/sbin/nginx"

// proxy is a real nginx that terminates TLS on a loopback port.
type proxy struct {
	t        *testing.T
	url      string // public
	host     string
	listener *net.TCPListener
	client   *http.Client
}

// newProxy reserves a port, so that a cluster can be told its public URL before nginx starts.
func newProxy(t *testing.T, host string) *proxy {
	t.Helper()
	_, err := os.Stat(nginxProgram)
	needs(t, err)
	l, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = l.Close() })
	return &proxy{t: t, host: host, listener: l, url: fmt.Sprintf("https://%s:%d", host, l.Addr().(*net.TCPAddr).Port)}
}

// shippedNginxConfig returns docs/nginx.conf.
func shippedNginxConfig(t *testing.T) string {
	t.Helper()
	b, err := os.ReadFile("../../docs/nginx.conf")
	if err != nil {
		t.Fatal(err)
	}
	return string(b)
}

// run starts nginx with a site's configuration, in which it fills in only what an operator does: addresses, name and certificate.
func (p *proxy) run(site string, nodes ...string) {
	t := p.t
	t.Helper()
	dir, address := t.TempDir(), p.listener.Addr().String()
	donor := httptest.NewUnstartedServer(nil) // of a certificate, and of a client that trusts it
	donor.EnableHTTP2 = true
	donor.StartTLS()
	donor.Close()
	key, err := x509.MarshalPKCS8PrivateKey(donor.TLS.Certificates[0].PrivateKey)
	if err != nil {
		t.Fatal(err)
	}
	own := []string{"listen 443", "listen " + address, "/etc/ssl/certs/heap.example.pem", "cert.pem", "/etc/ssl/private/heap.example.key", "key.pem", "heap.example", p.host}
	for i := range 3 {
		own = append(own, fmt.Sprintf("127.0.0.1:%d", 8000+i), nodes[min(i, len(nodes)-1)])
	}
	user := ""
	if os.Getuid() == 0 {
		user = "user root; " // or the worker runs as nobody, who cannot enter dir
	}
	for name, text := range map[string]string{
		"cert.pem":  string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: donor.Certificate().Raw})),
		"key.pem":   string(pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: key})),
		"site.conf": strings.NewReplacer(own...).Replace(site),
		"nginx.conf": user + `daemon off; pid nginx.pid; error_log stderr; events {}
			http { access_log off; client_body_temp_path tmp; proxy_temp_path tmp; fastcgi_temp_path tmp; uwsgi_temp_path tmp; scgi_temp_path tmp; include site.conf; }`,
	} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	socket, err := p.listener.File()
	if err != nil {
		t.Fatal(err)
	}
	defer socket.Close()
	var log bytes.Buffer
	cmd := exec.Command(nginxProgram, "-p", dir, "-c", filepath.Join(dir, "nginx.conf"))
	cmd.Env, cmd.ExtraFiles, cmd.Stderr = []string{"NGINX=3;"}, []*os.File{socket}, &log // it takes over the socket, as in a binary upgrade
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = cmd.Process.Signal(syscall.SIGTERM)
		_ = cmd.Wait()
		if t.Failed() {
			t.Logf("nginx: %s", &log)
		}
	})
	if err := syscall.SetNonblock(int(socket.Fd()), true); err != nil {
		t.Fatal(err)
	}
	_ = p.listener.Close() // connections are now refused if nginx exits

	transport := donor.Client().Transport.(*http.Transport).Clone()
	transport.TLSClientConfig.ServerName = "example.com" // the name in the certificate
	transport.DialContext = func(ctx context.Context, network, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, network, address)
	}
	p.client = &http.Client{Transport: transport, Timeout: time.Minute}
}

// cluster starts three nodes, and the proxy in front of them.
func (p *proxy) cluster(site string) *live {
	p.t.Helper()
	l := start(p.t, "-n", "3", "--memory", "128MiB", "--public-url", p.url, "--insecure")
	var nodes []string
	for _, n := range l.must("nodes").Nodes {
		nodes = append(nodes, n.HTTP)
	}
	p.run(site, nodes...)
	return l
}

// send makes a request as a page at the public URL does. A status of 0 accepts any.
func (p *proxy) send(status int, method, path, body string, headers ...string) *http.Response {
	p.t.Helper()
	r, err := http.NewRequest(method, p.url+path, strings.NewReader(body))
	if err != nil {
		p.t.Fatal(err)
	}
	r.Header.Set("Origin", p.url)
	for _, h := range headers {
		name, value, _ := strings.Cut(h, ": ")
		r.Header.Set(name, value)
		if name == "Host" {
			r.Host = value
		}
	}
	a, err := p.client.Do(r)
	if err != nil {
		p.t.Fatal(err)
	}
	p.t.Cleanup(func() { _ = a.Body.Close() })
	if status != 0 && a.StatusCode != status {
		p.t.Fatalf("%s %s with %q: %s, want %d: %.300s", method, path, headers, a.Status, status, p.text(a))
	}
	return a
}

func (p *proxy) text(a *http.Response) string {
	p.t.Helper()
	b, err := io.ReadAll(a.Body)
	if err != nil {
		p.t.Fatal(err)
	}
	return string(b)
}

// await reads an event stream up to a line that contains text. The stream stays open, so this fails if the proxy buffers it.
func (p *proxy) await(stream *bufio.Scanner, text string) {
	p.t.Helper()
	for stream.Scan() {
		if strings.Contains(stream.Text(), text) {
			return
		}
	}
	p.t.Fatalf("the stream ended without %s: %v", text, stream.Err())
}

// checkAPI checks what must work with any proxy configuration.
func (p *proxy) checkAPI(l *live) {
	l.must("ns add todo")
	l.must("kv table notes text text")
	long := strings.Repeat("compressible ", 20)
	for path, format := range map[string]string{"/v1/documents/todo/a": `[{"text":"%s"}]`, "/v1/tables/notes/a%2Fb": `"%s"`} {
		p.send(200, "PUT", path, fmt.Sprintf(format, long))
		a := p.send(200, "GET", path, "")
		tag := a.Header.Get("ETag")
		if !a.Uncompressed || !strings.HasPrefix(tag, "W/") || !strings.Contains(p.text(a), long) {
			p.t.Fatalf("%s was not compressed: %v", path, a.Header)
		}
		p.send(304, "GET", path, "", "If-None-Match: "+tag)
		p.send(200, "PUT", path, fmt.Sprintf(format, "second"), "If-Match: "+tag)
		p.send(412, "PUT", path, fmt.Sprintf(format, "third"), "If-Match: "+tag)
	}

	one := bufio.NewScanner(p.send(200, "GET", "/v1/documents/todo/a/watch", "").Body)
	many := bufio.NewScanner(p.send(200, "POST", "/v1/watch", `{"documents":["todo/a"]}`).Body)
	p.await(one, "second")
	p.await(many, "second")
	p.send(200, "PATCH", "/v1/documents/todo/a", `{"changes":[["+",0,{"text":"milk"}]]}`)
	p.await(one, "milk")
	p.await(many, "milk")
	p.await(bufio.NewScanner(p.send(200, "GET", "/v1/picture/watch", "").Body), "event: state")

	for path, want := range map[string]string{"/": "<!doctype html>", "/client.js": "export { open }", "/v1/origins": `"origins":["` + p.url + `"]`} {
		if got := p.text(p.send(200, "GET", path, "")); !strings.Contains(got, want) {
			p.t.Errorf("%s lacks %s: %.200s", path, want, got)
		}
	}
	p.send(201, "POST", "/v1/malloc", `{"size":8}`)
	p.send(403, "POST", "/v1/malloc", `{"size":8}`, "Origin: https://evil.example")
}

// proxy_pass alone is enough, even if nginx compresses everything.
func TestNginxWithDefaults(t *testing.T) {
	t.Parallel()
	p := newProxy(t, "heap.example")
	p.checkAPI(p.cluster(`server {
		listen 443 ssl;
		ssl_certificate /etc/ssl/certs/heap.example.pem;
		ssl_certificate_key /etc/ssl/private/heap.example.key;
		gzip on;
		gzip_types *;
		location / { proxy_pass http://127.0.0.1:8000; }
	}`))
}

func TestNginxWithShippedConfig(t *testing.T) {
	t.Parallel()
	p := newProxy(t, "heap.example")
	l := p.cluster(shippedNginxConfig(t))
	p.checkAPI(l)
	if a := p.send(403, "GET", "/v1/nodes", "", "Host: rebound.example"); a.ProtoMajor != 2 {
		t.Errorf("the proxy speaks %s", a.Proto)
	}

	large := make([]byte, 10<<20) // ten times what nginx takes by default
	_, _ = rand.NewChaCha8([32]byte{}).Read(large)
	path := "/v1/memory/" + l.must("m 10MiB").Address + "?timeout=30s"
	if a := p.send(0, "PUT", path, string(large)); a.StatusCode/100 != 2 {
		t.Fatalf("a large upload: %s %s", a.Status, p.text(a))
	}
	if p.text(p.send(200, "GET", path, "")) != string(large) {
		t.Error("a large upload is read back with other bytes")
	}

	l.must("kill 0")
	l.until("an answer from another node", func() bool { return p.send(0, "GET", "/v1/documents/todo/a", "").StatusCode == 200 })
}

// If nginx repeated a DELETE whose reply was lost, it could free a block that somebody else has allocated since.
func TestNginxDoesNotRepeatChanges(t *testing.T) {
	t.Parallel()
	var requests atomic.Int32
	node := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {
		requests.Add(1)
		panic(http.ErrAbortHandler)
	}))
	defer node.Close()
	p := newProxy(t, "heap.example")
	p.run(shippedNginxConfig(t), node.Listener.Addr().String())
	p.send(502, "DELETE", "/v1/allocations/0x500000001000", "")
	if n := requests.Load(); n != 1 {
		t.Errorf("nginx sent the request %d times", n)
	}
}
