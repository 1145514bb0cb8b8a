package company

import (
	"io"

	"dmalloc/internal/core/company/evicted"
	"dmalloc/internal/core/company/keytree"
	"dmalloc/internal/core/company/ordered"
	"dmalloc/internal/core/company/pagestore"
	"dmalloc/internal/core/leases"
	"dmalloc/message"
)

const magic = "dmalloc company\n"

// The versions of the snapshot encoding. They are not the cluster's data formats. Each version has all sections of the one below,
// and adds what its comment says. Its name gives the next feature, the first that it lacks. So version > beforeRuns means that the
// encoding has the section for runs. A company writes the lowest version that can represent its state (Snapshot.version).
const (
	snapshotVersion  = 10 // adds serials
	beforeSerials    = 9  // adds no section, and says that the texts of refusals are local (COMPANY7)
	beforeLocalTexts = 8  // adds the state of data format 7: the traces of evicted replies, and the gaps of live documents
	beforeHistory    = 7  // adds the state of data format 6: tags, and deadlines of keys
	beforeTags       = 6  // adds mappings
	beforeMaps       = 5  // adds tables, receipts, prepared transactions and decisions
	beforeChanges    = 4  // adds the freeze, and the acks settings of single allocations (custom acks)
	beforeFreezes    = 3  // adds runs
	beforeRuns       = 2  // adds leases
	beforeLeases     = 1  // the first version, which is read but no longer written
)

// Snapshot is the state of a company at one instant. A field without a comment is a copy of the Company's field of that name.
type Snapshot struct {
	cfg        Config
	index      uint64
	clock      uint64
	leader     leaderInfo
	highWater  message.Addr // the end of the highest extent that was ever allocated
	records    ordered.Tree[record]
	links      ordered.Tree[*txnLink]
	clients    []client               // the deduplication table, least recently used first
	ended      ordered.Tree[endedTxn] // the transactions that are over, by age
	leases     *leases.Table
	maps       mapTable
	runs       ordered.Tree[*run]
	settled    ordered.Tree[settledSession]
	lastRun    uint64
	lastSerial uint64
	serialTags uint64 // in a heap snapshot, the number of serials that are stored as tags (serial.go)
	freeze     writeFreeze
	tags       tags
	customAcks bool
	keys       *keytree.Tree // the index of the tables' keys
	newest     uint64        // the newest version of any key
	expires    bool          // a key has a deadline, or a prepared transaction will set one
	prepared   ordered.Tree[*preparedTxn]
	decided    ordered.Tree[*decision]
	receipts   receiptTree
	pages      *pagestore.Snapshot
	evicted    *evicted.Set // the traces of evicted replies (clients.go); nil before format 7
	live       liveLog
	localTexts bool // the texts of stored refusals are not replicated state: COMPANY7
	omitTexts  bool // this copy is written without those texts
	// oneStream selects the heap snapshot layout of format 5, so that replicas that still run that release compute the same tree.
	oneStream bool
}

// Snapshot captures the current state. It copies a few words per client, and shares allocations and bytes copy-on-write. That changes
// the company's bookkeeping, so it needs exclusive access.
func (c *Company) Snapshot() *Snapshot {
	c.CheckFields()
	defer c.sealFields()

	if plantedShort { // an injected bug: the snapshot lacks the last entry
		return c.short()
	}
	return c.capture()
}

// capture is Snapshot without the injected bug. A heap snapshot uses it directly.
func (c *Company) capture() *Snapshot {
	c.receipts.check() // its size selects the version, even if it is not written
	s := &Snapshot{
		live:       c.live,
		localTexts: c.clients.localTexts,
		cfg:        c.cfg,
		index:      c.index,
		clock:      c.clock,
		leader:     c.leader,
		highWater:  c.space.High(),
		records:    ordered.Clone(c.records),
		links:      ordered.Clone(c.links),
		clients:    c.clients.snapshot(),
		ended:      ordered.Clone(c.ended.byAge),
		leases:     c.leases.Clone(),
		maps:       c.maps.Clone(),
		runs:       ordered.Clone(c.runs),
		settled:    ordered.Clone(c.settled),
		lastRun:    c.lastRun,
		lastSerial: c.lastSerial,
		freeze:     c.freeze,
		tags:       c.tags.clone(),
		customAcks: c.customAcks,
		keys:       c.tables.keys.Snapshot(),
		newest:     c.tables.newest,
		expires:    c.expires(),
		prepared:   ordered.Clone(c.prepared),
		decided:    ordered.Clone(c.decided),
		receipts:   c.receipts,
		pages:      c.pages.Snapshot(),
	}
	if c.clients.keepsHistory {
		s.evicted = c.clients.evicted.Clone()
	}
	return s
}

// End releases the snapshot. Without it, an owner with a page arena keeps the snapshot's pages until garbage collection.
func (s *Snapshot) End() { s.pages.End() }

// ForNewLog resets the snapshot's indexes so that it can start a new Raft log, as after a recovery. It keeps the leader, because
// later terms are greater. It also advances the newest key version to the start of the next generation. (A generation is the time
// between two restores or recoveries. Its number is in the high bits of versions and log indexes.)
func (s *Snapshot) ForNewLog() *Snapshot {
	s.index, s.leader.index = 0, 0
	if s.newest != 0 { // the lost entries may have issued any later version of its generation, so skip them all
		s.newest = (message.GenerationOf(s.newest) + 1) << message.IndexBits
	}
	return s
}

// WriteTo writes the snapshot in the format that Load reads. Equal states give equal bytes. It may run concurrently with Apply.
//
//	magic, version; id, base, limit, capacity; index, clock; the leader's term, node+1 and index; high-water mark
//	links by address, records by address, clients by last use, ended transactions by age: a count, then each
//	the last token; leases by address and token: a count, then each
//	from version 3 on: the last run number; runs by node and number, settled sessions by node: a count, then each
//	from version 4 on: the freeze's token and deadline; the custom acks flag. Replies have the acks setting of their allocation, and
//	    so do records with custom acks
//	from version 5 on: the newest key version; keys; prepared transactions and decisions, by transaction: a count, then each; the
//	    receipt tree's cluster, generation and edge. Replies have their leaf
//	from version 6 on: mappings by address: a count, then each as JSON
//	from version 7 on: the last tag; tags by address, and pending names by request: a count, then each. A key's deadline is stored
//	    above the low 21 bits of its value's size; a prepared transaction with a TTL ends with its time
//	from version 8 on: horizon, key and attempt of each client; the evicted replies; the version of each ended transaction; the
//	    gaps
//	version 9 has the same sections
//	from version 10 on: the last serial, after the high-water mark. Each record has its serial after its size
//	pages by offset: distance from the previous one (at least 1), length without trailing zeros, bytes; then 0
func (s *Snapshot) WriteTo(out io.Writer) (int64, error) {
	return writeFrames(out, func(w *writer) {
		s.writeState(w)
		s.writePages(w)
	})
}

// Tree computes the checksums with which replicas are compared. It reads every byte, and tells meter how many. It may run
// concurrently with Apply.
func (s *Snapshot) Tree(meter Meter) (*SumTree, error) {
	writeState := func(hash io.Writer) (int64, error) { return writeFrames(hash, s.replicated().writeState) }
	return newSumTree(s.index, writeState, s.pages.All(), meter)
}

// replicated returns a copy of s that writes only what is equal on all owners: COMPANY7.
func (s *Snapshot) replicated() *Snapshot {
	p := *s
	p.omitTexts = s.localTexts
	return &p
}

// writeState writes everything but the pages. Each call of w.mark tells a heap snapshot where it may best cut its chunks.
func (s *Snapshot) writeState(w *writer) {
	defer w.mark()

	w.bytes([]byte(magic))
	w.num(
		s.version(),
		uint64(s.cfg.ID), uint64(s.cfg.Base), uint64(s.cfg.Limit), s.cfg.Capacity,
		s.index, s.clock,
		s.leader.term, uint64(s.leader.node+1), s.leader.index, // plus 1, so that message.NoNode is 0
		uint64(s.highWater),
	)
	if s.version() > beforeSerials {
		w.num(s.lastSerial)
	}
	w.mark()

	s.writeLinks(w)
	s.writeRecords(w)
	s.writeClients(w)
	s.writeEnded(w)
	s.writeLeases(w)

	if s.version() > beforeRuns {
		s.writeRuns(w)
	}
	if s.version() > beforeFreezes {
		w.num(s.freeze.token, s.freeze.until, boolToUint(s.customAcks))
	}
	if s.version() > beforeChanges {
		s.writeChanges(w)
		s.receipts.write(w)
	}
	if s.version() > beforeMaps {
		s.writeMaps(w)
	}
	if s.version() > beforeTags {
		s.writeTags(w)
	}
	if s.version() > beforeHistory {
		s.writeHistory(w)
	}
}

func (s *Snapshot) writeEnded(w *writer) {
	w.num(uint64(s.ended.Len()))
	ordered.Ascend(s.ended, func(x endedTxn) bool {
		w.txn(x.txn)
		w.num(x.clock)
		w.mark()
		return w.err == nil
	})
}

func boolToUint(b bool) uint64 {
	if b {
		return 1
	}
	return 0
}

// version returns the lowest snapshot version that can represent the state, so that equal states have equal bytes in every release.
// The cases look for the newest feature in use, and return the version that added it, whose name is that of the feature after it.
func (s *Snapshot) version() uint64 {
	switch {
	case s.lastSerial != 0:
		return snapshotVersion
	case s.evicted != nil && s.localTexts:
		return beforeSerials
	case s.evicted != nil:
		return beforeLocalTexts
	case s.tags.last > 0 || s.expires:
		return beforeHistory
	case s.maps.Len() > 0:
		return beforeTags
	case s.prepared.Len()+s.decided.Len() > 0 || s.newest > 0 || s.receipts.edge.Size() > 0:
		return beforeMaps
	case s.freeze.token != 0 || s.customAcks:
		return beforeChanges
	case s.lastRun == 0 && s.settled.Len() == 0:
		return beforeRuns
	}
	return beforeFreezes
}

// writeChanges writes the keys, the prepared transactions and the decisions.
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
		w.num(
			uint64(x.node), x.number, x.session, x.size,
			x.lastReport, x.lastClaim,
			uint64(x.next), uint64(x.end), uint64(len(x.blocks)),
		)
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
	exclusiveBit = 1 << iota // bits of a lease's encoded mode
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
		w.num(uint64(t.at), uint64(t.company), uint64(t.start), uint64(len(t.blocks)))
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

// A record's state byte has, from the highest bit down, homeBit, acksBit, two bits for the mark and four for the message.State.
const (
	homeBit   = 0x80 // a flag in a record's state byte
	acksBit   = 0x40 // a byte with the acks setting follows
	markShift = 4    // the position of the mark
)

func (s *Snapshot) writeRecords(w *writer) {
	w.num(uint64(s.records.Len()))
	withSerials := s.version() > beforeSerials
	var last uint32
	ordered.Ascend(s.records, func(r record) bool {
		if r.mark == unconfirmed {
			r.mark = noMark // loadTags restores it
		}
		kind := byte(r.state) | byte(r.mark)<<markShift
		if r.isHome {
			kind |= homeBit
		}

		w.num(uint64(r.at-last), r.size)
		if withSerials {
			w.num(r.serial)
		}
		if r.acks == message.AcksDefault {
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
		c.check()
		w.bytes(c.id[:])
		if plantedForget { // an injected bug: no replies are written
			w.num(c.lastSeen, c.w.low, 0)
			continue
		}

		w.num(c.lastSeen, c.w.low, uint64(c.w.replies.len()))
		for _, a := range c.w.replies.stored() {
			r := a.result(s.cfg.ID)
			w.num(a.seq-c.w.low, uint64(r.Code), uint64(r.Address), r.Size, r.Value, r.Index)
			if s.omitTexts && r.Code != message.Done {
				r.Text = ""
			}
			w.text(r.Text)

			w.bytes(r.Txn.Client[:])
			w.num(r.Txn.Seq, uint64(len(r.Blocks)))
			writeBlocks(w, r.Blocks)
			w.num(r.Token, r.Length)

			if s.version() > beforeFreezes {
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

// writePages writes each page as its distance from the previous one, its length without trailing zeros, and its bytes. A distance is at
// least 1, so a 0 ends the list.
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
