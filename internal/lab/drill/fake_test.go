package drill

import (
	"context"
	"encoding/binary"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"time"

	"dmalloc/client"
	"dmalloc/internal/lab/history"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

// The real client implements the drill's interfaces.
var (
	_ Heap = (*client.Heap)(nil)
	_ View = (*client.Heap)(nil)
)

// fakeCluster is an in-process heap that simulates the faults of a cluster. It runs on synctest's fake clock.
type fakeCluster struct {
	mu              sync.Mutex
	rng             *rand.Rand
	nodes           int
	dead            map[message.NodeID]bool
	paused          map[message.NodeID]bool
	blocks          map[message.Addr][]byte
	regs            map[uint64][]byte
	old             map[message.Addr][]byte // the contents before the last fault, for staleRead
	lines           []string
	bug             bug
	ops             int
	refuse          map[string]error
	commandDelay    time.Duration // how long each command takes
	tags            bool          // registers have tags
	tagged          map[uint64]message.Tag
	token           uint64
	dialed          []message.NodeID
	membershipDelay time.Duration  // additional time for adding or removing a node
	missingOwner    bool           // a company lacks an owner from the first call until the heal
	modes           map[string]int // granted leases by mode
	writeBack       bool           // a client's home node may cache its writes until another node accesses them
	dirty           map[message.Addr]absorbedBytes
	lost            map[message.NodeID]*LossReport
}

// absorbedBytes is a write that a node has cached.
type absorbedBytes struct {
	node  message.NodeID
	bytes []byte
}

// flush writes back the cached write at an address, unless the node but holds it.
func (w *fakeCluster) flush(a message.Addr, but message.NodeID) {
	if d, some := w.dirty[a]; some && d.node != but {
		delete(w.dirty, a)
		if b, err := w.find(a, len(d.bytes)); err == nil && !(w.bug == dropsAbsorbed && w.hit(10)) {
			copy(b, d.bytes)
		}
	}
}

// crash drops a node's cached writes and starts a new session.
func (w *fakeCluster) crash(n message.NodeID) {
	for a, d := range w.dirty {
		if d.node == n {
			delete(w.dirty, a)
		}
	}
	w.holding(n).Session++
}

func (w *fakeCluster) holding(n message.NodeID) *LossReport {
	if w.lost[n] == nil {
		w.lost[n] = &LossReport{Session: 1}
	}
	return w.lost[n]
}

// bug is a defect injected into a fakeCluster.
type bug string

const (
	correct      bug = ""
	losesWrite   bug = "acknowledges a write that it drops"
	staleRead    bug = "reads data from before the last fault"
	appliesTwice bug = "adds twice"
	noWriteBack  bug = "shows a register's write, then does not"
	overlapping  bug = "allocates overlapping blocks"
	keepsBytes   bug = "allocates without zeroing"
	freedIsRead  bug = "reads freed bytes"
	leaks        bug = "leaks freed blocks"
	tears        bug = "writes half"
	losesBlock   bug = "forgets an allocation"
	mallocsTwice bug = "allocates twice"
	silentMalloc bug = "does not always answer a malloc" // allowed behavior
	oldTokens    bug = "grants leases with tokens of older ones"
	neverHeals   bug = "stays without a leader"

	dropsAbsorbed bug = "drops cached writes on revocation"
)

func newFakeCluster(nodes int, b bug) *fakeCluster {
	return &fakeCluster{rng: rand.New(rand.NewPCG(1, 2)), nodes: nodes, dead: map[message.NodeID]bool{}, paused: map[message.NodeID]bool{},
		blocks: map[message.Addr][]byte{}, regs: map[uint64][]byte{}, bug: b, refuse: map[string]error{}, tagged: map[uint64]message.Tag{}, token: 10, modes: map[string]int{}, dirty: map[message.Addr]absorbedBytes{}, lost: map[message.NodeID]*LossReport{}}
}

func (w *fakeCluster) cluster() Cluster {
	return Cluster{Faults: w, View: w, Losses: w.ask, Dial: func(_ context.Context, n message.NodeID) (Heap, func(), error) {
		w.mu.Lock()
		defer w.mu.Unlock()
		w.dialed = append(w.dialed, n)
		return &fakeHeap{w: w, home: n}, func() {}, nil
	}}
}

func (w *fakeCluster) ask(_ context.Context, n message.NodeID) (LossReport, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.dead[n] || w.paused[n] {
		return LossReport{}, message.Errorf(message.Unavailable, "no answer")
	}
	return *w.holding(n), nil
}

// Do implements Faults. Kills and pauses make some calls fail; other faults are only recorded.
func (w *fakeCluster) Do(ctx context.Context, line string) error {
	wait.Sleep(ctx, w.commandDelay)
	if strings.HasPrefix(line, "node ") {
		wait.Sleep(ctx, w.membershipDelay)
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.lines = append(w.lines, line)
	if err := w.refuse[line]; err != nil {
		return err
	}
	c, err := ParseCommand(line)
	if err != nil {
		return err
	}
	w.old = map[message.Addr][]byte{}
	for a, b := range w.blocks {
		w.old[a] = slices.Clone(b)
	}
	switch c.Verb {
	case "kill":
		if w.dead[c.Nodes[0].Node] {
			return message.Errorf(message.AlreadyDead, "dead")
		}
		w.dead[c.Nodes[0].Node] = true
		w.crash(c.Nodes[0].Node)
	case "kill all":
		for n := range message.NodeID(w.nodes) {
			w.crash(n)
		}
	case "revive":
		if !w.dead[c.Nodes[0].Node] {
			return message.Errorf(message.AlreadyAlive, "alive")
		}
		delete(w.dead, c.Nodes[0].Node)
	case "pause":
		w.paused[c.Nodes[0].Node] = true
	case "resume":
		delete(w.paused, c.Nodes[0].Node)
	}
	return nil
}

func (w *fakeCluster) Companies(context.Context) ([]client.Company, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	var used uint64
	for _, b := range w.blocks {
		used += uint64(len(b))
	}
	c := client.Company{ID: 1, Used: used}
	if w.missingOwner && w.ops > 0 && !slices.Contains(w.lines, "heal") {
		c.Missing = 1
	}
	for n := range message.NodeID(w.nodes) {
		c.Owners = append(c.Owners, n)
		if !w.dead[n] {
			c.Alive++
			if c.Leader == nil && !w.paused[n] && !(w.bug == neverHeals && len(w.lines) > 0) {
				c.Leader = &n
			}
		}
	}
	return []client.Company{{ID: 0, Leader: c.Leader, Alive: c.Alive, Owners: c.Owners}, c}, nil
}

// fakeHeap is one client of a fakeCluster.
type fakeHeap struct {
	w    *fakeCluster
	home message.NodeID
}

// act calls do under the mutex, with random delays before and after. While nodes are down, some calls get no reply, and chance
// decides whether they took effect.
func (h *fakeHeap) act(ctx context.Context, do func() error) error {
	w := h.w
	w.mu.Lock()
	before, after := time.Duration(w.rng.IntN(3000))*time.Microsecond, time.Duration(w.rng.IntN(3000))*time.Microsecond
	gone := (len(w.dead) > 0 || len(w.paused) > 0) && w.rng.IntN(100) == 0
	happens := w.rng.IntN(2) == 0
	w.ops++
	w.mu.Unlock()
	if !wait.Sleep(ctx, before) {
		return ctx.Err()
	}
	if gone && !happens {
		<-ctx.Done()
		return message.Errorf(message.Timeout, "nobody answers")
	}
	w.mu.Lock()
	err := do()
	w.mu.Unlock()
	if gone {
		<-ctx.Done()
		return message.Errorf(message.Unavailable, "nobody answers")
	}
	wait.Sleep(ctx, after)
	return err
}

func (w *fakeCluster) hit(one int) bool { return w.ops > 200 && w.rng.IntN(one) == 0 }

// find returns the n bytes at an address. w.mu is held.
func (w *fakeCluster) find(a message.Addr, n int) ([]byte, error) {
	for base, b := range w.blocks {
		if a >= base && a < base+message.Addr(len(b)) {
			if int(a-base)+n > len(b) {
				return nil, message.Errorf(message.OutOfBounds, "past the end")
			}
			return b[a-base:][:n], nil
		}
	}
	return nil, message.Errorf(message.NotAllocated, "%s is not allocated", a)
}

func (h *fakeHeap) Malloc(ctx context.Context, size uint64) (out message.Allocation, err error) {
	err = h.act(ctx, func() error {
		times := 1
		if h.w.bug == mallocsTwice && h.w.hit(20) {
			times = 2
		}
		for range times {
			at := h.w.firstFit(size)
			if h.w.bug == overlapping && h.w.hit(20) && len(h.w.blocks) > 8 {
				for a := range h.w.blocks {
					at = a + 16
				}
			}
			bytes := make([]byte, size)
			if h.w.bug == keepsBytes && h.w.hit(5) {
				fill(bytes, history.MakeValue(0, 3))
			}
			h.w.blocks[at] = bytes
			out = message.Allocation{Address: at, Size: size, State: message.Allocated}
		}
		if h.w.bug == silentMalloc && h.w.hit(5) {
			return message.Errorf(message.Unavailable, "whether it happened cannot be known yet")
		}
		return nil
	})
	return out, err
}

// firstFit returns the lowest address with size free bytes. w.mu is held.
func (w *fakeCluster) firstFit(size uint64) message.Addr {
	var bases []message.Addr
	for a := range w.blocks {
		bases = append(bases, a)
	}
	slices.Sort(bases)
	at := message.Addr(message.HeapBase + message.PageSize)
	for _, a := range bases {
		if at+message.Addr(size) <= a {
			return at
		}
		at = max(at, (a+message.Addr(len(w.blocks[a]))+15)&^15)
	}
	return at
}

func (h *fakeHeap) Free(ctx context.Context, a message.Addr) error {
	return h.act(ctx, func() error {
		if h.w.blocks[a] == nil {
			return message.Errorf(message.AlreadyFree, "%s is already free", a)
		}
		if h.w.bug == leaks && h.w.hit(20) || h.w.bug == freedIsRead && h.w.hit(5) {
			return nil
		}
		for at := range h.w.dirty {
			if at >= a && at < a+message.Addr(len(h.w.blocks[a])) {
				delete(h.w.dirty, at)
			}
		}
		delete(h.w.blocks, a)
		return nil
	})
}

func (h *fakeHeap) ReadAt(ctx context.Context, p []byte, a message.Addr) error {
	return h.act(ctx, func() error {
		b, err := h.w.find(a, len(p))
		if err != nil {
			return err
		}
		h.w.flush(a, h.home)
		copy(p, b)
		copy(p, h.w.dirty[a].bytes)
		if h.w.bug == staleRead && h.w.hit(30) {
			for base, old := range h.w.old {
				if a >= base && int(a-base)+len(p) <= len(old) {
					copy(p, old[a-base:])
				}
			}
		}
		return nil
	})
}

func (h *fakeHeap) Write(ctx context.Context, p []byte, a message.Addr) (out client.Written, err error) {
	out = client.Written{Index: 1}
	err = h.act(ctx, func() error {
		b, err := h.w.find(a, len(p))
		if err != nil {
			return err
		}
		h.w.flush(a, h.home)
		if h.w.writeBack && !h.w.dead[h.home] && h.w.rng.IntN(2) == 0 {
			h.w.dirty[a] = absorbedBytes{h.home, slices.Clone(p)}
			out = client.Written{WriteBack: true}
			return nil
		}
		delete(h.w.dirty, a)
		switch {
		case h.w.bug == losesWrite && h.w.hit(30):
		case h.w.bug == tears && h.w.hit(20):
			copy(b, p[:len(p)/2])
		case h.w.bug == losesBlock && h.w.hit(10):
			for base := range h.w.blocks {
				if a >= base && a < base+message.Addr(len(h.w.blocks[base])) {
					delete(h.w.blocks, base)
				}
			}
		default:
			copy(b, p)
		}
		return nil
	})
	return out, err
}

func (h *fakeHeap) CompareAndSwap(ctx context.Context, a message.Addr, old, new uint64) (cur uint64, ok bool, err error) {
	err = h.act(ctx, func() error {
		b, err := h.w.find(a, 8)
		if err != nil {
			return err
		}
		h.w.flush(a, message.NoNode)
		if cur = binary.LittleEndian.Uint64(b); cur == old {
			binary.LittleEndian.PutUint64(b, new)
			ok = true
		}
		return nil
	})
	return cur, ok, err
}

func (h *fakeHeap) FetchAdd(ctx context.Context, a message.Addr, delta uint64) (old uint64, err error) {
	err = h.act(ctx, func() error {
		b, err := h.w.find(a, 8)
		if err != nil {
			return err
		}
		h.w.flush(a, message.NoNode)
		old = binary.LittleEndian.Uint64(b)
		if h.w.bug == appliesTwice && h.w.hit(30) {
			delta *= 2
		}
		binary.LittleEndian.PutUint64(b, old+delta)
		return nil
	})
	return old, err
}

func (h *fakeHeap) Table(_ context.Context, from message.Addr, limit int) ([]message.Allocation, error) {
	h.w.mu.Lock()
	defer h.w.mu.Unlock()
	var all []message.Allocation
	for a, b := range h.w.blocks {
		if a >= from {
			all = append(all, message.Allocation{Address: a, Size: uint64(len(b)), State: message.Allocated})
		}
	}
	slices.SortFunc(all, func(a, b message.Allocation) int { return int(int64(a.Address) - int64(b.Address)) })
	return all[:min(limit, len(all))], nil
}

func (h *fakeHeap) ReadRegister(ctx context.Context, address uint64) (r client.Register, err error) {
	err = h.act(ctx, func() error {
		v, ok := h.w.regs[address]
		if !ok {
			return message.Errorf(message.NotWritten, "never written")
		}
		r.Value, r.Tag = slices.Clone(v), h.w.tagged[address]
		return nil
	})
	return r, err
}

// Lease grants every request. The fake caches no reads, so conflicting leases have no visible effect.
func (h *fakeHeap) Lease(ctx context.Context, a message.Addr, mode string, length time.Duration) (l message.Lease, err error) {
	err = h.act(ctx, func() error {
		if _, err := h.w.find(a, 1); err != nil {
			return err
		}
		h.w.token++
		if h.w.bug == oldTokens && h.w.hit(3) {
			h.w.token -= 2
		}
		h.w.flush(a, message.NoNode)
		l = message.Lease{Company: 1, Holder: h.home, Address: a, Size: message.PageSize, Mode: mode, Token: h.w.token, LengthMS: uint64(length.Milliseconds())}
		h.w.modes[mode]++
		return nil
	})
	return l, err
}

func (h *fakeHeap) Release(ctx context.Context, a message.Addr) (message.Lease, error) {
	return message.Lease{}, h.act(ctx, func() error { h.w.flush(a, message.NoNode); return nil })
}

// WriteRegister with the bug noWriteBack stores the value and then briefly reverts it, so one reader sees it and the next does not.
func (h *fakeHeap) WriteRegister(ctx context.Context, address uint64, value []byte) (message.Tag, error) {
	w := h.w
	if w.bug != noWriteBack {
		var tag message.Tag
		err := h.act(ctx, func() error {
			w.regs[address] = slices.Clone(value)
			if w.tags {
				tag = message.Tag{TS: w.tagged[address].TS + 1, Writer: message.ClientID{1}}
				w.tagged[address] = tag
			}
			return nil
		})
		return tag, err
	}
	w.mu.Lock()
	old, had := w.regs[address]
	w.regs[address] = slices.Clone(value)
	w.mu.Unlock()
	wait.Sleep(ctx, 30*time.Millisecond)
	w.mu.Lock()
	if had {
		w.regs[address] = old
	}
	w.mu.Unlock()
	wait.Sleep(ctx, 30*time.Millisecond)
	return message.Tag{}, h.act(ctx, func() error { w.regs[address] = slices.Clone(value); return nil })
}

// Sync, like Release, flushes only the cached write at exactly this address.
func (h *fakeHeap) Sync(ctx context.Context, a message.Addr) (n uint64, err error) {
	return n, h.act(ctx, func() error {
		h.w.flush(a, message.NoNode)
		return nil
	})
}
