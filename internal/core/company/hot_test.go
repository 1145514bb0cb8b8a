package company

import (
	"testing"

	"dmalloc/internal/testing/allocs"
	"dmalloc/message"
)

// hotOperations returns an owner's work for each entry and each read. Entries have 16 messages from one client.
func hotOperations(tb testing.TB) []allocs.Operation {
	const many = 16
	d := &driver{Company: New(Config{ID: 1, Capacity: 1 << 36})}
	a := d.do(malloc(1 << 20)).Address
	d.do(write(a, make([]byte, 1<<20)))
	seq := uint64(0)
	batch := &message.Batch{Node: 1, Elapsed: 1}
	var out Applied
	// entry applies the messages with new sequence numbers.
	entry := func(messages []*message.Message) {
		for _, m := range messages {
			seq++
			m.Client[0], m.Seq, m.Low = 1, seq, seq-min(seq, many)
		}
		batch.Messages = messages
		d.next++
		d.ApplyTo(&out, d.next, batch)
		for i := range out.Results {
			if out.Results[i].Code != message.Done {
				tb.Fatal(out.Results[i])
			}
		}
	}
	var writes, mallocs, frees, adds []*message.Message
	for i := range message.Addr(many) {
		writes = append(writes, write(a+i*message.PageSize, []byte("sixteen bytes...")))
		adds = append(adds, msg(message.ADD, func(m *message.Message) { m.Address, m.Size, m.Value = a+i*8, 8, 1 }))
		mallocs, frees = append(mallocs, malloc(100)), append(frees, free(0))
	}
	var puts []*message.Message
	for i := range many {
		puts = append(puts, putOf(i, []byte("sixteen bytes...")))
	}
	get := msg(message.GET, func(m *message.Message) { m.Data = userKey(3) })
	entry(puts)
	look, asked := read(a+64, 16), write(a, []byte("sixteen bytes..."))
	asked.Company = 1
	return []allocs.Operation{
		{Name: "precheck a write", MaxAllocs: 0, Do: func() {
			if wrong := Precheck(asked); wrong != nil {
				tb.Fatal(wrong)
			}
		}},
		{Name: "apply 16 writes", MaxAllocs: 1, Do: func() { entry(writes) }},
		{Name: "apply 16 adds", MaxAllocs: 1, Do: func() { entry(adds) }},
		{Name: "apply 16 mallocs and 16 frees", MaxAllocs: 20, Do: func() {
			entry(mallocs)
			for i, r := range out.Results {
				frees[i].Address = r.Address
			}
			entry(frees)
		}},
		{Name: "apply 16 puts", MaxAllocs: 1 + 2*many, Do: func() { entry(puts) }}, // a KeyChange's key, and a stored reply
		{Name: "get a key", MaxAllocs: 2, Do: func() { d.Read(get) }},
		{Name: "a write twice", MaxAllocs: 6, Do: func() { batch.Messages = writes[:1]; d.next++; d.ApplyTo(&out, d.next, batch) }},
		{Name: "read 16 bytes", MaxAllocs: 2, Do: func() { d.Read(look) }},
	}
}

// The hot paths stay within their allocation limits.
func TestAllocations(t *testing.T) { allocs.Test(t, hotOperations(t)...) }

func BenchmarkHot(b *testing.B) { allocs.Bench(b, hotOperations(b)...) }
