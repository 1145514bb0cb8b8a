package registers

import (
	"testing"

	"dmalloc/internal/testing/allocs"
	"dmalloc/message"
)

// hot returns complete operations on three replicas, without network or storage.
func hot(tb testing.TB) []allocs.Operation {
	config := message.Registers{Epoch: 1, Members: membersOf("ABC")}
	var all []*Replica
	for _, m := range config.Members {
		all = append(all, &Replica{Self: m, Config: config})
	}
	groups, value := groupsOf(config), []byte("sixteen bytes...")
	var tag message.Tag
	seq := uint64(0)
	play := func(o *Operation) {
		for out := o.Start(); len(out) > 0; {
			var next []Request
			for _, q := range out {
				r := all[q.To.Node]
				switch r.Decide(q) {
				case Show:
					next = append(next, o.Step(r.ReadReply(q, tag, uint64(len(value)), value))...)
				case Store:
					tag = q.Tag
					next = append(next, o.Step(r.Acknowledged(q))...)
				default:
					tb.Fatal(q)
				}
			}
			out = next
		}
		if !o.Done() || o.Result().Err != nil {
			tb.Fatalf("%+v", o.Result())
		}
	}
	call := func() Call {
		seq++
		return Call{ID: OpID{Client: clientID(1), Seq: seq}, Epoch: 1, Groups: groups, Inline: 64}
	}
	judged := Request{Kind: Get, To: config.Members[0], Epoch: 1}
	return []allocs.Operation{
		{Name: "write", MaxAllocs: 4, Do: func() { play(NewWrite(call(), clientID(1), seq, value)) }},
		{Name: "read", MaxAllocs: 2, Do: func() { play(NewRead(call())) }},
		{Name: "judge a request", MaxAllocs: 0, Do: func() { all[0].Decide(judged) }},
	}
}

// The hot paths stay within their allocation limits.
func TestAllocations(t *testing.T) { allocs.Test(t, hot(t)...) }

func BenchmarkHot(b *testing.B) { allocs.Bench(b, hot(b)...) }
