package transport

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"io"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"dmalloc/certs"
	"dmalloc/message"
)

// makeCerts returns a directory with new certificates for a cluster.
func makeCerts(t testing.TB, nodes int) string {
	t.Helper()
	dir := t.TempDir()
	if err := certs.Make(dir, nil, nodes); err != nil {
		t.Fatal(err)
	}
	return dir
}

// loadTLS loads the TLS configuration of a role from dir.
func loadTLS(t testing.TB, dir string, r certs.Role) *TLS {
	t.Helper()
	c, err := certs.Load(dir, r)
	if err != nil {
		t.Fatal(err)
	}
	return &TLS{Server: c.Server(), Client: c.Client, Whose: certs.NodeIDOf, Launches: certs.IsLauncher}
}

// withTLS makes the nodes of a network use TLS.
func withTLS(t testing.TB, dir string) func(*Config) {
	return func(c *Config) { c.TLS = loadTLS(t, dir, certs.Node(c.Self)) }
}

// newDialer returns a Transport that knows the network's nodes and does not listen.
func (w *network) newDialer(t testing.TB, self message.NodeID, with *TLS) *Transport {
	tr := start(t, Config{Self: self, Cluster: testCluster, Incarnation: 1, TLS: with})
	tr.SetPeers(w.peers)
	return tr
}

// expectRefused checks that a call fails before anything is sent, with an error that contains all of words.
func expectRefused(t *testing.T, tr *Transport, to message.NodeID, words ...string) {
	t.Helper()
	_, err := tr.Call(testContext(t), to, request(1, "x"), nil)
	if e := linkError(t, err); e.MaybeSent() {
		t.Fatal(err)
	}
	for _, w := range words {
		if !strings.Contains(err.Error(), w) {
			t.Errorf("%v\ndoes not say %q", err, w)
		}
	}
	if _, err := tr.Identify(testContext(t), tr.link(to).peer.Load().Address); tr.cfg.Self == message.NoNode && err == nil {
		t.Error("Identify was not refused")
	}
}

func TestTLSNetwork(t *testing.T) {
	dir := makeCerts(t, 3)
	batches := make(chan []byte, 1)
	w := newNetwork(t, 3, edges(0, 1, 1, 2), func(c *Config) {
		withTLS(t, dir)(c)
		c.Raft = func(_ message.NodeID, _ uint64, p []byte) { batches <- bytes.Clone(p) }
		c.Chunk = func(_ message.NodeID, _ uint64, p []byte) bool { return len(p) == 3<<20 }
	})
	large := bytes.Repeat([]byte("dmalloc "), message.MaxData/8)
	for to := range message.NodeID(3) {
		c := w.newDialer(t, message.NoNode, loadTLS(t, dir, certs.Client))
		if a := mustCall(t, c, to, request(uint64(to), string(large))); !bytes.Equal(a.Data, large) {
			t.Fatal("the data is not what was sent")
		}
		if got, err := c.Identify(testContext(t), w.peers[to].Address); err != nil || got.Node != to {
			t.Fatal(got, err)
		}
	}
	mustCall(t, w.nodes[0], 2, request(1, "through node 1"))
	if err := w.nodes[0].SendRaft(2, 1, []byte("batch")); err != nil {
		t.Fatal(err)
	}
	if got := receive(t, batches, "a batch"); string(got) != "batch" {
		t.Fatalf("%q", got)
	}
	if err := w.nodes[2].SendChunk(testContext(t), 0, 1, make([]byte, 3<<20)); err != nil {
		t.Fatal(err)
	}
	if n := stat(w.nodes[1], tlsHandshakesFailed); n != 0 {
		t.Fatalf("%d handshakes failed", n)
	}
	// A node's certificate is also valid for a client.
	mustCall(t, w.newDialer(t, message.NoNode, loadTLS(t, dir, certs.Node(1))), 0, request(1, "x"))
	mustCall(t, w.newDialer(t, message.NoNode, loadTLS(t, dir, certs.Launcher)), 0, request(1, "x"))
}

// TRANSPORT8, as enforced by the listener and by the dialer.
func TestTLSRefusals(t *testing.T) {
	dir, other := makeCerts(t, 3), makeCerts(t, 3)
	w := newNetwork(t, 1, nil, withTLS(t, dir))
	open := newNetwork(t, 1, nil, nil)
	bare := loadTLS(t, dir, certs.Client)
	with := bare.Client
	bare.Client = func() *tls.Config {
		c := with()
		c.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return new(tls.Certificate), nil }
		return c
	}
	trusting := loadTLS(t, other, certs.Client)
	trusting.Client = func() *tls.Config { // trusts our node, but presents a certificate from another authority
		c := with()
		c.GetClientCertificate = loadTLS(t, other, certs.Client).Client().GetClientCertificate
		return c
	}
	for _, c := range []struct {
		name  string
		to    *network
		self  message.NodeID
		with  *TLS
		words []string
	}{
		{"no certificate", w, message.NoNode, bare, []string{"rejected the local certificate", "certificate required"}},
		{"another authority's certificate", w, message.NoNode, trusting, []string{"rejected the local certificate"}},
		{"another authority at the other side", w, message.NoNode, loadTLS(t, other, certs.Client), []string{"different authority"}},
		{"node 1 as node 2", w, 2, loadTLS(t, dir, certs.Node(1)), []string{"presented node 1's certificate", "claims to be node 2"}},
		{"a client as a node", w, 1, loadTLS(t, dir, certs.Client), []string{"presented a client's certificate", "claims to be node 1"}},
		{"the launcher as a node", w, 1, loadTLS(t, dir, certs.Launcher), []string{"presented a client's certificate"}},
		{"plain to TLS", w, message.NoNode, nil, []string{"node 0 accepts only TLS connections", "certificates"}},
		{"a plain node to TLS", w, 1, nil, []string{"node 0 accepts only TLS connections"}},
		{"TLS to plain", open, message.NoNode, loadTLS(t, dir, certs.Client), []string{"peer does not use TLS"}},
		{"a node's TLS to plain", open, 1, loadTLS(t, dir, certs.Node(1)), []string{"peer does not use TLS"}},
	} {
		t.Run(c.name, func(t *testing.T) {
			tr := c.to.newDialer(t, c.self, c.with)
			expectRefused(t, tr, 0, c.words...)
			if _, err := tr.Identify(testContext(t), c.to.peers[0].Address); c.self == message.NoNode && message.CodeOf(err) != message.Forbidden {
				t.Errorf("Identify is not forbidden: %v", err)
			}
		})
	}
	mustCall(t, w.newDialer(t, 1, loadTLS(t, dir, certs.Node(1))), 0, request(1, "x"))
	eventually(t, "nobody else got in", func() bool { return accepted(w.nodes[0]) == 1 })
	if stat(w.nodes[0], tlsHandshakesFailed) == 0 || stat(w.nodes[0], hellosRefused) == 0 {
		t.Error("refusals were not counted")
	}
}

// The TLS alert reaches the dialer even if it has sent much unread data, just as a refusal does without TLS.
func TestAlertSurvivesUnreadBytes(t *testing.T) {
	dir := makeCerts(t, 1)
	w := newNetwork(t, 1, nil, withTLS(t, dir))
	for i := range uint64(20) {
		c := loadTLS(t, dir, certs.Client).Client()
		c.ServerName, c.GetClientCertificate = "localhost", nil
		nc := tls.Client(dialRaw(t, w.peers[0].Address), c)
		if err := nc.Handshake(); err != nil {
			t.Fatal(err)
		}
		if _, err := nc.Write(make([]byte, 20000)); err != nil {
			t.Fatal(err)
		}
		_ = nc.CloseWrite()
		_ = nc.NetConn().(rawConn).Conn.(*net.TCPConn).CloseWrite()
		eventually(t, "it was refused", func() bool { return stat(w.nodes[0], tlsHandshakesFailed) > i })
		if _, err := nc.Read(make([]byte, 1)); err == nil || !strings.Contains(err.Error(), "certificate required") {
			t.Fatal(err)
		}
	}
}

// A listener is refused if its certificate belongs to another node, even if its hello names the node that was dialed.
func TestTLSImpostor(t *testing.T) {
	dir := makeCerts(t, 3)
	w := newNetwork(t, 1, nil, func(c *Config) { c.TLS = loadTLS(t, dir, certs.Node(2)) })
	expectRefused(t, w.newDialer(t, message.NoNode, loadTLS(t, dir, certs.Client)), 0, "node 0 presented node 2's certificate")

	launcher := loadTLS(t, dir, certs.Launcher)
	launcher.Whose = certs.LauncherIDOf(0)
	l := newNetwork(t, 1, nil, func(c *Config) { c.TLS = launcher })
	shell := loadTLS(t, dir, certs.Client)
	expectRefused(t, l.newDialer(t, message.NoNode, shell), 0, "presented a client's certificate")
	shell.Whose = certs.LauncherIDOf(0)
	mustCall(t, l.newDialer(t, message.NoNode, shell), 0, request(1, "x"))
	expectRefused(t, w.newDialer(t, message.NoNode, shell), 0, "presented a client's certificate") // a node as the launcher
}

// A listener with a client's certificate is refused, whatever its hello claims.
func TestClientCannotListen(t *testing.T) {
	dir := makeCerts(t, 1)
	w := newNetwork(t, 1, nil, func(c *Config) { c.TLS = loadTLS(t, dir, certs.Client) })
	expectRefused(t, w.newDialer(t, message.NoNode, loadTLS(t, dir, certs.Client)), 0, "peer's certificate was rejected")
}

func TestExpiredCertificate(t *testing.T) {
	dir := t.TempDir()
	if err := certs.MakeAt(dir, nil, 2, time.Now().AddDate(-2, 0, 0)); err != nil {
		t.Fatal(err)
	}
	old, err := tls.LoadX509KeyPair(filepath.Join(dir, "node-1.crt"), filepath.Join(dir, "node-1.key"))
	if err != nil {
		t.Fatal(err)
	}
	if err := certs.Renew(dir, nil, 0); err != nil {
		t.Fatal(err)
	}
	good, expired := loadTLS(t, dir, certs.Node(0)), loadTLS(t, dir, certs.Node(1))
	current := expired.Client
	expired.Client = func() *tls.Config {
		c := current()
		c.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return &old, nil }
		return c
	}
	expired.Server = expired.Server.Clone()
	expired.Server.GetConfigForClient = nil
	expired.Server.Certificates = []tls.Certificate{old}
	w := newNetwork(t, 2, nil, func(c *Config) { c.TLS = []*TLS{good, expired}[c.Self] })
	expectRefused(t, w.nodes[0], 1, "has expired")
	expectRefused(t, w.nodes[1], 0, "rejected the local certificate", "expired certificate")
}

// Renewed certificates take effect with the next connection. Existing connections stay open.
func TestRenewedWithoutRestart(t *testing.T) {
	dir := t.TempDir()
	if err := certs.MakeAt(dir, nil, 1, time.Now().AddDate(0, -6, 0)); err != nil {
		t.Fatal(err)
	}
	shown := make(chan *x509.Certificate, 10)
	client := loadTLS(t, dir, certs.Client)
	client.Whose = func(c *x509.Certificate) (message.NodeID, error) {
		shown <- c
		return certs.NodeIDOf(c)
	}
	w := newNetwork(t, 1, nil, withTLS(t, dir))
	kept := w.newDialer(t, message.NoNode, client)
	mustCall(t, kept, 0, request(1, "x"))
	before := receive(t, shown, "a certificate")
	if err := certs.Renew(dir, nil, 0); err != nil {
		t.Fatal(err)
	}
	mustCall(t, kept, 0, request(2, "x"))
	if len(shown) != 0 {
		t.Fatal("the connection was made anew")
	}
	mustCall(t, w.newDialer(t, message.NoNode, client), 0, request(3, "x"))
	if after := receive(t, shown, "a certificate"); !after.NotAfter.After(before.NotAfter) {
		t.Fatalf("until %v, then until %v", before.NotAfter, after.NotAfter)
	}

	// Replace the authority too. Both sides switch at the same time.
	other := makeCerts(t, 1)
	files, err := filepath.Glob(filepath.Join(other, "*"))
	if err != nil {
		t.Fatal(err)
	}
	for _, f := range files {
		if err := os.Rename(f, filepath.Join(dir, filepath.Base(f))); err != nil {
			t.Fatal(err)
		}
	}
	mustCall(t, w.newDialer(t, message.NoNode, client), 0, request(4, "x"))
	if last := receive(t, shown, "a certificate"); last.Issuer.CommonName == before.Issuer.CommonName {
		t.Fatal("the old authority is still in use")
	}
}

// A slow TLS handshake blocks no other connection. It is evicted by newer ones, or times out.
func TestSlowHandshakes(t *testing.T) {
	dir := makeCerts(t, 2)
	w := newNetwork(t, 1, nil, func(c *Config) {
		withTLS(t, dir)(c)
		c.Limits.Handshakes, c.Limits.HandshakeTimeout = 8, time.Hour
	})
	var silent []rawConn
	for i := range 30 {
		s := dialRaw(t, w.peers[0].Address)
		if i%2 == 0 {
			s.send([]byte{22, 3, 1, 2, 0, 1}) // the beginning of a handshake
		}
		silent = append(silent, s)
	}
	mustCall(t, w.newDialer(t, 1, loadTLS(t, dir, certs.Node(1))), 0, request(1, "x"))
	silent[0].expectClosed()

	w = newNetwork(t, 1, nil, func(c *Config) {
		withTLS(t, dir)(c)
		c.Limits.HandshakeTimeout = 30 * time.Millisecond
	})
	s := dialRaw(t, w.peers[0].Address)
	s.send([]byte{22, 3, 1, 2, 0, 1})
	s.expectClosed()
}

// A dial to a silent listener fails when the handshake times out.
func TestDialTimesOutOnSilentListener(t *testing.T) {
	dir := makeCerts(t, 1)
	l := listen(t)
	defer l.Close()
	tr := start(t, Config{Self: message.NoNode, TLS: loadTLS(t, dir, certs.Client), Limits: Limits{HandshakeTimeout: 30 * time.Millisecond}})
	tr.SetPeers(map[message.NodeID]Peer{0: {Address: l.Addr().String()}})
	expectRefused(t, tr, 0, "handshake", "timeout")
}

// A node without certificates explains that to a peer that starts a TLS handshake.
func TestTLSAgainstPlain(t *testing.T) {
	w := newNetwork(t, 1, nil, nil)
	s := dialRaw(t, w.peers[0].Address)
	s.send([]byte("\x16\x03\x01\x02\x00\x01\x00\x01\xfc\x03\x03"))
	if _, err := readHello(s); message.CodeOf(err) != message.InvalidArgument || !strings.Contains(err.Error(), "TLS handshake, but no certificates are configured") {
		t.Fatal(err)
	}
	s.expectClosed()
}

// A TLS listener sends a plaintext refusal to a plaintext peer, and closes the connection on malformed TLS records.
func TestGarbageAgainstTLS(t *testing.T) {
	w := newNetwork(t, 1, nil, withTLS(t, makeCerts(t, 1)))
	for _, say := range []string{"GET /v1/nodes HTTP/1.1\r\n\r\n", string(clientHello().frame().append(nil))} {
		s := dialRaw(t, w.peers[0].Address)
		s.send([]byte(say + strings.Repeat("x", 20000)))
		if _, err := readHello(s); message.CodeOf(err) != message.Forbidden || !strings.Contains(err.Error(), "TLS") {
			t.Errorf("%q: %v", say, err)
		}
		s.expectClosed()
	}
	browser := dialRaw(t, w.peers[0].Address)
	browser.send([]byte("GET / HTTP/1.1\r\n\r\n" + strings.Repeat("x", 20000)))
	if got, err := io.ReadAll(browser); !strings.Contains(string(got), "need its HTTP port") {
		t.Errorf("HTTP: %q, %v", got, err)
	}
	for _, say := range []string{"\x16\x03\x01\x00\x05\x01\xff\xff\xff\xff", "\x15\x03\x01\x00\x02\x02\x28", "\x16\x03\x01\xff\xff", "\x80\x2e\x01\x03\x01"} {
		s := dialRaw(t, w.peers[0].Address)
		s.send([]byte(say))
		_ = s.Conn.(*net.TCPConn).CloseWrite()
		s.expectClosed()
	}
	if accepted(w.nodes[0]) != 0 {
		t.Error("garbage was let in")
	}
}

// A closed TLS connection is reported as closed by the peer, although neither side sends close_notify.
func TestTLSConnectionLost(t *testing.T) {
	g := &heldRequests{}
	dir := makeCerts(t, 2)
	w := newNetwork(t, 2, nil, func(c *Config) { withTLS(t, dir)(c); c.Handle = g.handle })
	got := make(chan error, 1)
	w.nodes[0].Start(1, request(1, "x"), nil, func(_ *message.Message, err error) { got <- err })
	eventually(t, "the request arrives", func() bool { return g.count() == 1 })
	_ = w.nodes[1].Close()
	if e := linkError(t, receive(t, got, "the failure")); !e.MaybeSent() || !strings.Contains(e.Error(), "closed by the peer") {
		t.Fatal(e)
	}
}

// A TLS peer that does not read is disconnected without blocking on close_notify.
func TestTLSSlowReader(t *testing.T) {
	dir := makeCerts(t, 1)
	data := make([]byte, message.MaxData)
	w := newNetwork(t, 1, nil, func(c *Config) {
		withTLS(t, dir)(c)
		c.Limits.WriteTimeout = 50 * time.Millisecond
		c.Handle = func(_ context.Context, _ Peer, m *message.Message, reply func(*message.Message)) {
			a := m.Answer(message.Done, "")
			a.Data = data
			reply(a)
		}
	})
	c := loadTLS(t, dir, certs.Client).Client()
	c.ServerName = "localhost"
	nc := tls.Client(dialRaw(t, w.peers[0].Address), c)
	s := rawConn{t, nc}
	s.handshake(clientHello())
	b, err := message.New(message.TEST).Append(nil)
	if err != nil {
		t.Fatal(err)
	}
	for range 30 {
		s.send((&frame{kind: kindRequest, src: message.NoNode, dst: 0, payload: b}).append(nil))
	}
	eventually(t, "the slow reader is closed", func() bool { return stat(w.nodes[0], slowClosed) == 1 })
}

func TestTLSConfigRefusals(t *testing.T) {
	dir := makeCerts(t, 1)
	l := listen(t)
	defer l.Close()
	none, lax := loadTLS(t, dir, certs.Node(0)), loadTLS(t, dir, certs.Node(0))
	none.Server, lax.Server = nil, lax.Server.Clone()
	lax.Server.ClientAuth = tls.RequestClientCert
	for _, with := range []*TLS{{}, none, lax} {
		if _, err := New(Config{Self: 0, Listener: l, TLS: with}); message.CodeOf(err) != message.InvalidArgument {
			t.Error(err)
		}
	}
	start(t, Config{Self: message.NoNode, TLS: none})
}

// The first bytes distinguish a TLS record from a frame, which begins with its length.
func TestLooksLikeTLS(t *testing.T) {
	for n := range uint32(maxRefusal + 1) {
		if b := []byte{byte(n), byte(n >> 8), byte(n >> 16)}; n < 768 && looksLikeTLS(b) {
			t.Fatalf("a frame of %d bytes looks like TLS", n)
		}
	}
	if refusal := refusalFrame(0, message.Errorf(message.Forbidden, "%s", strings.Repeat("x", 500))).append(nil); looksLikeTLS(refusal) {
		t.Fatal("a refusal looks like TLS")
	}
	if !looksLikeTLS([]byte{22, 3, 1}) || !looksLikeTLS([]byte{21, 3, 3}) {
		t.Fatal("TLS does not look like TLS")
	}
	f := &firstBytes{Conn: rawConn{Conn: connWithReads("a", "b", "c")}}
	for f.n < 3 {
		if f.isPlaintext() {
			t.Fatal("judged too early")
		}
		if _, err := f.Read(make([]byte, 10)); err != nil {
			t.Fatal(err)
		}
	}
	if !f.isPlaintext() || string(f.head[:f.n]) != "abc" {
		t.Fatalf("%q", f.head)
	}
}

// connWithReads returns a connection that yields one of the strings per Read.
func connWithReads(all ...string) net.Conn {
	var r []io.Reader
	for _, p := range all {
		r = append(r, strings.NewReader(p))
	}
	return readerConn{Reader: io.MultiReader(r...)}
}

type readerConn struct {
	net.Conn
	io.Reader
}

func (p readerConn) Read(b []byte) (int, error) { return p.Reader.Read(b) }
