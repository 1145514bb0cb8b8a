package company

import (
	"crypto/sha256"
	"slices"
	"testing"

	"dmalloc/internal/core/company/evicted"
	"dmalloc/internal/testing/slow"
	"dmalloc/message"
)

// The tests in this file check that the weight of an entry multiplies the company's limits (PACKING4).

func (d *driver) doWeighted(weight int, messages ...*message.Message) Result {
	d.next++
	return d.Apply(d.next, &message.Batch{Format: 9, Weight: weight, Messages: messages}).Results[0]
}

func TestWeightRaisesTheWorkBudget(t *testing.T) {
	d := &driver{Company: New(Config{ID: 1, Capacity: 8 << 20})}
	a := d.do(malloc(1 << 20)).Address
	check := message.Item{Kind: message.CheckBytes, Address: a, Size: 1 << 20, Data: make([]byte, sha256.Size)}
	m := changeOf(slices.Repeat([]message.Item{check}, 5*largeRequestWork>>20)...) // once it is admitted, its first check fails

	for weight, want := range map[int]message.Code{4: message.InvalidArgument, 5: message.Conflict} {
		if r := d.doWeighted(weight, m); r.Code != want {
			t.Errorf("the work of five companies, with weight %d: %s, want %s", weight, r.Code, want)
		}
	}
}

// A program can map the blocks that it has allocated, and those are packed.
func TestWeightRaisesTheLimitOnMappings(t *testing.T) {
	d := &driver{Company: New(Config{ID: 1, Capacity: 16 << 20})}
	mapBlock := func(weight int) message.Code {
		l := mappingTest{driver: d, at: d.do(malloc(message.PageSize)).Address}
		return d.doWeighted(weight, l.step(message.MapJoin, borrower)).Code
	}
	for range message.MaxMappings {
		mapBlock(1)
	}

	if code := mapBlock(1); code != message.OutOfMemory {
		t.Errorf("one more mapping with weight 1: %s, want OutOfMemory", code)
	}
	if code := mapBlock(2); code != message.Done {
		t.Errorf("one more mapping with weight 2: %s, want Done", code)
	}
	d.reload(t)
}

// A retry gets its reply after more requests than one company remembers, also from a replica that has loaded a snapshot.
func TestWeightWidensTheDeduplicationWindow(t *testing.T) {
	slow.Skip(t)
	for weight, want := range map[int]message.Code{1: message.TooOld, 2: message.Done} {
		d := &driver{Company: New(Config{ID: 1, Capacity: 1 << 20})}
		a := d.do(malloc(16)).Address
		first := d.doWeighted(weight, addOne(a, 1, 1, message.Attempt{Key: 1, ID: evicted.NewID(1, 1)}))

		var others []*message.Message
		for client := range uint64(MaxClients) {
			others = append(others, addOne(a+8, 2+client, 1, message.Attempt{ID: 1}))
		}
		for batch := range slices.Chunk(others, message.MaxMessages) {
			d.doWeighted(weight, batch...)
		}
		d.reload(t)

		retry := d.doWeighted(weight, addOne(a, 1, 1, message.Attempt{Key: 1, ID: evicted.NewID(2, 1)}))
		if retry.Code != want || (want == message.Done && retry.Index != first.Index) {
			t.Errorf("with weight %d, the retry got %s from entry %d, want %s", weight, retry.Code, retry.Index, want)
		}
	}
}
