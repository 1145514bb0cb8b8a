package node_test

import (
	"testing"
	"time"

	"dmalloc/internal/core/faults"
	"dmalloc/internal/testing/testcluster"
	"dmalloc/message"
)

// A node may lead a company that its cached directory does not contain yet.
func TestLeaderRequestForUnknownCompany(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		h := testcluster.New(t, 1, testcluster.ReplaceAfter(time.Minute))
		n := h.Any()
		d := n.CachedDirectory().Clone()
		d.Companies = d.Companies[:1]
		m := message.New(message.LEADER)
		m.Company, m.Value = 1, 7
		n.SetCachedDirectory(d)
		n.Handle(m, func(a *message.Message) {
			if a.Status == message.Internal || a.Status == message.Done {
				t.Errorf("%v %s", a.Status, a.Text)
			}
		})
	})
}

// A partitioned leader must not confirm its leadership, because the others may have elected a new one.
func TestPartitionedLeaderDoesNotConfirmLeadership(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		h := testcluster.New(t, 3, func(s *message.Settings) { s.Election = 100 }) // the leader steps down only after 2 s
		n := h.Nodes[0]
		if err := n.Heap().Lead(t.Context(), 1, 0); err != nil {
			t.Fatal(err)
		}
		n.SetFaults(faults.View{Links: map[message.NodeID]faults.Link{1: {Cut: true}, 2: {Cut: true}}})
		if !n.Owners().Replica(1).Leads() {
			t.Fatal("the leader has already stepped down, so the test proves nothing")
		}
		m := message.New(message.LEADER)
		m.Company, m.Value = 1, 0
		answer := make(chan *message.Message, 1)
		n.Handle(m, func(a *message.Message) { answer <- a })
		if a := <-answer; a.Status != message.Unavailable && a.Status != message.NotLeader {
			t.Errorf("%v %s", a.Status, a.Text)
		}
	})
}

// A node reports the leader that it has observed, and none after its replica of the company is deleted.
func TestWhoIsLeader(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		n := testcluster.New(t, 1, testcluster.ReplaceAfter(time.Minute)).Any()
		ask := func() (answer *message.Message) {
			m := message.New(message.WHOISLEADER)
			m.Company = 1
			n.Handle(m, func(a *message.Message) { answer = a })
			return answer
		}
		if a := ask(); a.Op != message.LEADEROK || a.Final != n.Config().ID || a.Term == 0 {
			t.Errorf("while it leads: %s in term %d", a, a.Term)
		}
		n.ForgetLeader(1)
		if a := ask(); a.Op != message.LEADERAGAIN || a.Final != message.NoNode {
			t.Errorf("without a replica: %s", a)
		}
	})
}
