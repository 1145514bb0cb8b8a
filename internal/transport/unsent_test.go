package transport

import (
	"context"
	"errors"
	"net"
	"sync"
	"testing"

	"dmalloc/message"
)

// The converse of TRANSPORT5: a request that never left is reported as not sent, even if the connection fails after the request
// is registered and before it is queued.
func TestUnsentRequestsReportNotSent(t *testing.T) {
	const transports, callers = 300, 8
	for range transports {
		goOn := make(chan struct{})
		tr := start(t, Config{Self: message.NoNode, Cluster: testCluster, Dial: func(context.Context, string) (net.Conn, error) {
			<-goOn
			return nil, errors.New("nobody is there")
		}})
		tr.SetPeers(map[message.NodeID]Peer{0: {Address: "nowhere:1", Incarnation: 1}})
		var all sync.WaitGroup
		for i := range callers {
			all.Go(func() {
				if i == callers/2 {
					close(goOn)
				}
				_, err := tr.Call(testContext(t), 0, request(1, "x"), nil)
				var e *LinkError
				if !errors.As(err, &e) || e.MaybeSent() {
					t.Errorf("%v", err)
				}
			})
		}
		all.Wait()
		if err := tr.Close(); err != nil || t.Failed() {
			t.Fatal(err)
		}
	}
}
