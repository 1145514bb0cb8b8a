package owner

import (
	"sync/atomic"
	"testing"
	"time"

	"dmalloc/internal/testing/memdir"
	"dmalloc/message"
)

// readHookMachine is a Machine that counts its reads, and calls a hook during the next one.
type readHookMachine struct {
	seqMachine
	reads  atomic.Int64
	during atomic.Pointer[func()]
}

func (d *readHookMachine) Read(m *message.Message) *message.Message {
	d.reads.Add(1)
	if f := d.during.Swap(nil); f != nil {
		(*f)()
	}
	return d.seqMachine.Read(m)
}

// A batch of reads is answered under a lease only if the lease still holds afterward. Otherwise, another leader may have changed
// the data, so the reads are repeated after a ReadIndex.
func TestReadsAreRepeatedIfLeaseEnds(t *testing.T) {
	var rounds atomic.Int64
	cfg := singleNodeConfig(memdir.New(t))
	cfg.ObserveReadIndex = func(time.Duration) { rounds.Add(1) }
	h, err := Open(cfg)
	if err != nil {
		t.Fatal(err)
	}
	defer h.Close()
	state := &readHookMachine{}
	r, err := h.Start(singleAssignment(h), state)
	if err != nil {
		t.Fatal(err)
	}
	awaitCaughtUp(t, r)
	h.lease = time.Hour // on a busy machine, a normal lease could expire before it is used
	read := func() (asked, done int64) {
		t.Helper()
		asked, done = rounds.Load(), state.reads.Load()
		answers := make(chan *message.Message, 3)
		var batch []request
		for range cap(answers) {
			m := message.New(message.READ)
			m.Size = maxInlineRead + 1
			batch = append(batch, request{m: m, reply: func(a *message.Message) { answers <- a }})
		}
		r.readBatch(batch)
		for range batch {
			if a := <-answers; a.Status != message.Done || a.Term != r.lead.Load().term {
				t.Fatalf("%v in term %d", a, a.Term)
			}
		}
		return rounds.Load() - asked, state.reads.Load() - done
	}
	if !r.confirmLeadership(r.lead.Load()) || !r.hasLease() {
		t.Fatal("no lease")
	}
	if asked, done := read(); asked != 0 || done != 3 {
		t.Fatalf("3 reads under a lease took %d rounds and %d reads", asked, done)
	}
	end := func() { h.revokeLease(r.shard(), raftTerm(r.lead.Load().term)) }
	state.during.Store(&end)
	if asked, done := read(); asked != 1 || done != 6 {
		t.Errorf("3 reads during which the lease ended took %d rounds and %d reads; want 1 and 6", asked, done)
	}
}
