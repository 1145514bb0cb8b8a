package owner

import (
	"io"
	"sync"
	"testing"
	"time"

	sm "github.com/lni/dragonboat/v4/statemachine"

	"dmalloc/internal/testing/memdir"
	"dmalloc/message"
)

// lastSeqMachine is a Machine whose snapshot holds only the last sequence number, so its log grows but its state does not.
type lastSeqMachine struct{ seqMachine }

func (l *lastSeqMachine) Snapshot() io.WriterTo {
	kept := seqMachine{index: l.index}
	if n := len(l.seqs); n > 0 {
		kept.seqs = l.seqs[n-1:]
	}
	return kept.Snapshot()
}

func (l *lastSeqMachine) Bytes() uint64 { return 16 }

// blockedSnapshot is a Machine whose snapshots block in WriteTo until goOn is closed.
type blockedSnapshot struct {
	lastSeqMachine
	began chan struct{}
	goOn  chan struct{}
}

func (s *blockedSnapshot) Snapshot() io.WriterTo {
	return blockedImage{s.lastSeqMachine.Snapshot(), s.began, s.goOn}
}

type blockedImage struct {
	io.WriterTo
	began, goOn chan struct{}
}

func (h blockedImage) WriteTo(w io.Writer) (int64, error) {
	h.began <- struct{}{}
	<-h.goOn
	return h.WriterTo.WriteTo(w)
}

func startSingleNode(t *testing.T, state Machine) (*Host, *Replica) {
	t.Helper()
	h, err := Open(singleNodeConfig(memdir.New(t)))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(h.Close)
	r, err := h.Start(singleAssignment(h), state)
	if err != nil {
		t.Fatal(err)
	}
	awaitCaughtUp(t, r)
	return h, r
}

func fill(t *testing.T, r *Replica, from, to uint64) {
	t.Helper()
	for seq := from; seq < to; seq++ {
		if code := propose(r, seq, message.MaxData); code != message.Done {
			t.Fatal(code)
		}
	}
}

// CompactForJoin compacts a long log, so that a joining replica does not receive it. Writes continue during the snapshot, and CompactForJoin
// returns true only once the snapshot is complete.
func TestShortenCompactsLogBeforeJoin(t *testing.T) {
	state := &blockedSnapshot{began: make(chan struct{}, 1), goOn: make(chan struct{})}
	h, r := startSingleNode(t, state)
	release := sync.OnceFunc(func() { close(state.goOn) })
	t.Cleanup(release) // runs before Host.Close, which waits for the snapshot
	const writes = 12  // of 1 MiB
	if !r.CompactForJoin() {
		t.Fatal("a log of nothing is long")
	}
	fill(t, r, 0, writes)
	if r.CompactForJoin() {
		t.Fatal("a log that holds 12 MiB beside a state of 16 bytes is short")
	}
	select {
	case <-state.began:
	case <-testContext(t).Done():
		t.Fatal("no snapshot is made")
	}
	fill(t, r, writes, writes+2) // while the snapshot is being written
	if r.CompactForJoin() {
		t.Error("who joins now is sent the log, or an older snapshot")
	}
	release()
	for ctx := testContext(t); !r.CompactForJoin(); time.Sleep(time.Millisecond) {
		if ctx.Err() != nil {
			t.Fatal("the log does not become short")
		}
	}
	log, err := h.nh.GetLogReader(r.shard())
	if err != nil {
		t.Fatal(err)
	}
	fill(t, r, writes+2, writes+3) // the next entry triggers the compaction, and may be acknowledged before it
	first, end := log.GetRange()
	for ctx := testContext(t); first == 1 && ctx.Err() == nil; time.Sleep(time.Millisecond) {
		first, end = log.GetRange()
	}
	if log.Snapshot().Index < writes || first == 1 || (end-first)*message.MaxData > 2*minSlackBytes {
		t.Errorf("the snapshot holds the log up to %d, and the log has %d to %d", log.Snapshot().Index, first, end)
	}
}

// fixedSizeMachine is a Machine that reports a fixed size.
type fixedSizeMachine struct {
	seqMachine
	bytes uint64
}

func (s *fixedSizeMachine) Bytes() uint64 { return s.bytes }

// A restart reads each entry since the last snapshot by itself. Small entries must therefore cause a snapshot by their number,
// long before their bytes would, but not so often that saving a large state becomes the main work.
func TestManySmallEntriesCauseASnapshot(t *testing.T) {
	entry, err := (&message.Batch{Origin: 2, Messages: []*message.Message{message.New(message.FREE)}}).Append(nil)
	if err != nil {
		t.Fatal(err)
	}
	for _, row := range []struct{ state, least, most uint64 }{{16, 15_000, 16_384}, {128 << 20, 60_000, 65_536}} {
		c := &machine{id: 1, origin: 1, state: &fixedSizeMachine{bytes: row.state}, enqueueSnapshot: func() {}, snapshotGap: time.Hour, log: retention{began: time.Now()}}
		var index uint64
		for round := range 2 { // the count starts again with each snapshot
			begin := index
			for !c.snapshotPending.Load() && index-begin <= row.most {
				index++
				if _, err := c.Update([]sm.Entry{{Index: index, Cmd: entry}}); err != nil {
					t.Fatal(err)
				}
			}
			if n := index - begin; n < row.least || n > row.most {
				t.Fatalf("state of %d bytes, round %d: asked is %v after %d entries; want a snapshot after %d to %d", row.state, round, c.snapshotPending.Load(), n, row.least, row.most)
			}
			if _, err := c.PrepareSnapshot(); err != nil {
				t.Fatal(err)
			}
			c.snapshotPending.Store(false)
		}
	}
}

func TestRecentSizesCountWithin(t *testing.T) {
	var r recentSizes
	for range 3 {
		r.add(100)
	}
	for _, row := range []struct{ most, want uint64 }{{0, 0}, {99, 0}, {100, 1}, {299, 2}} {
		if got := r.countWithin(row.most); got != row.want {
			t.Errorf("%d entries of 100 are within %d", got, row.most)
		}
	}
	for range 2 * maxKeptEntries {
		r.add(10)
	}
	r.add(1000)
	if got := r.countWithin(1020); got != 3 {
		t.Errorf("%d entries", got)
	}
	if got := r.countWithin(1 << 40); got != maxKeptEntries {
		t.Errorf("%d entries", got)
	}
}
