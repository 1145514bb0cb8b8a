package directory

import (
	"fmt"
	"slices"
	"testing"

	"dmalloc/message"
)

func withRegisters() *State {
	d := sample()
	d.Registers = message.Registers{Epoch: 1, Replicas: 2, Members: []message.Member{{Node: 0}, {Node: 1}, {Node: 2}}}
	return New(d)
}

func regChangeMessage(nodes ...message.NodeID) *message.Message {
	m := message.New(message.REGCHANGE)
	m.Data = message.JSON(nodes)
	return m
}

func regDoneMessage(epoch uint64) *message.Message {
	m := message.New(message.REGDONE)
	m.Value = epoch
	return m
}

func retireMessage(node message.NodeID, incarnation uint64) *message.Message {
	m := message.New(message.RETIRE)
	m.Data = message.JSON(message.Node{ID: node, Incarnation: incarnation})
	return m
}

// DIRECTORY5: each row is a request, its reply, and the resulting configuration.
func TestRegisters(t *testing.T) {
	s := withRegisters()
	at := func(node message.NodeID, incarnation uint64) message.Member {
		return message.Member{Node: node, Incarnation: incarnation}
	}
	for i, step := range []struct {
		m             *message.Message
		want          message.Code
		epoch         uint64
		members, next []message.Member
	}{
		{regDoneMessage(1), message.InvalidArgument, 1, []message.Member{at(0, 0), at(1, 0), at(2, 0)}, nil},
		{regChangeMessage(2, 0, 0), message.Done, 2, []message.Member{at(0, 0), at(1, 0), at(2, 0)}, []message.Member{at(0, 0), at(2, 0)}},
		{regChangeMessage(0, 2), message.Done, 2, []message.Member{at(0, 0), at(1, 0), at(2, 0)}, []message.Member{at(0, 0), at(2, 0)}},
		{retireMessage(2, 1), message.Done, 3, []message.Member{at(0, 0), at(1, 0), at(2, 0)}, []message.Member{at(0, 0), at(2, 1)}},
		{regDoneMessage(2), message.Stale, 3, []message.Member{at(0, 0), at(1, 0), at(2, 0)}, []message.Member{at(0, 0), at(2, 1)}},
		{regDoneMessage(3), message.Done, 4, []message.Member{at(0, 0), at(2, 1)}, nil},
		{regDoneMessage(3), message.Done, 4, []message.Member{at(0, 0), at(2, 1)}, nil},
		{regChangeMessage(0, 1, 2), message.Done, 5, []message.Member{at(0, 0), at(2, 1)}, []message.Member{at(0, 0), at(1, 0), at(2, 1)}},
		{regChangeMessage(0, 2), message.Done, 6, []message.Member{at(0, 0), at(2, 1)}, nil}, // canceled
		{retireMessage(1, 1), message.Done, 6, []message.Member{at(0, 0), at(2, 1)}, nil},    // not a member
		{regChangeMessage(0, 2), message.Done, 6, []message.Member{at(0, 0), at(2, 1)}, nil},
		{retireMessage(0, 1), message.Done, 7, []message.Member{at(0, 0), at(2, 1)}, []message.Member{at(0, 1), at(2, 1)}},
		{regChangeMessage(2), message.Done, 8, []message.Member{at(0, 0), at(2, 1)}, []message.Member{at(2, 1)}},
		{retireMessage(0, 2), message.Done, 9, []message.Member{at(0, 0), at(2, 1)}, []message.Member{at(2, 1)}}, // what was copied from it no longer counts
		{regDoneMessage(8), message.Stale, 9, []message.Member{at(0, 0), at(2, 1)}, []message.Member{at(2, 1)}},
		{regChangeMessage(0, 2), message.Done, 10, []message.Member{at(0, 0), at(2, 1)}, []message.Member{at(0, 2), at(2, 1)}},
		{regChangeMessage(), message.InvalidArgument, 10, []message.Member{at(0, 0), at(2, 1)}, []message.Member{at(0, 2), at(2, 1)}},
		{regChangeMessage(0, 7), message.NoSuchNode, 10, []message.Member{at(0, 0), at(2, 1)}, []message.Member{at(0, 2), at(2, 1)}},
	} {
		r := apply(t, s, step.m)
		if have := s.Current().Registers; r.Code != step.want || have.Epoch != step.epoch || !slices.Equal(have.Members, step.members) || !slices.Equal(have.Next, step.next) {
			t.Fatalf("step %d: %v %s; now %+v", i, r.Code, r.Text, have)
		}
	}
}

// DIRECTORY6: a delayed change from the planner does not undo a user's later choice.
func TestLatePlannedRegisterChangeIsRefused(t *testing.T) {
	s := withRegisters()
	planned := regChangeMessage(0, 1)
	planned.Value, planned.Size = 1, s.Current().Epoch
	again := regChangeMessage(0, 1, 2)
	again.Value, again.Size = 1, s.Current().Epoch
	if r := apply(t, s, planned); r.Code != message.Done || s.Current().Chosen {
		t.Fatal(r)
	}
	if r := apply(t, s, regChangeMessage(0, 2)); r.Code != message.Done || !s.Current().Chosen { // the user
		t.Fatal(r)
	}
	for _, late := range []*message.Message{planned, again} {
		if r := apply(t, s, late); r.Code != message.Stale {
			t.Fatalf("%v %s", r.Code, r.Text)
		}
	}
	if next := s.Current().Registers.Next; len(next) != 2 || next[1].Node != 2 || !s.Current().Chosen {
		t.Fatalf("the user's choice is undone: %v", next)
	}
}

// DIRECTORY6: a delayed duplicate of a user's request does not undo a later request.
func TestLateUserRegisterChangeIsRefused(t *testing.T) {
	s := withRegisters()
	at := func(seen uint64, nodes ...message.NodeID) *message.Message {
		m := regChangeMessage(nodes...)
		m.Size = seen
		return m
	}
	first := at(1, 0, 1)
	for i, step := range []struct {
		m    *message.Message
		want message.Code
		next int // the number of next members afterward
	}{
		{first, message.Done, 2},
		{first, message.Done, 2}, // under way
		{regDoneMessage(2), message.Done, 0},
		{first, message.Done, 0}, // done
		{at(1, 0, 1, 2), message.Fenced, 0},
		{at(3, 0, 1, 2), message.Done, 3},
		{first, message.Fenced, 3},
		{retireMessage(1, 1), message.Done, 3},
		{at(4, 2), message.Fenced, 3},
		{regDoneMessage(5), message.Done, 0},
		{first, message.Fenced, 0},
		{regChangeMessage(1), message.Done, 1}, // unconditional
	} {
		r := apply(t, s, step.m)
		if have := s.Current().Registers; r.Code != step.want || len(have.Next) != step.next {
			t.Fatalf("step %d: %v %s; now %+v", i, r.Code, r.Text, have)
		}
	}
}

func TestJobs(t *testing.T) {
	s := withRegisters()
	add := func(name, sum string) *message.Message {
		m := message.New(message.JOBADD)
		m.Data = message.JSON(message.Job{Name: name, Size: 1, SHA256: sum})
		return m
	}
	drop := func(name string) *message.Message {
		m := message.New(message.JOBDROP)
		m.Data = []byte(name)
		return m
	}
	for i, step := range []struct {
		m    *message.Message
		want message.Code
		jobs []string
	}{
		{add("b", "1"), message.Done, []string{"b1"}},
		{add("a", "2"), message.Done, []string{"a2", "b1"}},
		{add("b", "3"), message.Done, []string{"a2", "b3"}},
		{add("no name", "3"), message.InvalidArgument, []string{"a2", "b3"}},
		{drop("c"), message.NoSuchJob, []string{"a2", "b3"}},
		{drop("a"), message.Done, []string{"b3"}},
	} {
		r := apply(t, s, step.m)
		var have []string
		for _, j := range s.Current().Jobs {
			have = append(have, j.Name+j.SHA256)
		}
		if r.Code != step.want || !slices.Equal(have, step.jobs) {
			t.Fatalf("step %d: %v %s; now %v", i, r.Code, r.Text, have)
		}
	}
}

// DIRECTORY24
func TestRecoverRegisters(t *testing.T) {
	d := &message.Directory{Settings: message.Settings{Version: message.LatestFormat}, Nodes: []message.Node{{ID: 0}, {ID: 1, Boot: 3}, {ID: 2, Incarnation: 1}, {ID: 3}},
		Registers: message.Registers{Epoch: 2, Replicas: 3, Members: []message.Member{{Node: 0}, {Node: 1}, {Node: 2}},
			Next: []message.Member{{Node: 0}, {Node: 1}, {Node: 2, Incarnation: 1}}}}
	if r := recoverRegisters(d.Clone(), []byte("[0,2]"), 1); r.Code != message.Stale {
		t.Errorf("a recovery that was planned for another epoch: %+v", r)
	}
	if r := recoverRegisters(d, []byte("[0,2]"), 2); r.Code != message.Done || d.Registers.Epoch != 3 || fmt.Sprint(d.Registers.Lost) != "[1 2]" {
		t.Fatalf("%+v: %+v", r, d.Registers)
	}
	if !d.Nodes[1].Lost || d.Nodes[2].Lost {
		t.Errorf("only node 1 is lost, because node 2 has a new incarnation: %+v", d.Nodes)
	}
	if finishRegisterChange(d, 3); len(d.Registers.Lost) > 0 || fmt.Sprint(d.Registers.Discarded) != "map[1:4 3:4]" {
		t.Errorf("after the move: %+v", d.Registers)
	}
	if boot(&d.Nodes[1], message.Node{Boot: 3}); !d.Nodes[1].Lost {
		t.Error("a late duplicate of its last start has brought node 1 back")
	}
	if boot(&d.Nodes[1], message.Node{Boot: 4}); d.Nodes[1].Lost {
		t.Error("node 1 is still lost after a start")
	}
}
