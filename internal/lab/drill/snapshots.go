package drill

import (
	"context"
	"encoding/binary"
	"fmt"
	"iter"
	"math/rand/v2"
	"sync/atomic"
	"time"

	"dmalloc/client"
	"dmalloc/internal/lab/history"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

// Album keeps the snapshots of a cluster.
type Album interface {
	Snap(ctx context.Context, note string) (client.Snapped, error)
	Snapshots(ctx context.Context) ([]message.Snapshot, error)
	Past(ctx context.Context, id string) (Past, error)
	Restore(ctx context.Context, id string) (client.Restored, error)
	DropSnapshot(ctx context.Context, id string) error
}

// Past is the heap as a snapshot has it.
type Past interface {
	ReadAt(p []byte, a message.Addr) error
	Table(from message.Addr) iter.Seq2[message.Allocation, error]
}

// Snapping is what a client of a cluster can do with snapshots. client.Heap has it.
type Snapping interface {
	Snap(ctx context.Context, note string) (client.Snapped, error)
	KeptSnapshots(ctx context.Context) ([]client.KeptSnapshot, error)
	Past(ctx context.Context, id string) (*client.Past, error)
	Restore(ctx context.Context, id string) (client.Restored, error)
	DropSnapshot(ctx context.Context, id string) error
}

// AlbumOf is the album of a client's cluster.
func AlbumOf(h Snapping) Album { return heapSnapshots{h} }

type heapSnapshots struct{ Snapping }

func (a heapSnapshots) Snapshots(ctx context.Context) (all []message.Snapshot, err error) {
	kept, err := a.KeptSnapshots(ctx)
	for _, k := range kept {
		all = append(all, k.Snapshot)
	}
	return all, err
}

func (a heapSnapshots) Past(ctx context.Context, id string) (Past, error) {
	p, err := a.Snapping.Past(ctx, id)
	if err != nil {
		return nil, err
	}
	return p, nil
}

// Snapshots is what became of the snapshots of a run.
type Snapshots struct {
	Taken    int  `json:"taken"`
	Refused  int  `json:"refused"`  // most of them because a company had no majority
	Gone     int  `json:"gone"`     // with the disks of a majority
	Restored bool `json:"restored"` // one of them, and it was what it should be
	torn     bool
}

func (s *Snapshots) String() string {
	text := count(s.Taken, "snapshot")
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
		text += fmt.Sprintf("; %d more attempts failed during faults", s.Refused)
	}
	return text
}

const (
	maxSpreadCompanies = 3                // companies that have a word
	spreadBlockSize    = 1 << 20          // of its allocation: large, so that the next one goes elsewhere
	backgroundSlowdown = 4                // times as long as other clients it rests: the drill is theirs
	snapshotTimeout    = 20 * time.Second // for one snapshot
)

// snapper takes snapshots while faults happen. Meanwhile it counts in words of several companies: up in the first, then in the
// second, and so on, each after the answer of the one before (DRILL41).
type snapshotWorkload struct {
	store Album
	heap  Heap
	cfg   Config
	note  string // of its snapshots, and of no others
	words []message.Addr
	bank  *bank // whose money is in each snapshot, too; nil where there is none

	keepHeap bool // restore no snapshot: the heap holds the data of the user's program

	requested, acked atomic.Uint64 // the most and the least that the first word can be
	taken            []ackedSnapshot
	diskLosses       []time.Time // when the files of a node went
	result           Snapshots
	counterFindings  []history.Finding // of the goroutine that counts
	found            []history.Finding // of all else
}

// taken is a snapshot that was acknowledged, and what its first word can be.
type ackedSnapshot struct {
	id        string
	low, high uint64
}

// newSnapper makes the words. Nothing else is under way.
func (r *run) newSnapshotWorkload(ctx context.Context) error {
	heap, done, err := r.cluster.Dial(ctx, message.NoNode)
	if err != nil {
		return err
	}
	r.closers = append(r.closers, done)
	s := &snapshotWorkload{store: r.cluster.Album, heap: heap, cfg: r.cfg, note: fmt.Sprintf("drill %d of %s", r.cfg.Seed, time.Now().UTC().Format("2006-01-02 15:04:05.000"))}
	r.snaps = s
	s.words, err = allocateSpread(ctx, heap, min(maxSpreadCompanies, r.cfg.Companies))
	return err
}

// apart allocates words in so many companies, or in as many as have room.
func allocateSpread(ctx context.Context, heap Heap, companies int) (words []message.Addr, err error) {
	seen := map[message.CompanyID]bool{}
	var others []message.Addr
	for range 4 * maxSpreadCompanies {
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
	_, err = freeAll(ctx, heap, others)
	return words, err
}

// freeAll frees allocations, and returns those that are left after an error.
func freeAll(ctx context.Context, heap Heap, all []message.Addr) (left []message.Addr, err error) {
	for len(all) > 0 {
		if err := heap.Free(ctx, all[0]); err != nil && message.CodeOf(err) != message.AlreadyFree {
			return all, err
		}
		all = all[1:]
	}
	return nil, nil
}

// free gives the words back.
func (s *snapshotWorkload) free(ctx context.Context) error {
	left, err := freeAll(ctx, s.heap, s.words)
	s.words = left
	return err
}

// abandon frees what there is of a run that cannot begin.
func (s *snapshotWorkload) abandon(ctx context.Context) {
	if s == nil {
		return
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), s.cfg.Timeout)
	defer cancel()
	_ = s.free(ctx) // the error that is told is why the run cannot begin
}

// count counts until stop is closed.
func (s *snapshotWorkload) count(ctx context.Context, stop <-chan struct{}) {
	for n := uint64(0); sleepUnlessStopped(ctx, stop, backgroundSlowdown*time.Second/time.Duration(s.cfg.Rate)); n++ {
		s.requested.Store(n + 1)
		for _, a := range s.words {
			if !s.increment(ctx, stop, a, n) {
				return
			}
		}
		s.acked.Store(n + 1)
	}
}

// raise makes a word one more than n. Nobody else writes there and it only grows, so that it can be asked for until there is an
// answer, and what comes late does nothing.
func (s *snapshotWorkload) increment(ctx context.Context, stop <-chan struct{}, a message.Addr, n uint64) bool {
	for {
		call, cancel := context.WithTimeout(ctx, s.cfg.Timeout)
		now, _, err := s.heap.CompareAndSwap(call, a, n, n+1)
		cancel()
		switch {
		case err == nil && (now == n || now == n+1):
			return true
		case err == nil:
			s.counterFindings = append(s.counterFindings, history.Finding{Check: history.Lost, Text: fmt.Sprintf("the counter at %s is %d, but its only writer had reached %d", a, now, n)})
			return false
		case message.CodeOf(err) == message.NotAllocated:
			s.counterFindings = append(s.counterFindings, history.Finding{Check: history.Lost, Text: fmt.Sprintf("the counter at %s is missing, although no client freed it: %v", a, err)})
			return false
		}
		if !sleepUnlessStopped(ctx, stop, pollInterval) {
			return false
		}
	}
}

// take takes snapshots now and then until stop is closed. If there is none by then, it takes one of the healed cluster.
func (s *snapshotWorkload) take(ctx context.Context, stop <-chan struct{}) {
	rng := rand.New(rand.NewPCG(s.cfg.Seed, 0))
	mean := max(s.cfg.Length/40, min(3*time.Second, s.cfg.Length/3), time.Millisecond)
	for sleepUnlessStopped(ctx, stop, mean/2+time.Duration(rng.Int64N(int64(mean)))) {
		if s.snap(ctx) != nil {
			s.result.Refused++
		}
	}
	if len(s.taken) > 0 || ctx.Err() != nil {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, s.cfg.Stuck)
	defer cancel()
	for {
		err := s.snap(ctx)
		if err == nil {
			return
		}
		if !wait.Sleep(ctx, pollInterval) {
			s.report(history.Stuck, "cannot take a snapshot after healing: %v", err)
			return
		}
	}
}

func (s *snapshotWorkload) snap(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, snapshotTimeout)
	defer cancel()
	x := ackedSnapshot{low: s.acked.Load()}
	is, err := s.store.Snap(ctx, s.note)
	switch message.CodeOf(err) {
	case message.Done:
		x.id, x.high = is.ID, s.requested.Load()
		s.taken = append(s.taken, x)
	case message.Broken:
		s.report(history.Diverged, "%v", err)
	case message.Internal:
		s.report(history.Defect, "%v", err)
	}
	return err
}

func (s *snapshotWorkload) report(check, format string, args ...any) {
	s.found = append(s.found, history.Finding{Check: check, Text: fmt.Sprintf(format, args...)})
}

// wordsOf reads the words, somewhere.
func (s *snapshotWorkload) wordsOf(read func(p []byte, a message.Addr) error) ([]uint64, error) {
	return wordsAt(loader(read), s.words)
}

// loader reads words as read reads bytes.
func loader(read func(p []byte, a message.Addr) error) func(a message.Addr) (uint64, error) {
	return func(a message.Addr) (uint64, error) {
		var b [8]byte
		err := read(b[:], a)
		return binary.LittleEndian.Uint64(b[:]), err
	}
}

func wordsAt(load func(a message.Addr) (uint64, error), at []message.Addr) ([]uint64, error) {
	all := make([]uint64, len(at))
	for i, a := range at {
		n, err := load(a)
		if err != nil {
			return nil, fmt.Errorf("read the word at %s: %w", a, err)
		}
		all[i] = n
	}
	return all, nil
}
