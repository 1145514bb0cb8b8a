package registers

import (
	"maps"
	"math"
	"testing"

	"dmalloc/message"

	"pgregory.net/rapid"
)

func TestJudgeRequests(t *testing.T) {
	r := &Replica{Self: abc[1], Config: message.Registers{Epoch: 4, Members: abc, Next: membersOf("ABD")}}
	for _, c := range []struct {
		name string
		q    Request
		want Verdict
		conf bool // the refusal carries the configuration
	}{
		{"a tag", Request{Kind: GetTag, To: abc[1], Epoch: 4}, Show, false},
		{"a value", Request{Kind: Get, To: abc[1], Epoch: 4}, Show, false},
		{"a put", Request{Kind: Put, To: abc[1], Epoch: 4}, Store, false},
		{"no kind", Request{To: abc[1], Epoch: 4}, Refuse, false},
		{"an older epoch", Request{Kind: Put, To: abc[1], Epoch: 3}, Refuse, true},
		{"a newer epoch", Request{Kind: Put, To: abc[1], Epoch: 5}, Refuse, false},
		{"another node", Request{Kind: Get, To: abc[0], Epoch: 4}, Refuse, false},
		{"another incarnation", Request{Kind: Get, To: message.Member{Node: 1, Incarnation: 1}, Epoch: 4}, Refuse, false},
	} {
		got := r.Decide(c.q)
		if got != c.want {
			t.Errorf("%s: %s; want %s", c.name, got, c.want)
		}
		if got == Refuse {
			if a := r.Refused(c.q); !a.Rejected || a.Epoch != 4 || a.From != abc[1] || (a.Config != nil) != c.conf {
				t.Errorf("%s: %+v", c.name, a)
			}
		}
	}
	stranger := &Replica{Self: membersOf("F")[0], Config: r.Config}
	if got := stranger.Decide(Request{Kind: Get, To: stranger.Self, Epoch: 4}); got != Refuse {
		t.Errorf("a non-member: %s", got)
	}
	if got := (&Replica{}).Decide(Request{Kind: Get}); got != Refuse {
		t.Errorf("one that knows no configuration: %s", got)
	}
}

// REGISTER7: a request that was accepted in one epoch is rejected if the epoch changes before the reply.
func TestEpochIsRecheckedBeforeReply(t *testing.T) {
	r := &Replica{Self: abc[0], Config: message.Registers{Epoch: 1, Members: abc}}
	put, get := Request{Kind: Put, To: abc[0], Epoch: 1}, Request{Kind: Get, To: abc[0], Epoch: 1, MaxValueSize: 1}
	if r.Decide(put) != Store || r.Decide(get) != Show || r.Acknowledged(put).Rejected || r.ReadReply(get, message.Tag{}, 0, nil).Rejected {
		t.Error("refuses in its own epoch")
	}
	if r.Adopt(message.Registers{Epoch: 1}) || !r.Adopt(message.Registers{Epoch: 2, Members: abc}) || r.Adopt(message.Registers{Epoch: 1}) || r.Config.Epoch != 2 {
		t.Error("a replica takes newer configurations, and no others")
	}
	if a := r.Acknowledged(put); !a.Rejected || a.Config == nil || a.Config.Epoch != 2 {
		t.Errorf("acknowledges in epoch 2 what came in epoch 1: %+v", a)
	}
	if a := r.ReadReply(get, message.Tag{TS: 1}, 1, []byte("x")); !a.Rejected || a.HasValue {
		t.Errorf("answers in epoch 2 a request of epoch 1: %+v", a)
	}
}

func TestShownOmitsLargeValues(t *testing.T) {
	r := &Replica{Self: abc[0], Config: message.Registers{Epoch: 1, Members: abc}}
	for _, c := range []struct {
		kind Kind
		most uint64
		has  bool
	}{{Get, 2, false}, {Get, 3, true}, {Get, math.MaxUint64, true}, {GetTag, math.MaxUint64, false}} {
		a := r.ReadReply(Request{Kind: c.kind, To: abc[0], Epoch: 1, MaxValueSize: c.most}, message.Tag{TS: 1}, 3, []byte("xyz"))
		if a.HasValue != c.has || (a.Value != nil) != c.has || a.Size != 3 || a.Tag.TS != 1 {
			t.Errorf("%s of at most %d: %+v", c.kind, c.most, a)
		}
	}
}

// Memory behaves like a map of the highest tags. Unsynced puts are invisible, and do not survive a crash.
func TestMemory(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		m := NewMemory(abc[0], message.Registers{Epoch: 1, Members: abc})
		disk := map[message.RegisterID]message.Tag{}
		var waiting []Request
		for range rapid.IntRange(0, 40).Draw(t, "steps") {
			id := message.RegisterID{Address: rapid.Uint64Range(0, 2).Draw(t, "register")}
			switch rapid.IntRange(0, 5).Draw(t, "what") {
			case 0, 1:
				q := Request{Kind: Put, To: abc[0], Epoch: 1, Register: id, Tag: message.Tag{TS: rapid.Uint64Range(1, 9).Draw(t, "ts")}}
				waiting = append(waiting, q)
				if out := m.Step(q); len(out) != 0 {
					t.Fatalf("answers a put before it is on disk: %v", out)
				}
			case 2:
				out := m.Sync()
				if len(out) != len(waiting) {
					t.Fatalf("%d acknowledgements of %d", len(out), len(waiting))
				}
				for _, q := range waiting {
					if q.Tag.Compare(disk[q.Register]) > 0 {
						disk[q.Register] = q.Tag
					}
				}
				waiting = nil
			case 3:
				m.Crash()
				waiting = nil
			default:
				out := m.Step(Request{Kind: Get, To: abc[0], Epoch: 1, Register: id, MaxValueSize: 9})
				if len(out) != 1 || out[0].Tag != disk[id] {
					t.Fatalf("shows %v; want %s", out, disk[id])
				}
			}
		}
		if rows, more := m.List(message.RegisterID{}, 10); len(rows) != len(disk) || more {
			t.Fatalf("lists %v of %v", rows, disk)
		}
		m.Lose()
		if rows, _ := m.List(message.RegisterID{}, 10); len(rows) != 0 || m.Self.Incarnation != 1 || m.Config.Epoch != 0 {
			t.Fatalf("after the loss of its disk: %v, %+v", rows, m.Replica)
		}
	})
}

func TestMemoryIsBounded(t *testing.T) {
	m := NewMemory(abc[0], message.Registers{Epoch: 1, Members: abc})
	for i := range uint64(MaxWaiting + 5) {
		m.Step(Request{Kind: Put, To: abc[0], Epoch: 1, Tag: message.Tag{TS: i + 1}})
	}
	if out := m.Sync(); len(out) != MaxWaiting || m.Dirty() {
		t.Errorf("%d puts waited; want %d", len(out), MaxWaiting)
	}
}

// REGISTER1: two quorums intersect, and IntersectionSize is the smallest number of replicas that intersect every quorum.
func TestQuorumsIntersect(t *testing.T) {
	for n := 1; n <= 9; n++ {
		if 2*Quorum(n) <= n || Quorum(n)+IntersectionSize(n) <= n || Quorum(n)+IntersectionSize(n)-1 > n {
			t.Errorf("n = %d: quorum %d, meets %d", n, Quorum(n), IntersectionSize(n))
		}
	}
}

func TestFenced(t *testing.T) {
	for _, c := range []struct {
		old, taken string
		want       bool
	}{
		{"ABC", "", false}, {"ABC", "A", false}, {"ABC", "AB", true}, {"ABC", "ADE", false}, {"AB", "B", true}, {"ABCD", "AD", true},
		{"ABCDE", "AB", false}, {"ABC", "AAA", false}, {"AAB", "A", true}, {"", "", false},
	} {
		if got := Fenced(membersOf(c.old), membersOf(c.taken)); got != c.want {
			t.Errorf("old %q, taken %q: %v; want %v", c.old, c.taken, got, c.want)
		}
	}
}

// Lists produces the same merge for any page sizes.
func TestLists(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		want := map[message.RegisterID]map[message.Member]message.Tag{}
		replicas := map[message.Member]*Memory{}
		var members []message.Member
		for i := range rapid.IntRange(0, 4).Draw(t, "lists") {
			m := message.Member{Node: message.NodeID(i)}
			members = append(members, m)
			replicas[m] = NewMemory(m, message.Registers{})
			for range rapid.IntRange(0, 12).Draw(t, "rows") {
				id := message.RegisterID{Space: message.Space(rapid.IntRange(0, 1).Draw(t, "space")), Address: rapid.SampledFrom([]uint64{0, 1, 2, 5, 9, math.MaxUint64}).Draw(t, "address")}
				replicas[m].keep(id, Cell{Tag: message.Tag{TS: rapid.Uint64Range(1, 9).Draw(t, "ts")}})
				if want[id] == nil {
					want[id] = map[message.Member]message.Tag{}
				}
				want[id][m] = replicas[m].Cell(id).Tag
			}
		}
		lists := NewLists(members...)
		var last message.RegisterID
		for got := 0; ; got++ {
			for _, p := range lists.Want() {
				rows, more := replicas[p.Member].List(p.From, rapid.IntRange(1, 4).Draw(t, "most"))
				lists.Add(p.Member, rows, more)
			}
			if missing := lists.Want(); len(missing) > 0 {
				t.Fatalf("%v is wanted again", missing)
			}
			id, tags := lists.Next()
			if tags == nil {
				if got != len(want) {
					t.Fatalf("%d registers; want %d", got, len(want))
				}
				return
			}
			if got > 0 && !last.Less(id) || !maps.Equal(tags, want[id]) {
				t.Fatalf("%s after %s has %v; want %v", id, last, tags, want[id])
			}
			last = id
		}
	})
}

// An empty page ends a listing even if more is set, and a page from an unknown member is ignored.
func TestListsEnd(t *testing.T) {
	l := NewLists(abc[0])
	l.Add(abc[1], []Entry{{Tag: message.Tag{TS: 1}}}, false)
	l.Add(abc[0], nil, true)
	if _, tags := l.Next(); tags != nil || len(l.Want()) > 0 {
		t.Errorf("got %v, want %v", tags, l.Want())
	}
}
