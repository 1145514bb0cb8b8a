package integration_test

import (
	"net/http"
	"os"
	"path/filepath"
	"testing"
	"time"

	"dmalloc/client/copy"
	"dmalloc/internal/preload/ctlsock"
	"dmalloc/internal/testing/testcluster"
	"dmalloc/message"
	"dmalloc/node"
)

// pace is the pause between the rounds of a load generator. Without one, a generator that talks to a single node would never let the
// clock advance.
const pace = 5 * time.Millisecond

func TestMain(m *testing.M) {
	_ = os.Setenv(ctlsock.SocketEnv, filepath.Join(os.DevNull, "none")) // never another cluster's mapd
	m.Run()
}

// step runs one part of a test whose parts share a cluster. It stands in for t.Run, which a bubble does not allow.
func step(t *testing.T, name string, part func(*testing.T)) {
	t.Helper()
	t.Logf("step: %s", name)
	part(t)
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// call sends m to a node and waits for the reply.
func call(n *node.Node, m *message.Message) *message.Message {
	got := make(chan *message.Message, 1)
	n.Handle(m, func(a *message.Message) { got <- a })
	return <-got
}

// serveHTTP serves h on a new host of a cluster's network until the test ends, and returns its address.
func serveHTTP(c *testcluster.Cluster, h http.Handler) string {
	l, s := c.Listen(), &http.Server{Handler: h}
	go func() { _ = s.Serve(l) }() // it returns when s is closed
	c.T.Cleanup(func() { _ = s.Close() })
	return l.Addr().String()
}

// webUpstream is copy.HTTP on a cluster's network.
func webUpstream(c *testcluster.Cluster, urls ...string) *copy.Web {
	w := copy.HTTP(urls, "")
	w.Client.Transport = c.HTTPClient().Transport
	return w
}
