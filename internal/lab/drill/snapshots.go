package drill

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"iter"
	"math/rand/v2"
	"sync/atomic"
	"time"

	"dmalloc/client"
	"dmalloc/internal/core/plural"
	"dmalloc/internal/lab/history"
	"dmalloc/internal/lab/workload"
	"dmalloc/message"
)

// snapshotAPI is the snapshot service of a cluster. Snap takes a snapshot, KeptSnapshots lists those that exist, and Past opens
// one for reading through an R. It is generic so that the client's concrete reader and the drill's interface share one
// definition.
type snapshotAPI[R any] interface {
	Snap(ctx context.Context, note string) (client.CreatedSnapshot, error)
	KeptSnapshots(ctx context.Context) ([]client.KeptSnapshot, error)
	Past(ctx context.Context, id string) (R, error)
	Restore(ctx context.Context, id string) (client.Restored, error)
	DropSnapshot(ctx context.Context, id string) error
}

// SnapshotStore is the snapshot service that a drill uses.
type SnapshotStore = snapshotAPI[SnapshotReader]

// SnapshotReader reads the heap as of a snapshot.
type SnapshotReader interface {
	ReadAt(p []byte, a message.Addr) error
	Table(from message.Addr) iter.Seq2[message.Allocation, error]
}

// SnapshotClient is a client's snapshot API. client.Heap implements it.
type SnapshotClient = snapshotAPI[*client.Past]

// SnapshotStoreOf adapts a client's snapshot API to SnapshotStore.
func SnapshotStoreOf(h SnapshotClient) SnapshotStore { return heapSnapshots{h} }

type heapSnapshots struct{ SnapshotClient }

func (a heapSnapshots) Past(ctx context.Context, id string) (SnapshotReader, error) {
	return a.SnapshotClient.Past(ctx, id)
}

// Snapshots is the result of the snapshot workload.
type Snapshots struct {
	Taken    int  `json:"taken"`
	Refused  int  `json:"refused"`  // failed attempts, mostly because a company had no majority
	Gone     int  `json:"gone"`     // lost with a majority of the disks
	Restored bool `json:"restored"` // one was restored, and the heap matched it
	torn     bool // at least one was inconsistent or unreadable
}

func (s *Snapshots) String() string {
	text := plural.Count(s.Taken, "snapshot")
	if s.Taken > 0 && !s.torn {
		text += ", all consistent"
	}
	if s.Restored {
		text += "; one was restored"
	}
	if s.Gone > 0 {
		text += fmt.Sprintf("; %d lost with a majority of the disks", s.Gone)
	}
	if s.Refused > 0 {
		text += fmt.Sprintf("; %s failed during faults", plural.Count(s.Refused, "more attempt"))
	}
	return text
}

const (
	maxSpreadCompanies = 3                // companies that counters are spread over
	spreadBlockSize    = 1 << 20          // large, so that the next allocation goes to another company
	backgroundSlowdown = 4                // the counters advance this much less often than the main clients call
	snapshotTimeout    = 20 * time.Second // for one snapshot
)

// snapshotWorkload takes snapshots during the faults, and checks that each shows the heap at a single instant. For that purpose
// it increments counters in several companies in a fixed order, each only after the previous increment was acknowledged. In a
// consistent snapshot, no counter is therefore ahead of the one before it (DRILL41): 8,8,7 is possible, but 7,8,7 is not.
//
// During the faults, count increments the counters and take takes the snapshots, concurrently. The checks are in restore.go.
type snapshotWorkload struct {
	findings // the violations so far; it provides report
	store    SnapshotStore
	heap     Heap
	cfg      Config
	note     string         // identifies this run's snapshots
	words    []message.Addr // the addresses of the counters, in the order in which they are incremented
	load     *load          // its data is checked in each snapshot too; may be nil

	// requested counts the rounds of increments that have begun, and acked those that are complete. So they are an upper and a
	// lower bound on the first counter. count sets them, and snap reads them.
	requested, acked atomic.Uint64
	taken            []ackedSnapshot // snap appends to it
	diskLosses       []time.Time     // when nodes lost their files; set after the faults, because it may excuse a missing snapshot
	result           Snapshots
}

// ackedSnapshot is an acknowledged snapshot, with the bounds on its first counter.
type ackedSnapshot struct {
	id        string
	low, high uint64          // acked before the request for the snapshot, and requested after its reply
	began     time.Time       // of that request
	saved     *workload.Saved // identifies the snapshot in the workloads' histories; nil without workloads
}

// newSnapshotWorkload allocates the counters. It runs before the clients start.
func (r *run) newSnapshotWorkload(ctx context.Context) error {
	heap, err := r.dial(ctx, message.NoNode)
	if err != nil {
		return err
	}

	note := fmt.Sprintf("drill %d of %s", r.cfg.Seed, time.Now().UTC().Format("2006-01-02 15:04:05.000"))
	s := &snapshotWorkload{store: r.cluster.Snapshots, heap: heap, cfg: r.cfg, note: note}
	r.snaps = s
	s.words, err = allocateSpread(ctx, heap, min(maxSpreadCompanies, r.cfg.Companies))
	return err
}

// allocateSpread allocates one block in each of the given number of companies, or in as many as it can.
func allocateSpread(ctx context.Context, heap Heap, companies int) (words []message.Addr, err error) {
	seen := map[message.CompanyID]bool{}
	var others []message.Addr          // blocks in a company that already has one; they are freed at the end
	for range 4 * maxSpreadCompanies { // a malloc cannot choose its company, so allow extra attempts
		a, err := heap.Malloc(ctx, spreadBlockSize)
		if err != nil {
			if len(words) > 0 && message.CodeOf(err) == message.OutOfMemory {
				break
			}
			return words, err
		}

		if c, _ := a.Address.Company(); seen[c] {
			others = append(others, a.Address)
		} else {
			seen[c] = true
			words = append(words, a.Address)
		}
		if len(words) == companies {
			break
		}
	}
	return words, freeAll(ctx, heap, others)
}

// freeAll frees the given addresses, and ignores those that are already free.
func freeAll(ctx context.Context, heap Heap, all []message.Addr) error {
	for _, a := range all {
		if err := heap.Free(ctx, a); err != nil && message.CodeOf(err) != message.AlreadyFree {
			return err
		}
	}
	return nil
}

// count increments the counters in order until stop is closed.
func (s *snapshotWorkload) count(ctx context.Context, stop <-chan struct{}) {
	interval := backgroundSlowdown * time.Second / time.Duration(s.cfg.Rate)
	for n := uint64(0); sleepUnlessStopped(ctx, stop, interval); n++ {
		s.requested.Store(n + 1)
		for _, a := range s.words {
			if !s.increment(ctx, stop, a, n) {
				return
			}
		}
		s.acked.Store(n + 1)
	}
}

// increment changes a counter from n to n+1. The counter has one writer and only grows, so the swap is safe to retry, and a
// delayed attempt has no effect. increment returns false if it has reported a violation, or if the drill stops first.
func (s *snapshotWorkload) increment(ctx context.Context, stop <-chan struct{}, a message.Addr, n uint64) bool {
	for {
		call, cancel := context.WithTimeout(ctx, s.cfg.Timeout)
		now, _, err := s.heap.CompareAndSwap(call, a, n, n+1)
		cancel()

		switch {
		case err == nil && (now == n || now == n+1): // this attempt has succeeded, or an earlier one whose reply was lost
			return true
		case err == nil:
			s.report(history.Lost, "the counter at %s is %d, but its only writer had reached %d", a, now, n)
			return false
		case message.CodeOf(err) == message.NotAllocated:
			s.report(history.Lost, "the counter at %s is missing, although no client freed it: %v", a, err)
			return false
		}

		if !sleepUnlessStopped(ctx, stop, pollInterval) {
			return false
		}
	}
}

// take takes snapshots at random intervals until stop is closed. If none has succeeded by then, it takes one of the healed cluster.
func (s *snapshotWorkload) take(ctx context.Context, stop <-chan struct{}) {
	rng := rand.New(rand.NewPCG(s.cfg.Seed, 0))
	// The mean interval is 3 s, adjusted so that a drill takes about 3 to 40 snapshots.
	mean := max(s.cfg.Length/40, min(3*time.Second, s.cfg.Length/3), time.Millisecond)
	for sleepUnlessStopped(ctx, stop, mean/2+time.Duration(rng.Int64N(int64(mean)))) {
		if err := s.snap(ctx); err != nil {
			s.result.Refused++
		}
	}

	if len(s.taken) > 0 || ctx.Err() != nil {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, s.cfg.RecoveryTimeout)
	defer cancel()
	if err := retry(ctx, func() error { return s.snap(ctx) }); err != nil {
		s.report(history.Stuck, "cannot take a snapshot after healing: %v", err)
	}
}

// snap takes one snapshot, and records the bounds on its first counter.
func (s *snapshotWorkload) snap(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, snapshotTimeout)
	defer cancel()
	x := ackedSnapshot{low: s.acked.Load(), began: time.Now()}
	if s.load != nil {
		// Tell the workloads that a snapshot is being taken, until end is called.
		var end func()
		x.saved, end = s.load.set.Snapshot()
		defer end()
	}

	created, err := s.store.Snap(ctx, s.note)
	switch message.CodeOf(err) {
	case message.Done: // success
		x.id = created.ID
		x.high = s.requested.Load()
		s.taken = append(s.taken, x)
	case message.Broken: // the replicas of a company differ
		s.report(history.Diverged, "%v", err)
	case message.Internal:
		if !errors.Is(err, context.DeadlineExceeded) { // CodeOf gives Internal for any error without a code
			s.report(history.Defect, "%v", err)
		}
	}
	return err
}

// wordsOf reads the counters with read, from the heap or from a snapshot.
func (s *snapshotWorkload) wordsOf(read func(p []byte, a message.Addr) error) ([]uint64, error) {
	all := make([]uint64, len(s.words))
	for i, a := range s.words {
		var b [8]byte
		if err := read(b[:], a); err != nil {
			return nil, fmt.Errorf("read the word at %s: %w", a, err)
		}
		all[i] = binary.LittleEndian.Uint64(b[:])
	}
	return all, nil
}
