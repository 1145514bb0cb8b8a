package company

import (
	"io"

	"dmalloc/internal/core/evicted"
	"dmalloc/internal/core/keytree"
	"dmalloc/internal/core/lease"
	"dmalloc/internal/core/ordered"
	"dmalloc/internal/core/page"
	"dmalloc/internal/core/sums"
	"dmalloc/message"
)

const (
	magic           = "dmalloc company\n"
	snapshotVersion = 8
	beforeFormat7   = 7 // the version of a company that has applied no entry of format 7
	beforeFormat6   = 6 // the version of a company that has none of the state that format 6 added
	beforeMaps      = 5 // the version of a company in which nothing is mapped
	beforeChanges   = 4 // the version of a company without tables and receipts, in which no transaction over several companies is under way
	beforeHolds     = 3 // the version of a company that is not held, and for no allocation of which acks were chosen
	beforeRuns      = 2 // the version of a company that never had a run
	beforeLeases    = 1 // the version that has none, and is still read
)

// Snapshot is a company at one moment.
type Snapshot struct {
	cfg        Config
	index      uint64
	clock      uint64
	leader     leaderInfo
	highWater  message.Addr
	records    ordered.Tree[record]
	links      ordered.Tree[*txnLink]
	clients    []client
	ended      ordered.Tree[endedTxn] // by age
	leases     *lease.Table
	maps       ordered.Tree[*message.Mapping]
	runs       ordered.Tree[*run]
	settled    ordered.Tree[settledSession]
	lastRun    uint64
	hold       hold
	tags       tags
	customAcks bool
	keys       *keytree.Tree
	newest     uint64 // version of a key
	expires    bool   // a key has a deadline, or a prepared transaction will set one
	prepared   ordered.Tree[*preparedTxn]
	decided    ordered.Tree[*decision]
	receipts   receiptTree
	pages      *page.Snapshot
	evicted    *evicted.Set // nil before format 7
	live       liveLog
	// oneStream selects the image layout of format 5, which replicas that run its release also compute.
	oneStream bool
}

// Snapshot keeps the company as it is now. It costs a few words for each client and nothing for
// allocations and bytes, but changes the company's bookkeeping: nothing may run beside it.
func (c *Company) Snapshot() *Snapshot {
	if plantedShort {
		return c.short()
	}
	return c.capture()
}

func (c *Company) capture() *Snapshot {
	s := &Snapshot{live: c.live, cfg: c.cfg, index: c.index, clock: c.clock, leader: c.leader, highWater: c.space.High(),
		records: ordered.Clone(c.records), links: ordered.Clone(c.links), clients: c.clients.snapshot(), ended: ordered.Clone(c.ended.byAge), leases: c.leases.Clone(),
		maps: ordered.Clone(c.maps), runs: ordered.Clone(c.runs), settled: ordered.Clone(c.settled), lastRun: c.lastRun, hold: c.hold, tags: c.tags.clone(), customAcks: c.customAcks,
		keys: c.tables.keys.Snapshot(), newest: c.tables.newest, expires: c.expires(), prepared: ordered.Clone(c.prepared), decided: ordered.Clone(c.decided), receipts: c.receipts, pages: c.pages.Snapshot()}
	if c.clients.format7 {
		s.evicted = c.clients.evicted.Clone()
	}
	return s
}

// End says that nobody reads the snapshot any more. Without it an owner with an arena has the pages until the collector comes
// by.
func (s *Snapshot) End() { s.pages.End() }

// Anew makes the snapshot one with which a log begins: no entry of that log is in it. Who led stays, for the terms
// that follow are greater.
func (s *Snapshot) Anew() *Snapshot {
	s.index, s.leader.index = 0, 0
	return s
}

// WriteTo writes the snapshot as Load reads it; equal states give equal bytes. It may run beside the
// company's Apply.
//
//	magic, version; id, base, limit, capacity; index, clock; term, node+1, index of the lead; high-water mark
//	ties by address, records by address, clients by last use, ended transactions by age: a count, then each
//	the last token; leases by address and token: a count, then each
//	from version 3 on: the last number of a run; runs by node and number, settled sessions by node: a count, then each
//	from version 4 on: the hold, and until when it lasts; 1 if acks were ever chosen. Answers have those of their allocations,
//	and so have the records with some
//	from version 5 on: version of the newest key; keys; pledges, and transactions that were decided here, by transaction: a count, then each;
//	    the tree's cluster, generation and edge. Answers have their leaf
//	from version 6 on: mappings by address: a count, then each as JSON
//	from version 7 on: the last tag; tags by address, and pending names by request: a count, then each
//	    a key's deadline is stored above the low 21 bits of its value's size; a pledge with a TTL ends with its time
//	from version 8 on: horizon, key and attempt of each client; the evicted replies; the version of each ended transaction; the gaps
//	pages by offset: distance from the one before, at least 1, length without trailing zeros, bytes; then 0
func (s *Snapshot) WriteTo(out io.Writer) (int64, error) {
	return writeFrames(out, func(w *writer) {
		s.writeState(w)
		s.writePages(w)
	})
}

// Tree holds the checksums of a snapshot.
type Tree = sums.Tree

// Tree computes the snapshot's checksums. It reads every byte and may run beside the company's Apply.
func (s *Snapshot) Tree() *Tree {
	return sums.New(s.index, func(hash io.Writer) { _, _ = writeFrames(hash, s.writeState) }, s.pages.All()) // a hash does not fail
}

// writeState writes all but the pages.
func (s *Snapshot) writeState(w *writer) {
	defer w.mark()
	w.bytes([]byte(magic))
	w.num(s.version(), uint64(s.cfg.ID), uint64(s.cfg.Base), uint64(s.cfg.Limit), s.cfg.Capacity, s.index, s.clock,
		s.leader.term, uint64(s.leader.node+1), s.leader.index, uint64(s.highWater))
	w.mark()
	s.writeLinks(w)
	s.writeRecords(w)
	s.writeClients(w)
	w.num(uint64(s.ended.Len()))
	ordered.Ascend(s.ended, func(x endedTxn) bool {
		w.txn(x.txn)
		w.num(x.clock)
		w.mark()
		return w.err == nil
	})
	s.writeLeases(w)
	if s.version() > beforeRuns {
		s.writeRuns(w)
	}
	if s.version() > beforeHolds {
		w.num(s.hold.token, s.hold.until, boolToUint(s.customAcks))
	}
	if s.version() > beforeChanges {
		s.writeChanges(w)
		s.receipts.write(w)
	}
	if s.version() > beforeMaps {
		s.writeMaps(w)
	}
	if s.version() > beforeFormat6 {
		s.tags.write(w)
	}
	if s.version() > beforeFormat7 {
		s.writeFormat7(w)
	}
}

func boolToUint(b bool) uint64 {
	if b {
		return 1
	}
	return 0
}

// version is the least that can tell the state: what never had a run is read by programs that know none.
func (s *Snapshot) version() uint64 {
	switch {
	case s.evicted != nil:
		return snapshotVersion
	case s.tags.last > 0 || s.expires:
		return beforeFormat7
	case s.maps.Len() > 0:
		return beforeFormat6
	case s.prepared.Len()+s.decided.Len() > 0 || s.newest > 0 || s.receipts.edge.Size() > 0:
		return beforeMaps
	case s.hold.token != 0 || s.customAcks:
		return beforeChanges
	case s.lastRun == 0 && s.settled.Len() == 0:
		return beforeRuns
	}
	return beforeHolds
}

func (s *Snapshot) writeChanges(w *writer) {
	s.writeKeys(w)
	w.num(uint64(s.prepared.Len()))
	ordered.Ascend(s.prepared, func(p *preparedTxn) bool {
		w.txn(p.txn)
		w.num(uint64(p.home), uint64(len(p.data)))
		w.bytes(p.data)
		for _, at := range p.places {
			w.num(uint64(at))
		}
		if p.time != 0 {
			w.num(p.time)
		}
		w.mark()
		return w.err == nil
	})
	w.num(uint64(s.decided.Len()))
	ordered.Ascend(s.decided, func(d *decision) bool {
		w.txn(d.txn)
		w.num(d.clock, uint64(len(d.others)))
		for _, id := range d.others {
			w.num(uint64(id))
		}
		return w.err == nil
	})
}

func (s *Snapshot) writeRuns(w *writer) {
	w.num(s.lastRun, uint64(s.runs.Len()))
	ordered.Ascend(s.runs, func(x *run) bool {
		w.num(uint64(x.node), x.number, x.session, x.size, x.lastReport, x.lastClaim, uint64(x.next), uint64(x.end), uint64(len(x.blocks)))
		last := uint32(0)
		for _, at := range x.blocks {
			w.num(uint64(at - last))
			last = at
		}
		return w.err == nil
	})
	w.num(uint64(s.settled.Len()))
	ordered.Ascend(s.settled, func(x settledSession) bool {
		w.num(uint64(x.node), x.session)
		return w.err == nil
	})
}

const (
	exclusiveBit = 1 << iota // in a lease's number of its mode
	writeBackBit
)

func (s *Snapshot) writeLeases(w *writer) {
	w.num(s.leases.Last(), uint64(s.leases.Len()))
	for l := range s.leases.All() {
		mode := uint64(0)
		if l.Exclusive {
			mode |= exclusiveBit
		}
		if l.WriteBack {
			mode |= writeBackBit
		}
		w.num(l.First, l.Pages, mode, uint64(l.Node), l.Session, l.Token, l.Length)
	}
}

func (s *Snapshot) writeLinks(w *writer) {
	w.num(uint64(s.links.Len()))
	ordered.Ascend(s.links, func(t *txnLink) bool {
		w.txn(t.txn)
		w.num(uint64(t.at), uint64(t.company), uint64(t.home), uint64(len(t.blocks)))
		writeBlocks(w, t.blocks)
		w.mark()
		return w.err == nil
	})
}

func writeBlocks(w *writer, blocks []message.Block) {
	for _, b := range blocks {
		w.num(uint64(b.Address), b.Size, uint64(b.Company), uint64(b.Behind))
	}
}

const (
	homeBit   = 0x80 // in a record's byte of state
	acksBit   = 0x40 // its acks follow in a byte of their own
	markShift = 4    // where its mark is in it
)

func (s *Snapshot) writeRecords(w *writer) {
	w.num(uint64(s.records.Len()))
	var last uint32
	ordered.Ascend(s.records, func(r record) bool {
		if r.mark == unconfirmed {
			r.mark = noMark // loadTags restores it
		}
		kind := byte(r.state) | byte(r.mark)<<markShift
		if r.home {
			kind |= homeBit
		}
		w.num(uint64(r.at-last), r.size)
		if r.acks == message.AcksAsSet {
			w.bytes([]byte{kind})
		} else {
			w.bytes([]byte{kind | acksBit, byte(r.acks)})
		}
		w.mark()
		last = r.at
		return w.err == nil
	})
}

func (s *Snapshot) writeClients(w *writer) {
	w.num(uint64(len(s.clients)))
	for _, c := range s.clients {
		w.bytes(c.id[:])
		if plantedForget {
			w.num(c.lastSeen, c.w.low, 0)
			continue
		}
		w.num(c.lastSeen, c.w.low, uint64(c.w.replies.len()))
		for _, a := range c.w.replies.stored() {
			r := a.result(s.cfg.ID)
			w.num(a.seq-c.w.low, uint64(r.Code), uint64(r.Address), r.Size, r.Value, r.Index)
			w.text(r.Text)
			w.bytes(r.Txn.Client[:])
			w.num(r.Txn.Seq, uint64(len(r.Blocks)))
			writeBlocks(w, r.Blocks)
			w.num(r.Token, r.Length)
			if s.version() > beforeHolds {
				w.num(uint64(r.Acks))
			}
			if s.version() > beforeChanges {
				w.num(r.Leaf)
			}
			w.mark()
		}
		if w.err != nil {
			return
		}
	}
}

func (s *Snapshot) writePages(w *writer) {
	next := uint64(0) // the first page that may follow
	for off, p := range s.pages.All() {
		i := off / message.PageSize
		n := len(p)
		for n > 0 && p[n-1] == 0 {
			n--
		}
		w.num(i-next+1, uint64(n))
		w.bytes(p[:n])
		next = i + 1
		if w.err != nil {
			return
		}
	}
	w.num(0)
}
