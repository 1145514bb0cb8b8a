package owner

import (
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/lni/dragonboat/v4"

	"dmalloc/internal/server/company/owner/tanlog"
	"dmalloc/internal/testing/memdir"
	"dmalloc/internal/testing/slow"
	"dmalloc/message"
)

const (
	powerLosses  = 200
	powerNodes   = 4  // they lose power independently
	powerLives   = 12 // runs after which a node's disk is replaced by an empty one
	powerClients = 16 // per node
)

// After a power failure, a node has every acknowledged write (OWNER1), and none that was never sent. Some runs end with a kill
// instead, after which the node reads unsynced data from the page cache as if it were durable.
func TestPowerLoss(t *testing.T) {
	slow.Thorough(t)
	t.Parallel()
	begin := time.Now()
	var acked, unknown, kills atomic.Int64
	var nodes sync.WaitGroup
	each := slow.Rounds(powerLosses / powerNodes)
	for node := range powerNodes {
		nodes.Go(func() {
			rnd := rand.New(rand.NewPCG(uint64(node), 1))
			var w *crashNode
			for losses := 0; losses < each && !t.Failed(); {
				if w == nil || w.lives > powerLives {
					w = &crashNode{t: t, rnd: rnd, fs: newCrashFS(), dir: filepath.Join(memdir.New(t), fmt.Sprint(node)), acked: map[uint64]bool{}}
				}
				if rnd.IntN(4) == 0 {
					w.run(false)
					kills.Add(1)
				} else {
					w.run(true)
					losses++
				}
				if losses == each || w.lives > powerLives {
					acked.Add(int64(len(w.acked)))
					unknown.Add(int64(w.next) - int64(len(w.acked)))
				}
			}
		})
	}
	nodes.Wait()
	t.Logf("%d power losses and %d kills in %s: %d writes acknowledged, %d of unknown outcome", each*powerNodes, kills.Load(), time.Since(begin).Round(time.Millisecond), acked.Load(), unknown.Load())
}

// crashNode is a node that crashes repeatedly, and the test's record of what it must hold.
type crashNode struct {
	t     *testing.T
	rnd   *rand.Rand
	fs    *crashFS
	dir   string // where the files are copied after a crash, for tanlog.Check
	lives int
	next  uint64 // the next sequence number to write
	mu    sync.Mutex
	acked map[uint64]bool
	known []uint64 // the writes present at the last start, which must never change
}

// run starts the node, writes to it, and crashes it with a power failure or a kill.
func (w *crashNode) run(power bool) {
	w.lives++
	cfg := singleNodeConfig("/node")
	cfg.Files = w.fs
	h, r, state, err := openSingleNode(cfg)
	if err != nil {
		w.t.Error(err)
		return
	}
	awaitCaughtUp(w.t, r)
	var seqs []uint64
	r.View(func(Machine) { seqs = append(seqs, state.seqs...) })
	w.check(seqs)

	var stop atomic.Bool
	var clients sync.WaitGroup
	enough := make(chan struct{})
	var done atomic.Int64
	target := int64(w.rnd.IntN(80))
	if target == 0 {
		close(enough)
	}
	size := w.rnd.IntN(3000)
	for range powerClients {
		clients.Go(func() {
			for !stop.Load() {
				w.mu.Lock()
				seq := w.next
				w.next++
				w.mu.Unlock()
				if propose(r, seq, size) != message.Done {
					continue
				}
				if !stop.Load() { // an acknowledgment after the crash does not count
					w.mu.Lock()
					w.acked[seq] = !stop.Load()
					w.mu.Unlock()
				}
				if done.Add(1) == target {
					close(enough)
				}
			}
		})
	}
	if w.rnd.IntN(3) == 0 { // crash during or after a snapshot
		s, err := h.nh.RequestSnapshot(1, dragonboat.SnapshotOption{OverrideCompactionOverhead: true, CompactionOverhead: 10}, h.scheduler.timeout(time.Second))
		if err == nil && w.rnd.IntN(2) == 0 {
			<-s.ResultC()
		}
	}
	<-enough
	w.mu.Lock()
	stop.Store(true)
	w.mu.Unlock()
	written, synced := w.fs.crash(h.Close)
	clients.Wait()
	if power {
		w.fs = afterPowerLoss(w.t, w.rnd, written, synced)
	} else {
		w.fs = afterKill(w.t, written, synced)
	}
	if err := w.fs.tree().save(w.dir); err != nil {
		w.t.Error(err)
	}
	if _, err := tanlog.Check(filepath.Join(w.dir, "node", "raft")); err != nil {
		w.t.Errorf("what the end left is refused: %v", err)
	}
	_ = os.RemoveAll(w.dir)
}

// check compares the writes that a restarted node has with those that were sent and acknowledged.
func (w *crashNode) check(seqs []uint64) {
	seen := map[uint64]bool{}
	for i, seq := range seqs {
		if seen[seq] || seq >= w.next {
			w.t.Errorf("number %d is there twice or was never written", seq)
		}
		if i < len(w.known) && w.known[i] != seq {
			w.t.Errorf("place %d had %d at the last start, and now %d", i, w.known[i], seq)
		}
		seen[seq] = true
	}
	if len(seqs) < len(w.known) {
		w.t.Errorf("%d numbers were there at the last start, and now %d", len(w.known), len(seqs))
	}
	lost := 0
	for seq, ok := range w.acked {
		if ok && !seen[seq] {
			lost++
		}
	}
	if lost > 0 {
		w.t.Errorf("%d of %d acknowledged writes are lost", lost, len(w.acked))
	}
	w.known = seqs
}
