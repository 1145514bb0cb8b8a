package admin_test

import (
	"context"
	"errors"
	"math"
	"reflect"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"dmalloc/client"
	"dmalloc/client/admin"
	"dmalloc/message"
)

// electedNode returns a fake node that claims to be the leader once it has been asked more than after times.
func electedNode(id message.NodeID, term uint64, after int) func(m *message.Message) *message.Message {
	var asked atomic.Int32
	return func(m *message.Message) *message.Message {
		a := m.Answer(message.Done, "")
		if m.Op != message.WHOISLEADER {
			return a
		}
		a.Op = message.LEADERAGAIN
		if asked.Add(1) > int32(after) {
			a.Op, a.Final, a.Term, a.Value = message.LEADEROK, id, term, 431
		}
		return a
	}
}

func TestFailover(t *testing.T) {
	old := healthyNode(0, threeNodes()) // it leads both companies in term 2
	for name, c := range map[string]struct {
		nodes  fakeNodes
		states []client.Node
		faults []client.Fault
		want   client.Failover
		home   message.NodeID
	}{
		"another one takes over": {
			fakeNodes{0: old, 1: electedNode(0, 2, 0), 2: electedNode(2, 3, 3)}, nil, nil,
			client.Failover{TookOver: []client.Successor{admin.NewSuccessor(0, 2, 431, 3), admin.NewSuccessor(1, 2, 431, 3)}, WithoutLeader: []message.CompanyID{}}, 1},
		"no majority is left": {
			fakeNodes{0: old, 2: silent}, []client.Node{{ID: 1, State: "dead"}}, nil,
			client.Failover{TookOver: []client.Successor{}, WithoutLeader: []message.CompanyID{0, 1}}, 2},
		"those that are left cannot reach each other": {
			fakeNodes{0: old, 1: silent, 2: silent}, nil, []client.Fault{{ID: 1, Kind: "one-way", Fault: "partition 1>2"}},
			client.Failover{TookOver: []client.Successor{}, WithoutLeader: []message.CompanyID{0, 1}}, 1},
	} {
		t.Run(name, func(t *testing.T) {
			h, s := openWith(t, c.nodes, client.Config{
				Home:   0,
				States: func(context.Context) ([]client.Node, error) { return c.states, nil },
				Faults: func(context.Context) ([]client.Fault, error) { return c.faults, nil },
			})
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute) // no case should need it
			defer cancel()
			got, err := h.Failover(ctx, 0, func(context.Context) error {
				s.mu.Lock()
				defer s.mu.Unlock()
				delete(s.nodes, 0)
				return nil
			})
			if err != nil || !reflect.DeepEqual(got, c.want) || ctx.Err() != nil {
				t.Errorf("%+v, %v; want %+v", got, err, c.want)
			}
			if h.Home() != c.home {
				t.Errorf("the user's node is %s now, not %s", h.Home(), c.home)
			}
		})
	}
	h, _ := open(t, fakeNodes{0: old})
	// A node that is back quickly may still lead in the same term.
	back, _ := open(t, fakeNodes{0: func(m *message.Message) *message.Message {
		if m.Op == message.WHOISLEADER {
			return electedNode(0, 2, 0)(m)
		}
		return old(m)
	}, 1: silent, 2: silent})
	if f, err := back.Failover(t.Context(), 0, func(context.Context) error { return nil }); err != nil || len(f.TookOver)+len(f.WithoutLeader) > 0 {
		t.Errorf("it leads as before, and the answer is %+v, %v", f, err)
	}
	refusal := errors.New("it is the last one")
	if _, err := h.Failover(t.Context(), 0, func(context.Context) error { return refusal }); err != refusal {
		t.Errorf("%v", err)
	}
}

// The leader cache says what a node led if the node does not answer before it is killed.
func TestFailoverOfUnresponsiveNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h, _ := open(t, fakeNodes{0: silent, 1: electedNode(1, 2, 0), 2: electedNode(2, 3, 0)})
		h.RPC.Leaders.Learn(1, 0, 2)
		f, err := h.Failover(t.Context(), 0, func(context.Context) error { return nil })
		if want := (client.Failover{TookOver: []client.Successor{admin.NewSuccessor(1, 2, 431, 3)}, WithoutLeader: []message.CompanyID{}}); err != nil || !reflect.DeepEqual(f, want) {
			t.Errorf("%+v, %v; want %+v", f, err, want)
		}
	})
}

// A node that was paused while it led may still claim its old term, which does not prove that the transfer is complete.
func TestLeadWaitsForTheNewTerm(t *testing.T) {
	var asked atomic.Int32
	h, _ := open(t, fakeNodes{1: electedNode(1, 3, 0), 0: func(m *message.Message) *message.Message {
		a := m.Answer(message.Done, "")
		if m.Op == message.WHOISLEADER {
			a.Op, a.Final, a.Term = message.LEADEROK, 0, 2
			if asked.Add(1) > 3 {
				a.Term = 4
			}
		}
		return a
	}})
	h.RPC.Leaders.Learn(1, 1, 3)
	if err := h.Lead(t.Context(), 1, 0); err != nil {
		t.Fatal(err)
	}
	if l, _ := h.RPC.Leaders.Get(1); l.Node != 0 || l.Term != 4 {
		t.Errorf("node %s leads in term %d", l.Node, l.Term)
	}
}

// A company has no leader only if its owners say so. Those that the client cannot reach may have elected one.
func TestFailoverOutOfReach(t *testing.T) {
	both := []message.CompanyID{0, 1}
	for name, c := range map[string]struct {
		last             func(*message.Message) *message.Message
		without, unknown []message.CompanyID
	}{
		"an owner is silent": {silent, nil, both},
		"all owners answer":  {electedNode(2, 3, math.MaxInt32), both, nil},
	} {
		synctest.Test(t, func(t *testing.T) {
			h, _ := open(t, fakeNodes{0: healthyNode(0, threeNodes()), 1: electedNode(1, 3, math.MaxInt32), 2: c.last})
			ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
			defer cancel()
			f, err := h.Failover(ctx, 0, func(context.Context) error { return nil })
			if err != nil || !slices.Equal(f.WithoutLeader, c.without) || !slices.Equal(f.UnknownLeader, c.unknown) {
				t.Errorf("%s: %+v, %v", name, f, err)
			}
		})
	}
}
