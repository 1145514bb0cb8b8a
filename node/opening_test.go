package node_test

import (
	"strings"
	"testing"

	"dmalloc/internal/testing/testcluster"
	"dmalloc/message"
)

// The other founders need the first one's record before they can open their own files.
func TestOnlyNewFoundersAnswerPeersWhileOpening(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := testcluster.New(t, 1)
		for start, want := range []message.Code{message.Done, message.Unavailable} {
			n, answers := c.Nodes[0], make(chan *message.Message, 1)
			n.SetOpening(true)
			n.Handle(message.New(message.PEER), func(a *message.Message) { answers <- a })
			if a := <-answers; a.Status != want {
				t.Errorf("start %d: got %v, want %v", start+1, a.Status, want)
			}
			n.SetOpening(false)
			c.Stop(0)
			c.Ready(c.Start(0))
		}
	})
}

func TestStatusAdvisesWaitingForOpeningNodes(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := testcluster.New(t, 3, testcluster.Companies(1))
		conn := c.Dial(0)
		verdictEnds := func(want string) {
			t.Helper()
			if r, err := conn.Status(t.Context()); err != nil || !strings.HasSuffix(r.Verdict, want) {
				t.Errorf("got %q (%v), want it to end with %q", r.Verdict, err, want)
			}
		}
		c.Nodes[2].SetOpening(true)
		verdictEnds("node 2 is still starting")
		c.Nodes[1].SetOpening(true)
		verdictEnds("nodes 1,2 are still starting; wait for 1 or 2")
		c.Stop(1)
		verdictEnds("node 2 is still starting; restart or reconnect node 1 or wait for 2")
	})
}
