package owner

import (
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"dmalloc/internal/testing/memdir"
	"dmalloc/message"
)

// longValueMachine is a Machine in which every read finds message.MaxData bytes.
type longValueMachine struct {
	seqMachine
	copies atomic.Int64 // the replies with data so far
}

func (d *longValueMachine) Read(m *message.Message) *message.Message {
	a := m.Answer(message.Done, "")
	if m.WantsBrief() {
		a.Omit(message.MaxData)
		return a
	}
	d.copies.Add(1)
	a.Data = make([]byte, message.MaxData)
	return a
}

// leaderOfLongValues returns a leader whose lease outlasts the test.
func leaderOfLongValues(t *testing.T) (*Replica, *longValueMachine) {
	h, err := Open(singleNodeConfig(memdir.New(t)))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { h.Close() })
	state := &longValueMachine{}
	r, err := h.Start(singleAssignment(h), state)
	if err != nil {
		t.Fatal(err)
	}

	awaitCaughtUp(t, r)
	h.lease = time.Hour
	if !r.confirmLeadership(r.lead.Load()) || !r.hasLease() {
		t.Fatal("no lease")
	}
	return r, state
}

func TestBatchOfReadsHoldsFewReplies(t *testing.T) {
	r, state := leaderOfLongValues(t)
	var sent, mostHeld int64
	batch := make([]request, 200)
	for i := range batch {
		batch[i] = request{m: message.New(message.GET), reply: func(*message.Message) {
			mostHeld = max(mostHeld, state.copies.Load()-sent)
			sent++
		}}
	}

	r.readBatch(batch)
	if sent != int64(len(batch)) || mostHeld != 1 {
		t.Errorf("%d of %d reads were answered, with up to %d long replies in memory; want all, with 1", sent, len(batch), mostHeld)
	}
}

func TestLongValueIsNotCopiedInline(t *testing.T) {
	r, state := leaderOfLongValues(t)
	m := message.New(message.GET)
	if a := r.tryInlineRead(m); a != nil || state.copies.Load() != 0 {
		t.Errorf("the inline read made %d copies, and returned %v; want none, and nil", state.copies.Load(), a)
	}

	answer := make(chan *message.Message, 1)
	r.Read(m, func(a *message.Message) { answer <- a })
	if a := <-answer; a.Omitted() || len(a.Data) != message.MaxData {
		t.Errorf("the queued read returned %d bytes, want %d", len(a.Data), message.MaxData)
	}
}

func TestShortReadsOvertakeLongOnes(t *testing.T) {
	q := newQueue(new(atomic.Int64))
	put := func(seq, size uint64) {
		q.put(request{m: &message.Message{Op: message.READ, Seq: seq, Size: size}})
	}
	var want []uint64
	const short, long = 1000, 3 * maxLongReads
	for seq := range uint64(long) {
		put(seq, message.MaxData)
		want = append(want, seq)
	}

	// One short read arrives before each batch, and is the first in it.
	var got []uint64
	for round := range long / maxLongReads {
		put(short, 8)
		want = slices.Insert(want, round*(maxLongReads+1), short)
		batch := q.take(nil)
		for _, r := range batch {
			got = append(got, r.m.Seq)
		}
		q.done(len(batch), 0)
	}
	if !slices.Equal(got, want) {
		t.Errorf("the order of the reads is %v, want %v", got, want)
	}
}
