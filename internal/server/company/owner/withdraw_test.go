package owner

import (
	"bytes"
	"context"
	"errors"
	"io"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/lni/dragonboat/v4"
	sm "github.com/lni/dragonboat/v4/statemachine"

	"dmalloc/internal/core/company"
	"dmalloc/internal/core/integrity"
	"dmalloc/internal/testing/memdir"
	"dmalloc/message"
)

// damagedMachine is a seqMachine that meets damage in the entry with the sequence number 13, and in its snapshots.
type damagedMachine struct{ seqMachine }

func (d *damagedMachine) ApplyTo(a *company.Applied, index uint64, b *message.Batch) {
	d.seqMachine.ApplyTo(a, index, b)
	if b.Messages[0].Seq == 13 {
		integrity.Fail("entry 13")
	}
}

func (d *damagedMachine) Snapshot() io.WriterTo { return d }

func (d *damagedMachine) WriteTo(io.Writer) (int64, error) {
	integrity.Fail("the snapshot")
	return 0, nil
}

// eventLog is an Observer that notes its calls.
type eventLog struct {
	mu     sync.Mutex
	events []string
}

func (l *eventLog) add(event string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.events = append(l.events, event)
}

func (l *eventLog) take() (events []string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	events, l.events = l.events, nil
	return events
}

func (l *eventLog) Applied(message.CompanyID, *company.Applied) { l.add("applied") }
func (l *eventLog) Restored(message.CompanyID)                  { l.add("restored") }

// OWNER23, OWNER24
func TestWithdrawnReplicaIsStartedAgain(t *testing.T) {
	cfg, observer := singleNodeConfig(memdir.New(t)), new(eventLog)
	cfg.Observer = observer
	h, err := Open(cfg)
	if err != nil {
		t.Fatal(err)
	}
	defer h.Close()
	old, err := h.Start(singleAssignment(h), new(damagedMachine))
	if err != nil {
		t.Fatal(err)
	}
	awaitCaughtUp(t, old)
	waitUntil(t, "the term has begun", old.lead.Load().begun.Load)
	if code := propose(old, 1, 0); code != message.Done {
		t.Fatal(code)
	}
	observer.take()

	if code := propose(old, 13, 0); code != message.Retry {
		t.Errorf("the entry that met damage got %s, want Retry", code)
	}
	if code := propose(old, 14, 0); code != message.NotLeader {
		t.Errorf("a later request got %s, want NotLeader", code)
	}
	if old.View(func(Machine) { t.Error("the withdrawn state is visible") }) == nil || old.CatchUp(t.Context()) == nil {
		t.Error("the withdrawn replica claims to be usable")
	}
	if events := observer.take(); len(events) > 0 {
		t.Errorf("the observer has heard %v from the damaged entry", events)
	}
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	old.snapshot(ctx, dragonboat.SnapshotOption{}) // Dragonboat must not panic at the refusal

	if err := errors.Join(old.Suspend(t.Context()), old.CheckFiles()); err != nil {
		t.Fatal(err)
	}
	state := new(seqMachine)
	r, err := h.Start(singleAssignment(h), state)
	if err != nil {
		t.Fatal(err)
	}
	if r.lastBatchNumber.Load() < old.lastBatchNumber.Load() {
		t.Error("the new replica reuses batch numbers that are in its log")
	}
	awaitCaughtUp(t, r)
	waitUntil(t, "the term has begun", r.lead.Load().begun.Load)

	if err := r.View(func(Machine) {}); err != nil || !slices.Equal(state.seqs, []uint64{1, 13}) {
		t.Errorf("the new replica has applied %v (%v), want 1 and 13", state.seqs, err)
	}
	// The replayed entries are announced as one replacement. The damaged entry and the new term follow.
	if events := observer.take(); !slices.Equal(events, []string{"restored", "applied", "applied"}) {
		t.Errorf("the observer has heard %v", events)
	}
}

// OWNER23
func TestDamageAbortsASnapshot(t *testing.T) {
	c := &machine{id: 1, state: new(damagedMachine)}
	for _, when := range []string{"the damage is met", "the replica is withdrawn"} {
		s, err := c.PrepareSnapshot()
		if err != nil {
			t.Fatalf("when %s, PrepareSnapshot returns %v, at which Dragonboat panics", when, err)
		}
		if err := c.SaveSnapshot(s, io.Discard, nil, nil); err != sm.ErrSnapshotStopped || !c.withdrawn() {
			t.Errorf("when %s, SaveSnapshot returns %v", when, err)
		}
	}
}

// A snapshot of a damaged state costs the replica. One of a later release ends the node, because a replacement would not help.
func TestCorruptSnapshotWithdrawsTheReplica(t *testing.T) {
	cfg := company.Config{ID: 1, Base: message.CompanyID(1).Base(), Limit: message.CompanyID(1).Limit(), Capacity: 1 << 20}
	var saved bytes.Buffer
	if _, err := NewHeap(cfg).Snapshot().WriteTo(&saved); err != nil {
		t.Fatal(err)
	}

	c := &machine{id: 1, state: NewHeap(cfg), halt: func(err error) { t.Errorf("the node ends with: %v", err) }}
	saved.Bytes()[saved.Len()/2] ^= 1
	if err := c.RecoverFromSnapshot(&saved, nil, nil); err != nil || !c.withdrawn() || c.withdrawal.Load().Stored == nil {
		t.Errorf("returned %v, with the withdrawal %+v", err, c.withdrawal.Load())
	}

	c = &machine{id: 1}
	err := c.refuseSnapshot(company.VersionError{Err: message.Errorf(message.Corrupt, "version 99")})
	if err == nil || !strings.Contains(err.Error(), "same dmalloc version") || c.withdrawn() {
		t.Errorf("a snapshot of a later release gives %v", err)
	}
}
