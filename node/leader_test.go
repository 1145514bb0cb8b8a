package node

import (
	"testing"

	"dmalloc/internal/core/fault"
	"dmalloc/message"
)

// A company may be led here before this node's directory has it.
func TestLeadOfACompanyThatIsNotKnownYet(t *testing.T) {
	t.Parallel()
	h := newHerd(t, 1, 60000)
	n := h.any()
	d := n.directory.Load().Clone()
	d.Companies = d.Companies[:1]
	m := message.New(message.LEADER)
	m.Company, m.Value = 1, 7
	n.directory.Store(d)
	n.Handle(m, func(a *message.Message) {
		if a.Status == message.Internal || a.Status == message.Done {
			t.Errorf("%v %s", a.Status, a.Text)
		}
	})
}

// A leader that the others no longer reach does not say that it leads: they may have another one.
func TestLeadOfALeaderThatIsCutOff(t *testing.T) {
	t.Parallel()
	h := newHerd(t, 3, -1, func(s *message.Settings) { s.Election = 100 }) // it believes in itself for 2 s
	n := h.nodes[0]
	if err := n.heap.Lead(t.Context(), 1, 0); err != nil {
		t.Fatal(err)
	}
	n.SetFaults(fault.View{Links: map[message.NodeID]fault.Link{1: {Cut: true}, 2: {Cut: true}}})
	if !n.host.Replica(1).Leads() {
		t.Fatal("it knows already, and this shows nothing")
	}
	m := message.New(message.LEADER)
	m.Company, m.Value = 1, 0
	answer := make(chan *message.Message, 1)
	n.Handle(m, func(a *message.Message) { answer <- a })
	if a := <-answer; a.Status != message.Unavailable && a.Status != message.NotLeader {
		t.Errorf("%v %s", a.Status, a.Text)
	}
}

// A node names the leader that it has heard of, and none of a company whose replica here is deleted.
func TestWhoIsLeader(t *testing.T) {
	t.Parallel()
	n := newHerd(t, 1, 60000).any()
	ask := func() (answer *message.Message) {
		m := message.New(message.WHOISLEADER)
		m.Company = 1
		n.Handle(m, func(a *message.Message) { answer = a })
		return answer
	}
	if a := ask(); a.Op != message.LEADEROK || a.Final != n.cfg.ID || a.Term == 0 {
		t.Errorf("while it leads: %s in term %d", a, a.Term)
	}
	n.unled(1)
	if a := ask(); a.Op != message.LEADERAGAIN || a.Final != message.NoNode {
		t.Errorf("without a replica: %s", a)
	}
}
