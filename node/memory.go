package node

import (
	"cmp"
	"fmt"
	"io"

	"dmalloc/internal/core/page"
	"dmalloc/internal/server/spill"
	"dmalloc/internal/sys/platform"
	"dmalloc/message"
)

// openSpill makes the file for the pages of this node's companies, where they are not to be in memory.
func (n *Node) openSpill() (err error) {
	dir := n.cfg.Spill
	if dir == "" {
		return nil
	}
	n.spill, err = spill.Open(spill.Config{Dir: dir, Least: logReserve, Full: func(err error) {
		n.cfg.Log.Warn("the --spill disk is full; new pages will stay in memory", "dir", dir, "error", err)
	}})
	if err == nil && spill.InMemory(dir) {
		err = message.Errorf(message.InvalidArgument, "cannot spill to %s: it is on an in-memory file system; give --spill a directory on a disk", dir)
	}
	if err == nil && n.spill.CopyOnWrite() {
		n.cfg.Log.Warn("the --spill file system uses copy-on-write, so this node will crash if the disk fills; use ext4 or xfs to avoid that", "dir", dir)
	}
	return err
}

// arena is where a company of this node has its pages; nil: in Go's memory.
func (n *Node) arena() page.Arena {
	if n.spill == nil {
		return nil
	}
	return n.spill.Arena()
}

// Cached is the cache of copies under leases as the accounts see it.
type Cached interface {
	Held() uint64           // bytes that it keeps
	SetBudget(bytes uint64) // that it may keep from now on; must not wait
}

// budgetStep is by how much the cache's budget must change to be set anew.
const budgetStep = 1 << 20

// memoryTuner is what a node compares its use of memory with. Only watch changes it.
type memoryTuner struct {
	cached    Cached // nil: there is none
	budget    uint64 // of the cache, as it was set last
	gcLimit   uint64 // the collector's limit, as it was told last
	gcPercent int    // and by how many percent the heap may grow
}

// memoryUse counts what this node holds.
func (n *Node) memoryUse() message.MemoryUse {
	u := message.MemoryUse{Tables: n.table.Bytes(), Registers: n.keeper.Memory()}
	for _, r := range n.owners.Replicas() {
		m := r.Memory()
		u.Pages, u.Snapshots, u.Tables, u.Log = u.Pages+m.Pages, u.Snapshots+m.Snapshots, u.Tables+m.Tables, u.Log+m.Log
	}
	if n.memory.cached != nil {
		u.Cache = n.memory.cached.Held()
	}
	resident, mapped := platform.Resident()
	if n.spill != nil { // the system takes its pages away as it needs to
		_, u.Spill = n.spill.Use()
		resident -= mapped - min(mapped, offHeap)
	}
	return u.WithLimits(n.memoryLimits()).WithResident(resident)
}

// memoryLimits are what this node gives to the heap and to the cache.
func (n *Node) memoryLimits() (heap, cache uint64) {
	return n.directory.Load().Memory(n.cfg.ID), cmp.Or(n.cfg.Settings.Cache, message.DefaultCache)
}

// offHeap is what the collector does not see: the program and the libraries.
const offHeap = 24 << 20

func (n *Node) adjustMemory() { n.memory.adjust(n.memoryUse(), offHeap+n.table.Bytes(), n.cfg.Collect) }

// adjust tells the collector and the cache how much they may take, where that has changed. The collector works harder
// near its limit rather than the process growing; what is outside of its heap is not its, so its limit is that much
// lower.
func (m *memoryTuner) adjust(u message.MemoryUse, outside uint64, collect func(limit uint64, growth int)) {
	limit, growth := u.Limit-min(u.Limit, outside), gcPercentFor(u)
	if collect != nil && (differsByStep(limit, m.gcLimit) || growth != m.gcPercent) {
		m.gcLimit, m.gcPercent = limit, growth
		collect(limit, growth)
	}
	if budget := u.CacheBudget(); m.cached != nil && differsByStep(budget, m.budget) {
		m.budget = budget
		m.cached.SetBudget(budget)
	}
}

const (
	garbageAllowance = 64 << 20 // bytes of garbage beside the pages; about as much heap has a node that holds none
	gcPercentStep    = 5        // percent
)

// gcPercentFor is by how many percent the heap may grow before it is collected. A collector that goes by percent takes the
// work for proportional to what is kept; but pages and copies have no pointers, and are hardly any. What garbage may
// grow to should not grow with them: it is memory that the system has to find, and to clear, page by page.
func gcPercentFor(u message.MemoryUse) int {
	pointerFree := u.InMemory() + u.Cache
	scanned := u.Tables + garbageAllowance
	percent := int(100 * (scanned + garbageAllowance) / (scanned + pointerFree))
	return max(gcPercentStep, min(100, percent/gcPercentStep*gcPercentStep))
}

func differsByStep(a, b uint64) bool { return max(a, b)-min(a, b) >= budgetStep }

// writeMemoryMetrics puts the same out in the Prometheus text format.
func writeMemoryMetrics(w io.Writer, u message.MemoryUse) {
	for _, p := range u.Parts() {
		fmt.Fprintf(w, "dmalloc_memory_bytes{part=%q} %d\n", p.Name, p.Bytes)
	}
	fmt.Fprintf(w, "dmalloc_spill_bytes %d\n", u.Spill)
	fmt.Fprintf(w, "dmalloc_memory_resident_bytes %d\ndmalloc_memory_limit_bytes %d\ndmalloc_memory_heap_limit_bytes %d\ndmalloc_memory_cache_limit_bytes %d\n",
		u.Resident, u.Limit, u.HeapLimit, u.CacheLimit)
}
