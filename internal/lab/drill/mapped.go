package drill

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"time"

	"dmalloc/client"
	"dmalloc/internal/lab/history"
	"dmalloc/internal/lab/lockdrill"
	"dmalloc/internal/lab/probe"
	"dmalloc/message"
)

// Program is a process that has mapped a shared memory. probe.Probe implements it.
type Program interface {
	Do(ctx context.Context, o probe.Command) (probe.Result, error)
	Close()
}

// Programs is what a drill needs for shared memory.
type Programs struct {
	// Start starts a Program. NoSuchNode means that the node runs on another machine.
	Start func(ctx context.Context, node message.NodeID, memory message.Addr) (Program, error)
	// Unmap has the pages of a shared memory saved in the log, after its programs have ended.
	Unmap func(ctx context.Context, memory message.Addr) error
	// Locks is the client for the workload in which programs compete for POSIX locks.
	Locks lockdrill.Heap
}

// MappedResult counts the answered calls to a drill's shared memory.
type MappedResult struct {
	Programs int `json:"by_programs"`
	Clients  int `json:"by_clients"`

	Locks *lockdrill.Figures `json:"locks,omitempty"` // nil until the programs that use locks have ended
}

func (t *MappedResult) String() string {
	text := fmt.Sprintf("shared memory: %d calls by programs and %d by clients on the same words", t.Programs, t.Clients)
	switch {
	case t.Locks == nil:
		return text
	case t.Programs+t.Clients == 0:
		return t.Locks.String()
	}
	return text + "\n  " + t.Locks.String()
}

const (
	// MaxPrograms is the maximum number of programs in a drill.
	MaxPrograms = 64
	// sharedPages is the size of the shared memory, in pages.
	sharedPages = 128
	// Clients call less often than programs, because each of their calls takes a page away from the programs.
	programCallsPerClientCall = 8
)

// mappedWorkload has programs and clients operate on the same words of one shared memory (DRILL71).
type mappedWorkload struct {
	r        *run
	block    message.Allocation
	keys     *keyPool      // the words that are in use now; a word is replaced after a number of calls
	words    atomic.Uint64 // number of words handed out
	programs []Program
	users    []*worker           // for programs[i], users[2*i] is a client of the same node, and users[2*i+1] calls the program
	locks    *lockdrill.Workload // nil if it could not start
	result   MappedResult
}

// newMappedWorkload allocates the shared memory, starts the programs, and stores the workload in r.mapped.
func (r *run) newMappedWorkload(ctx context.Context, steps []Step) (err error) {
	if r.cluster.Programs == nil {
		return message.Errorf(message.Unsupported, "cannot start programs that share memory on this cluster; omit --mapped")
	}

	// Three words are in use at a time: two for all kinds of calls, and a counter that is only read and incremented.
	c := &mappedWorkload{r: r, keys: &keyPool{slots: []slot{{shape: word}, {shape: word}, {shape: counter}}}}
	c.block, err = r.workers[0].heap.Malloc(ctx, sharedPages*message.PageSize)
	if err != nil {
		return err
	}
	r.mapped = c

	// Mapped+1 programs compete for each lock.
	c.locks, err = lockdrill.Start(ctx, r.cluster.Programs.Locks, r.cfg.IDs, r.cfg.Mapped+1, r.cfg.Seed)
	if err != nil {
		return err
	}
	r.player.locks = c.locks

	// A killed machine may lose stores, so a script that kills one runs only the locks (DRILL71).
	killsMachine := func(s Step) bool { return s.Command.Machine && s.Command.Verb == "kill" }
	if slices.ContainsFunc(steps, killsMachine) {
		return nil
	}
	return c.startPrograms(ctx)
}

// startPrograms starts Config.Mapped programs on the nodes in turn, and pairs each with a client of the same node.
func (c *mappedWorkload) startPrograms(ctx context.Context) error {
	r := c.r
	for i := 0; len(c.programs) < r.cfg.Mapped; i++ {
		node := r.cfg.IDs[i%len(r.cfg.IDs)]
		p, err := r.cluster.Programs.Start(ctx, node, c.block.Address)
		attemptsLeft := i < len(r.cfg.IDs)*r.cfg.Mapped // enough for all programs, even if only one node runs on this machine
		if message.CodeOf(err) == message.NoSuchNode && attemptsLeft {
			continue // the node runs on another machine
		}
		if err != nil {
			return err
		}
		c.programs = append(c.programs, p)

		heap, err := r.dial(ctx, node)
		if err != nil {
			return err
		}
		// Add a worker for the client, and one whose calls the program executes.
		for _, h := range []Heap{heap, mappedHeap{heap, p}} {
			c.users = append(c.users, &worker{
				caller: caller{heap: h, log: r.rec.Log(), timeout: r.cfg.Timeout},
				rng:    rand.New(rand.NewPCG(^r.cfg.Seed, uint64(len(c.users)))),
			})
		}
	}
	return nil
}

// newTarget returns an unused word, or nil if none is left. Words are handed out in pairs that share a page, and consecutive
// pairs go to consecutive pages.
func (c *mappedWorkload) newTarget(_ context.Context, s shape) *target {
	n := c.words.Add(1) - 1
	if n >= c.block.Size/8 {
		return nil
	}

	pair := n / 2
	page := pair % sharedPages
	wordInPage := pair/sharedPages*2 + n%2
	offset := page*message.PageSize + wordInPage*8
	return &target{
		shape:  s,
		key:    history.Key{Space: history.Cells, ID: c.r.work.numbers.Add(1)},
		addr:   c.block.Address + message.Addr(offset),
		mapped: true,
	}
}

// work makes random calls through one client or program, until stop is closed or the recorder is full.
func (c *mappedWorkload) work(ctx context.Context, stop <-chan struct{}, w *worker) {
	interval := time.Second / time.Duration(c.r.cfg.Rate)
	if _, program := w.heap.(mappedHeap); !program {
		interval *= programCallsPerClientCall
	}
	for !w.full && sleepUnlessStopped(ctx, stop, interval) {
		w.useSlot(ctx, c.keys, w.rng.IntN(len(c.keys.slots)), c.newTarget) // one call to a random word in use
	}
}

// finishLocks ends the programs that use locks, unless that has been done. c may be nil.
func (c *mappedWorkload) finishLocks(ctx context.Context) (found []history.Finding) {
	if c != nil && c.locks != nil && c.result.Locks == nil {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), c.r.cfg.HealTimeout)
		defer cancel()
		c.result.Locks, found = c.locks.Finish(ctx)
	}
	return found
}

// end kills the programs, has their pages saved, and reads each word from the log (DRILL72).
func (c *mappedWorkload) end(ctx context.Context) {
	for i, p := range c.programs {
		p.Close()
		c.result.Clients += c.users[2*i].log.Answered()
		c.result.Programs += c.users[2*i+1].log.Answered()
	}

	err := retry(ctx, func() error {
		err := c.r.cluster.Programs.Unmap(ctx, c.block.Address)
		if err == nil && c.locks != nil {
			err = c.locks.Unmap(ctx)
		}
		return unanswered(err)
	})
	if err == nil {
		reader := &caller{heap: c.r.workers[0].heap, log: c.r.rec.LastLog(), timeout: c.r.cfg.Timeout}
		err = reader.readAll(ctx, c.keys.all())
	}
	if err != nil {
		c.r.report(history.Stuck, "cannot unmap and read the shared memory after healing: %v", err)
	}
}

// close ends all programs that still run, and frees the shared memory. c may be nil.
func (c *mappedWorkload) close(ctx context.Context) {
	if c == nil {
		return
	}
	for _, p := range c.programs {
		p.Close()
	}
	c.finishLocks(ctx) // does nothing unless the drill failed to start

	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), c.r.cfg.HealTimeout)
	defer cancel()
	err := c.r.workers[0].heap.Free(ctx, c.block.Address)
	if c.locks != nil {
		err = errors.Join(err, c.locks.Free(ctx))
	}
	if err != nil {
		c.r.report(history.Leak, "cannot free the shared memory: %v", err)
	}
}

// mappedHeap is a Heap whose word operations are executed by a program on its own mapping.
type mappedHeap struct {
	Heap
	program Program
}

func (t mappedHeap) do(ctx context.Context, o probe.Command) (uint64, error) {
	r, err := t.program.Do(ctx, o)
	// The code Lost means that the instruction raised SIGBUS, and so had no effect. Busy tells the history exactly that.
	if message.CodeOf(err) == message.Lost {
		err = message.Errorf(message.Busy, "%v", err)
	}
	return r.Value, err
}

func (t mappedHeap) ReadAt(ctx context.Context, p []byte, a message.Addr) error {
	v, err := t.do(ctx, probe.Command{Verb: probe.Load, Address: a})
	fill(p, v)
	return err
}

func (t mappedHeap) Write(ctx context.Context, p []byte, a message.Addr) (client.Written, error) {
	_, err := t.do(ctx, probe.Command{Verb: probe.Swap, Address: a, Arg: binary.LittleEndian.Uint64(p)})
	return client.Written{}, err
}

func (t mappedHeap) CompareAndSwap(ctx context.Context, a message.Addr, old, new uint64) (uint64, bool, error) {
	v, err := t.do(ctx, probe.Command{Verb: probe.CompareAndSwap, Address: a, Arg: new, Old: old})
	return v, v == old, err
}

func (t mappedHeap) FetchAdd(ctx context.Context, a message.Addr, delta uint64) (uint64, error) {
	return t.do(ctx, probe.Command{Verb: probe.Add, Address: a, Arg: delta})
}
