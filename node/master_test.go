package node

import (
	"testing"
	"time"

	"dmalloc/internal/core/directory"
	"dmalloc/message"
)

// A master leads what it owns, leaves what a user gives to others, and has all again when it was away.
func TestMasterLeadsAgain(t *testing.T) {
	t.Parallel()
	h := newHerd(t, 3, -1, func(s *message.Settings) { s.Version = directory.Latest })
	n := h.nodes[0]
	m, err := n.heap.LeadAll(t.Context(), 2)
	if err != nil {
		t.Fatal(err)
	}
	all := len(n.directory.Load().Companies)
	if len(m.Leads)+len(m.Later) != all || len(m.Other) > 0 {
		t.Errorf("of %d companies: %+v", all, m)
	}
	leads := func(node message.NodeID) (led []message.CompanyID) {
		companies, _ := n.heap.Companies(t.Context())
		for _, c := range companies {
			if c.Leader != nil && *c.Leader == node {
				led = append(led, c.ID)
			}
		}
		return led
	}
	h.wait("the master's lead", func() bool { return len(leads(2)) == all })

	master := &h.nodes[2].master
	give := func(c message.CompanyID) { // again where an election was faster
		h.wait("the gift", func() bool {
			return n.heap.Lead(t.Context(), c, 2) == nil && n.heap.Lead(t.Context(), c, 0) == nil && master.gave(c, false, 0)
		})
	}
	give(1)
	give(2)
	h.wait("company 2 given back", func() bool { return n.heap.Lead(t.Context(), 2, 2) == nil && !master.gave(2, false, 0) })
	if !master.gave(1, false, 0) {
		t.Error("the master asks for a company that a user has given to another node")
	}

	h.stop(2)
	h.wait("other leaders", func() bool { return len(leads(0))+len(leads(1)) == all })
	begin := time.Now()
	h.ready(h.start(2, true))
	h.wait("the master's return", func() bool { return len(leads(2)) == all })
	t.Logf("back after %v", time.Since(begin))

	if err := n.heap.LeadFreely(t.Context()); err != nil {
		t.Fatal(err)
	}
	h.wait("the news that it is none", func() bool { return !h.nodes[2].chosen(h.nodes[2].directory.Load()) })
}

// Who loses a leadership at once does not ask for it each time.
func TestMasterAsksLessOften(t *testing.T) {
	now := time.Unix(1000, 0)
	var x take
	asked := 0
	for range 60 * 2 {
		next, yes := x.next(now)
		if x = next; yes {
			asked++
		}
		now = now.Add(time.Second / 2)
	}
	if asked < 4 || asked > 8 {
		t.Errorf("asked %d times in a minute", asked)
	}
	if _, yes := x.next(now.Add(time.Hour)); !yes {
		t.Error("it never asks again")
	}
}
