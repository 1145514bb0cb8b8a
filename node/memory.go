package node

import (
	"cmp"

	"dmalloc/internal/core/cluster/ring"
	"dmalloc/internal/core/company/pagestore"
	"dmalloc/internal/server/cluster/resources"
	"dmalloc/internal/server/company/spill"
	"dmalloc/internal/server/observe/metrics"
	"dmalloc/internal/sys/platform"
	"dmalloc/message"
)

// This file accounts for the node's memory, and derives three settings from its use (adjustMemory): the garbage collector's
// memory limit, how much the Go heap may grow between collections, and the size of the cache of leased pages.
//
// "The heap" is the replicated heap, and "pages" are its contents. They are stored in the Go heap, or in a memory-mapped spill
// file.

// openSpill creates the spill file, if one is configured. It holds the pages of this node's companies in place of memory.
func (n *Node) openSpill() (err error) {
	dir := n.cfg.Spill
	if dir == "" {
		return nil
	}

	// The callback must not capture n. The page stores' cleanups keep it reachable, so a closed node could never be collected.
	log := n.cfg.Log
	n.spill, err = spill.Open(spill.Config{
		Dir:     dir,
		MinFree: logReserve, // disk space that stays free for the Raft log
		MaxSize: n.cfg.MaxSpill,
		Full: func(err error) {
			log.Warn("the --spill disk is full; new pages will stay in memory", "dir", dir, "error", err)
		},
	})
	if err != nil {
		return err
	}

	if spill.InMemory(dir) {
		return message.Errorf(message.InvalidArgument, "cannot spill to %s: it is on an in-memory file system; give --spill a directory on a disk", dir)
	}
	if n.spill.CopyOnWrite() {
		n.cfg.Log.Warn("the --spill file system uses copy-on-write, so this node will crash if the disk fills; use ext4 or xfs to avoid that", "dir", dir)
	}
	return nil
}

// arena returns the storage for a company's pages. nil means the Go heap.
func (n *Node) arena() pagestore.Arena {
	if n.spill == nil {
		return nil
	}
	return n.spill.Arena()
}

// Cached is the cache of leased copies, as seen by the node's memory accounting.
type Cached interface {
	CachedBytes() uint64    // the bytes in the cache
	SetBudget(bytes uint64) // sets the size limit; must not block
}

// budgetStep is the smallest change of the cache's budget, or of the collector's limit, that is applied.
const budgetStep = 1 << 20

// memoryTuner holds the limits that were last given to the cache and the garbage collector. Only reconcileLoop changes it.
type memoryTuner struct {
	cached    Cached // nil if there is no cache
	budget    uint64 // the cache's budget
	gcLimit   uint64 // the collector's memory limit
	gcPercent int    // the percentage by which the Go heap may grow between collections
	loading   bool   // the node has just started, and is loading its data
}

// memoryUse returns this node's memory use by purpose.
func (n *Node) memoryUse() message.MemoryUse {
	u := message.MemoryUse{Tables: n.table.Bytes(), Registers: n.registers.Replica().Memory()}
	for _, r := range n.owners.Replicas() {
		m := r.Memory()
		u.Pages += m.Pages
		u.Snapshots += m.Snapshots
		u.Tables += m.Tables
		u.Log += m.Log
	}
	if n.memory.cached != nil {
		u.Cache = n.memory.cached.CachedBytes()
	}

	resident, mapped := platform.Resident() // the process's resident bytes, and how many of them are mapped files
	if n.spill != nil {
		_, u.Spill = n.spill.Use()
		// The spill file's pages do not count as resident, because the kernel evicts them as needed. They are all mapped memory
		// except the executable and its libraries, which take about offHeap bytes.
		resident -= mapped - min(mapped, offHeap)
	}
	return u.WithLimits(n.memoryLimits()).WithResident(resident)
}

// memoryLimits returns this node's memory limits for the replicated heap (not the Go heap) and for the cache.
func (n *Node) memoryLimits() (heap, cache uint64) {
	heap = cmp.Or(n.cfg.Memory, n.directory.Load().Memory(n.cfg.ID))
	if a := n.allowance(); a.Shortage != nil {
		heap = a.Bytes
	}
	cache = cmp.Or(n.cfg.Settings.Cache, message.DefaultCache)
	return heap, cache
}

// allowance returns how much of its --memory this node's machine can hold. It is zero until the directory lists the node.
func (n *Node) allowance() ring.Allowance {
	d := n.directory.Load()
	if d.Node(n.cfg.ID) == nil {
		return ring.Allowance{}
	}
	return ring.Allowances(d)[n.cfg.ID]
}

// offHeap estimates the memory that the collector does not manage: the executable and its libraries.
const offHeap = 24 << 20

// adjustMemory sets the limits of the collector and the cache from the node's current use of memory.
func (n *Node) adjustMemory() {
	_, busy := n.owners.Progress() // some replica is doing long work, such as loading a snapshot
	n.memory.loading = busy && !n.loaded.Load()
	outsideGoHeap := offHeap + n.table.Bytes() // SQLite allocates the page table's memory itself
	n.memory.adjust(withinAllowance(n.memoryUse(), n.allowance()), outsideGoHeap, n.cfg.SetGCLimits)
}

// withinAllowance lowers the limit of a node that shares a small machine with many others, and must do with less garbage and cache
// than usual. The limit that the node reports stays: it is compared with the resident size, which includes the shared executable.
func withinAllowance(u message.MemoryUse, a ring.Allowance) message.MemoryUse {
	usual := message.Overhead + u.CacheLimit // the part of the limit that is not for pages
	allowed := a.Process + resources.Ballast
	if a.Crowded() && allowed < usual {
		u.Limit -= usual - allowed
	}
	return u
}

// adjust passes new limits to the collector and the cache, if they have changed enough. Near its limit, the collector runs more
// often instead of letting the process grow. It does not count the bytes outside the Go heap (outside), so they are subtracted
// from its limit. setGCLimits may be nil.
func (m *memoryTuner) adjust(u message.MemoryUse, outside uint64, setGCLimits func(limit uint64, growth int)) {
	limit := u.Limit - min(u.Limit, outside)
	growth := gcPercentFor(u)
	if m.loading {
		growth = min(growth, loadingGCPercent)
	}
	if setGCLimits != nil && (differsByStep(limit, m.gcLimit) || growth != m.gcPercent) {
		m.gcLimit = limit
		m.gcPercent = growth
		setGCLimits(limit, growth)
	}

	if budget := u.CacheBudget(); m.cached != nil && differsByStep(budget, m.budget) {
		m.budget = budget
		m.cached.SetBudget(budget)
	}
}

const (
	garbageAllowance = 64 << 20 // bytes of garbage allowed regardless of the pages; about the Go heap of a node without pages
	gcPercentStep    = 5        // the percentage is rounded down to a multiple of this
	// minGCPercent bounds the cost of collecting, per byte of garbage: each collection marks and sweeps every page.
	minGCPercent = 10
	// loadingGCPercent applies while a node loads its data, which creates garbage much faster than serving it. A node that has run
	// within its memory must be able to restart within it.
	loadingGCPercent = 15
)

// gcPercentFor returns the percentage by which the Go heap may grow between collections (GOGC).
//
// Go's default lets the garbage grow as large as the live heap, on the assumption that a collection costs in proportion to that.
// But pages and cached copies contain no pointers, so collecting them costs almost nothing. More garbage is not free either,
// because the kernel has to allocate and zero its memory. So the garbage should grow only with the memory that the collector has
// to scan.
func gcPercentFor(u message.MemoryUse) int {
	pointerFree := u.InMemory() + u.Cache
	scanned := u.Tables + garbageAllowance // the allowance also estimates the rest of the Go heap
	// Allow as much garbage as there is memory to scan, plus the allowance, and express that as a share of the whole live heap.
	percent := int(100 * (scanned + garbageAllowance) / (scanned + pointerFree))
	return max(minGCPercent, min(100, percent/gcPercentStep*gcPercentStep))
}

func differsByStep(a, b uint64) bool { return max(a, b)-min(a, b) >= budgetStep }

// addMemoryMetrics adds u.
func addMemoryMetrics(out *metrics.Samples, u message.MemoryUse) {
	for _, p := range u.Parts() {
		out.Add("dmalloc_memory_bytes", p.Bytes, "part", p.Name)
	}
	out.Add("dmalloc_spill_bytes", u.Spill)
	out.Add("dmalloc_memory_resident_bytes", u.Resident)
	out.Add("dmalloc_memory_limit_bytes", u.Limit)
	out.Add("dmalloc_memory_heap_limit_bytes", u.HeapLimit)
	out.Add("dmalloc_memory_cache_limit_bytes", u.CacheLimit)
}
