package company

import (
	"cmp"

	"dmalloc/block"
	"dmalloc/internal/core/company/keytree"
	"dmalloc/internal/core/company/ordered"
	"dmalloc/internal/core/company/pagestore"
	"dmalloc/internal/core/leases"
	"dmalloc/internal/core/observe/heapmap"
	"dmalloc/message"
)

const (
	retention  = uint64(message.ClientExpiry / 1e6) // how long clients and ended transactions are remembered, in ms of the clock
	maxElapsed = 60_000                             // the most that one entry advances the clock, in ms
)

// Config identifies a company. All of its owners have the same Config, except for Arena.
type Config struct {
	ID       message.CompanyID
	Base     message.Addr    // a multiple of the page size; 0 means the window of ID
	Limit    message.Addr    // 0 means the end of the window of ID
	Capacity uint64          // bytes that may be backed here, until CAPACITY changes it; at most the size of the window
	Arena    pagestore.Arena // where this owner stores the pages; nil means the Go heap
	Cluster  string          // the cluster's ID, which appears in receipts

	// Thresholds overrides internal limits, and nil means the defaults. It is a pointer, because each request copies the Config.
	Thresholds *message.Thresholds
}

// WithDefaults fills in the window, and trims it to whole pages and to the largest size that a company can address.
func (f Config) WithDefaults() Config {
	const mask = message.PageSize - 1

	if f.Base == 0 {
		f.Base = f.ID.Base()
	}
	f.Base &^= mask
	if f.Limit == 0 {
		f.Limit = f.ID.Limit()
	}
	f.Limit &^= mask

	if f.Limit <= f.Base { // an empty window
		f.Limit = f.Base
	} else if f.Limit-f.Base > message.WindowSize {
		f.Limit = f.Base + message.WindowSize
	}

	f.Capacity = min(f.Capacity, f.windowSize())
	return f
}

// windowSize returns the number of allocatable bytes. The first page is never allocated.
func (f Config) windowSize() uint64 {
	size := uint64(f.Limit - f.Base)
	return size - min(size, message.PageSize)
}

// firstAddr returns the lowest allocatable address, which follows the window's first page.
func (f Config) firstAddr() message.Addr { return f.Limit - message.Addr(f.windowSize()) }

// Company is the complete state of one shard.
type Company struct {
	cfg        Config
	thresholds message.Thresholds
	index      uint64 // the last applied entry
	clock      uint64 // logical clock in milliseconds: the sum of the elapsed times in the entries

	space      *block.Space           // the free addresses of the window
	records    ordered.Tree[record]   // the extents that are not free, by address
	links      ordered.Tree[*txnLink] // the transactions of spanning allocations and reservations, by address
	linksByTxn ordered.Tree[*txnLink] // the same links, by transaction
	pages      *pagestore.Store       // the bytes of allocations and values
	leases     *leases.Table
	maps       mapTable
	runs       ordered.Tree[*run]           // by node and number
	settled    ordered.Tree[settledSession] // for each node, the latest session that may have no more runs
	lastRun    uint64                       // the highest run number issued
	lastSerial uint64                       // the highest serial issued (serial.go)
	clients    clients                      // stored replies, for deduplication
	ended      endedTxns                    // the transactions that have ended, so that a late step is refused (COMPANY5)
	leader     leaderInfo
	freeze     writeFreeze                // the write freeze for a heap snapshot
	tags       tags                       // the names of allocations (tag.go)
	tables     tables                     // keys, and the space for their values
	live       liveLog                    // versions of live documents that may have been lost
	prepared   ordered.Tree[*preparedTxn] // prepared here and not yet committed or aborted
	pageLocks  ordered.Tree[pageLock]     // the pages that those transactions check or change
	decided    ordered.Tree[*decision]    // committed here, at their home, and not yet finished
	customAcks bool                       // some allocation has had its own acks setting

	used     uint64 // requested bytes that are backed here
	charged  uint64 // the sum of their footprints
	unbacked uint64 // addresses after the first blocks of homes, which other companies back
	count    uint64 // allocations whose home is here
	defect   error  // the first invariant violation that an operation met; Verify reports it

	lastOperation heapmap.Change // only for display; snapshots omit it

	fieldsSum uint64      // the checksum of all fields above (guard.go)
	receipts  receiptTree // Merkle tree of the changes that have a receipt; large, so it has its own checksum
}

// leaderInfo is what the TERM entry with the highest term has recorded.
type leaderInfo struct {
	term  uint64
	node  message.NodeID
	index uint64
}

// New returns an empty company.
func New(cfg Config) *Company {
	cfg = cfg.WithDefaults()
	thresholds := cmp.Or(cfg.Thresholds, new(message.Thresholds))
	c := &Company{
		cfg:        cfg,
		thresholds: *thresholds,
		space:      block.New(cfg.firstAddr(), cfg.Limit),
		records:    ordered.NewChecked(ofRecords, recordLess, record.checksum),
		links:      ordered.NewChecked(ofRecords, linkAddrLess, (*txnLink).checksum),
		linksByTxn: ordered.NewChecked(ofRecords, linkTxnLess, (*txnLink).checksum),
		pages:      pagestore.New(cfg.Base, cfg.Arena),
		leases:     leases.New(),
		maps:       newMaps(),
		runs:       ordered.NewChecked(ofRuns, runLess, (*run).checksum),
		settled:    ordered.NewChecked(ofRuns, settledLess, settledSession.checksum),
		clients:    newClients(cmp.Or(thresholds.RetryRecords, MaxClients)),
		ended:      newEnded(),
		leader:     leaderInfo{node: message.NoNode},
		tags:       newTags(),
		tables:     newTables(cfg, keytree.New(thresholds.TreeFanout, thresholds.KeyChunkBytes)),
		prepared:   ordered.NewChecked(ofTransactions, preparedLess, (*preparedTxn).checksum),
		pageLocks:  ordered.NewChecked(ofTransactions, pageLockLess, pageLock.checksum),
		decided:    ordered.NewChecked(ofTransactions, decisionLess, (*decision).checksum),
	}
	c.receipts.seal()
	c.sealFields()
	return c
}

// Status summarizes a company.
type Status struct {
	Used        uint64 // requested bytes backed here, value arenas, and the cost of keys beyond the arenas' free pages
	Capacity    uint64
	LargestFree uint64 // the largest MALLOC that would succeed now
	Count       uint64 // allocations whose home is here
	Resident    uint64 // bytes of the pages that exist
	PageBytes   uint64 // bytes of the pages that overlap an extent backed here and so may exist, capped at the capacity
	Index       uint64 // the last applied entry
	Leases      uint64 // active leases
}

// Status summarizes the company.
func (c *Company) Status() Status {
	return Status{
		// c.used counts whole arenas, although their entirely free pages (Space.Whole) take no memory. The cost of the keys is
		// offset against those pages, and only the excess is added. remaining(a, b) is a-b, or 0 if b is larger.
		Used:        c.used + remaining(c.tables.keyBytes, c.tables.space.Whole()),
		Capacity:    c.cfg.Capacity,
		LargestFree: c.largestAllocation(latestRules),
		Count:       c.count,
		Resident:    c.pages.Resident(),
		PageBytes:   min(c.pageBytes(), c.pageBudget()),
		Index:       c.index,
		Leases:      uint64(c.leases.Len()),
	}
}

// Leader returns the highest term that a TERM entry has recorded, its leader, and the index of that entry.
func (c *Company) Leader() (term uint64, node message.NodeID, index uint64) {
	return c.leader.term, c.leader.node, c.leader.index
}

// Extent describes a record, for display and for the page table.
type Extent struct {
	Address     message.Addr
	Size        uint64
	State       message.State
	Home        message.Addr // first address of the allocation; 0 if the extent is only reserved or preallocated
	HomeCompany message.CompanyID
	Txn         message.Txn     // zero unless the allocation spans companies
	Blocks      []message.Block // all blocks of the allocation, at its home
	Acks        message.Acks    // the allocation's acks setting
	Handle      message.Handle  // of an allocation, at its home
}

// extent describes a record. A block that has no owner yet, such as a preallocated one, is shown as reserved.
func (c *Company) extent(r record) Extent {
	a := c.addr(r.at)
	x := Extent{Address: a, Size: r.size, State: r.state, Home: a, HomeCompany: c.cfg.ID, Acks: r.acks}
	if !r.live() {
		x.State, x.Home = message.Reserved, 0
		return x
	}
	if r.linked() { // a reservation, or an extent of an allocation that spans companies
		t := c.linkAt(r.at)
		x.Txn = t.txn
		x.Home = t.start
		x.HomeCompany = t.company
	}
	if r.isAllocation() {
		x.Blocks = append([]message.Block(nil), c.blocks(r)...)
		x.Handle = c.handleOf(r)
	}
	return x
}

// Extent returns the record that starts at a.
func (c *Company) Extent(a message.Addr) (Extent, bool) {
	r, ok := c.recordContaining(a)
	if !ok || c.addr(r.at) != a {
		return Extent{}, false
	}
	return c.extent(r), true
}

// Extents lists at most n records that start at or after from, in address order.
func (c *Company) Extents(from message.Addr, n int) []Extent {
	var all []Extent
	c.ascend(from, func(r record) bool {
		if len(all) >= n {
			return false
		}
		all = append(all, c.extent(r))
		return true
	})
	return all
}

// Pending is a transaction that is unfinished here. There are four kinds, and the leader must drive each to its end:
//
//	kind                                         State      Address
//	a reservation that is not confirmed yet      Reserved   its extent
//	an allocation whose parts are being freed    Freeing    its extent
//	a prepared transaction                       Reserved   0
//	one that committed here and awaits FINISH    Allocated  0
type Pending struct {
	Txn         message.Txn
	State       message.State // see the table above
	Address     message.Addr  // the extent in this company
	HomeCompany message.CompanyID
	Home        message.Addr    // 0 for a reservation, which does not know it yet
	Blocks      []message.Block // if Freeing: all blocks, the home block first
	// Others are the participants that have prepared a transaction that committed here.
	Others []message.CompanyID
}

// PendingKey identifies a Pending. Reserving and later freeing under the same transaction have different keys.
type PendingKey struct {
	Txn   message.Txn
	State message.State
}

func (p Pending) Key() PendingKey { return PendingKey{p.Txn, p.State} }

// Pending lists the unfinished transactions, each kind in order of ID. The leader drives them to completion.
func (c *Company) Pending() []Pending {
	var all []Pending
	// The first two kinds are extents with a link. The prepared transactions and the commit decisions follow.
	ordered.Ascend(c.linksByTxn, func(t *txnLink) bool {
		if r, _ := c.recordAt(t.at); r.state == message.Reserved || r.state == message.Freeing {
			all = append(all, Pending{
				Txn:         t.txn,
				State:       r.state,
				Address:     c.addr(t.at),
				HomeCompany: t.company,
				Home:        t.start,
				Blocks:      append([]message.Block(nil), t.blocks...),
			})
		}
		return true
	})
	ordered.Ascend(c.prepared, func(p *preparedTxn) bool {
		all = append(all, Pending{Txn: p.txn, State: message.Reserved, HomeCompany: p.home})
		return true
	})
	ordered.Ascend(c.decided, func(d *decision) bool {
		all = append(all, Pending{Txn: d.txn, State: message.Allocated, HomeCompany: c.cfg.ID, Others: d.others})
		return true
	})
	return all
}
