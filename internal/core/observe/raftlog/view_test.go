package raftlog

import (
	"slices"
	"strings"
	"testing"

	"dmalloc/message"
)

// replica returns a replica that follows node 1, and whose entries from index 1 on have the given terms.
func replica(node message.NodeID, role string, term, commit uint64, terms ...uint64) Replica {
	r := Replica{Node: node, Role: role, Term: term, Commit: commit, First: 1, Last: uint64(len(terms)), Leader: new(message.NodeID(1))}
	for i, t := range terms {
		r.Entries = append(r.Entries, Entry{Index: uint64(i + 1), Term: t})
	}
	return r
}

func TestDeposedLeaderIsCutOff(t *testing.T) {
	v := Assemble(1, []Replica{replica(2, Follower, 3, 2, 2, 3), replica(1, Leader, 3, 2, 2, 3), replica(0, Leader, 2, 1, 2, 2)}, View{}, 0, 200)
	if v.Leader().Node != 1 || v.Replicas[0].State != CutOff || v.Replicas[2].State != "" {
		t.Errorf("%+v", v)
	}
	steppedDown := Replica{Role: Follower, Term: 2, SteppedDown: true, SilentMS: 10} // a follower on its side has just answered
	if v = Assemble(1, []Replica{steppedDown, replica(1, Leader, 3, 2, 2, 3)}, View{}, 0, 200); v.Replicas[0].State != CutOff {
		t.Errorf("%+v", v)
	}
}

// RAFTLOG1, RAFTLOG2
func TestLastKnownState(t *testing.T) {
	silent := Replica{Node: 0, State: Unreachable}
	before := View{Company: 1, AtMS: 1000, Replicas: []Replica{replica(0, Follower, 2, 1, 2)}}
	for name, c := range map[string]struct {
		before        View
		peers         []Replica
		role          string
		age           int64
		entries, last int
	}{
		"nothing is known":            {View{}, nil, Unknown, 0, 0, 0},
		"a view of another company":   {View{Company: 2, Replicas: before.Replicas}, nil, Unknown, 0, 0, 0},
		"its own report":              {before, []Replica{{Role: Follower, Term: 2, Last: 1, AgeMS: 5}}, Follower, 4000, 1, 1},
		"later progress":              {before, []Replica{{Role: Leader, Term: 2, Last: 2, AgeMS: 5}}, Leader, 5, 2, 2},
		"its last entry was replaced": {before, []Replica{{Role: Leader, Term: 2, Last: 3, AgeMS: 5}}, Leader, 5, 0, 3},
	} {
		witness := replica(1, Leader, 3, 3, 2, 2, 3)
		witness.Peers = c.peers
		r := Assemble(1, []Replica{silent, witness}, c.before, 5000, 200).Replicas[0]
		if r.State != Unreachable || r.Role != c.role || r.AgeMS != c.age || len(r.Entries) != c.entries || r.Last != uint64(c.last) {
			t.Errorf("%s: %+v", name, r)
		}
	}
}

func TestIndexesShowEveryEnd(t *testing.T) {
	const generation = 1 << message.IndexBits
	for _, c := range []struct {
		replicas []Replica
		want     []uint64
	}{
		{[]Replica{{Last: 2, Commit: 2}, {}}, []uint64{1, 2}},
		{[]Replica{{Last: 500, Commit: 500}, {Last: 20, Commit: 9}}, []uint64{9, 10, 19, 20, 499, 500}},
		{[]Replica{{Last: generation + 1}}, []uint64{generation + 1}},
	} {
		if got := (View{Replicas: c.replicas}).Indexes(6); !slices.Equal(got, c.want) {
			t.Errorf("%+v: got %v, want %v", c.replicas, got, c.want)
		}
	}
}

func TestDescribeNamesEachStepOfAMapping(t *testing.T) {
	seen := map[string]bool{}
	for step := uint64(message.MapOpen); step <= message.MapChange+1; step++ { // the last is a step of a later version
		text := describe(nil, &message.Message{Op: message.MAP, Value: step, Address: 0x500000001000})
		if seen[text] || !strings.HasSuffix(text, " at 0x500000001000") {
			t.Errorf("step %d: %q", step, text)
		}
		seen[text] = true
	}
}

// RAFTLOG3
func TestDescribeOmitsKeysAndValues(t *testing.T) {
	d := &message.Directory{Tables: []message.Table{{Name: "accounts", ID: "6161616161616161"}}}
	put := message.New(message.CHANGE)
	put.Data = message.AppendItem(nil, &message.Item{Kind: message.SetKey, Key: []byte("aaaaaaaa\x01alice"), Data: []byte("secret"), Value: 1})
	write := &message.Message{Op: message.WRITE, Address: 0x500000001000, Data: []byte("hello")}
	got := Requests{}.Describe(d, 1, &message.Batch{Messages: []*message.Message{put, write, write}})
	if want := "set a key in accounts; write 5 bytes at 0x500000001000; and 1 more"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestDescribeMarksRetries(t *testing.T) {
	seen := Requests{}
	for i, c := range []struct {
		client message.ClientID
		seq    uint64
		want   string
	}{{message.ClientID{1}, 7, ""}, {message.ClientID{2}, 7, ""}, {message.ClientID{1}, 8, ""}, {message.ClientID{1}, 7, " (duplicate of entry 10)"}} {
		write := &message.Message{Op: message.WRITE, Client: c.client, Seq: c.seq, Address: 0x500000001000, Data: []byte("hello")}
		if got := seen.Describe(&message.Directory{}, uint64(10+i), &message.Batch{Messages: []*message.Message{write}}); got != "write 5 bytes at 0x500000001000"+c.want {
			t.Errorf("entry %d is described as %q", 10+i, got)
		}
	}
}
