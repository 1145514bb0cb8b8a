package leases

import (
	"testing"

	"dmalloc/internal/testing/allocs"
	"dmalloc/message"
)

// hot returns the queries that a leader makes for every read and write, on a large table.
func hot(testing.TB) []allocs.Operation {
	const many = 4096
	table := New()
	for i := range uint64(many) {
		table.Grant(i, Lease{First: i * 3, Pages: 2, Node: message.NodeID(i % 7), Session: 1, Length: 1})
	}
	queue := Queue{}
	i := uint64(0)
	next := func() uint64 { i += 7919; return i % (3 * many) }
	return []allocs.Operation{
		{Name: "find the leases on a page", MaxAllocs: 0, Do: func() {
			for range table.Overlapping(next(), 1) {
			}
		}},
		{Name: "check a write token", MaxAllocs: 0, Do: func() { table.MayWrite(next()%many, next(), 1) }},
		{Name: "check the queue", MaxAllocs: 0, Do: func() { queue.Free(next(), 1, true) }},
		{Name: "grant and end", MaxAllocs: 18, Do: func() {
			o := table.Grant(0, Lease{First: 4 * many, Pages: 1, Node: 1, Session: 1, Length: 1})
			table.End(o.Lease.Token)
		}},
	}
}

// The hot paths stay within their allocation limits.
func TestAllocations(t *testing.T) { allocs.Test(t, hot(t)...) }

func BenchmarkHot(b *testing.B) { allocs.Bench(b, hot(b)...) }
