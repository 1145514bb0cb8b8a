package company

import (
	"io"
	"math"

	"dmalloc/internal/core/company/frame"
	"dmalloc/internal/core/leases"
	"dmalloc/message"
)

// Load reads a snapshot that WriteTo wrote, and verifies its structure. cfg must match the snapshot, because an owner with a
// different configuration would compute different results than the others.
//
// A snapshot is a sequence of sections, which WriteTo describes. Each version of the encoding has added sections, and its constant
// is named for the first feature that it lacks (snapshot.go): beforeMaps is the last version without mappings. So the two kinds
// of comparisons in this file mean:
//
//	version > beforeMaps    the snapshot has the section of mappings
//	version == beforeMaps   its newest section is the one that was added just before mappings: that of tables and transactions
//
// WriteTo uses the lowest version that can represent the state. So in versions 3 to 7, an empty newest section is corrupt.
//
// The reader keeps its first error, and then returns zeros, so most steps need not check for errors. The arguments of r.num are
// the largest valid value and a name for error messages.
func Load(in io.Reader, cfg Config) (*Company, error) {
	c := New(cfg)
	r := &reader{in: frame.NewReader(in)}

	version := c.loadHead(r)
	high := message.Addr(r.num(math.MaxUint64, "high-water mark"))
	if version > beforeSerials {
		c.lastSerial = r.num(math.MaxUint64, "last serial")
		if r.err == nil && c.lastSerial == 0 {
			r.fail("version %d requires serials, but there are none", version)
		}
	}
	links := c.loadLinks(r)
	c.loadRecords(r, version, links)
	if r.err == nil {
		r.check(c.space.Raise(high)) // high is the end of the highest extent that was ever allocated
	}
	c.loadClients(r, version)
	c.loadEnded(r)

	if version > beforeLeases {
		c.loadLeases(r)
	}
	if version > beforeRuns {
		c.loadRuns(r, version)
	}
	if version > beforeFreezes {
		c.loadFreeze(r, version)
	}

	if version > beforeChanges {
		c.loadChanges(r)
		c.receipts.load(r)
		noTransactions := c.prepared.Len()+c.decided.Len() == 0
		empty := noTransactions && c.tables.newest == 0 && c.receipts.edge.Size() == 0
		if r.err == nil && version == beforeMaps && empty {
			r.fail("version %d requires tables, transactions or receipts, but there are none", version)
		}
	}

	if version > beforeMaps {
		c.loadMaps(r)
		if r.err == nil && version == beforeTags && c.maps.Len() == 0 {
			r.fail("version %d requires mappings, but there are none", version)
		}
	}

	// Format 6 has added deadlines of keys, and tags. c.expires reports whether there are any deadlines.
	if r.err == nil && version <= beforeTags && c.expires() {
		r.fail("version %d does not allow deadlines", version)
	}
	if version > beforeTags {
		c.loadTags(r)
		if r.err == nil && version == beforeHistory && c.tags.last == 0 && !c.expires() {
			r.fail("version %d requires tags or deadlines, but there are none", version)
		}
	}

	if version > beforeHistory {
		c.loadHistory(r)
	}
	c.clients.localTexts = version > beforeLocalTexts
	if c.lastSerial != 0 { // also in a heap snapshot, whose version is lower, serials imply the other state of format 10
		c.clients.keepsHistory = true
		c.clients.localTexts = true
	}

	c.loadPages(r)
	if err := r.end(); err != nil {
		return nil, err
	}
	if err := c.verifyStructure(); err != nil {
		return nil, corrupt("inconsistent state: %v", err)
	}
	c.loadPlacements() // the placement records are values of keys, so this needs the pages
	c.sealFields()
	return c, nil
}

// loadFreeze reads the write freeze, which its messages call a hold. It also reads the flag that says whether an allocation has
// ever had its own acks setting.
func (c *Company) loadFreeze(r *reader, version uint64) {
	c.freeze = writeFreeze{
		token: r.num(math.MaxUint64, "hold"),
		until: r.num(math.MaxUint64, "end of a hold"),
	}
	customAcks := r.num(1, "custom acks flag") == 1

	// The version is too high if this is its newest section, and the section is empty.
	versionTooHigh := version == beforeChanges && c.freeze.token == 0 && !customAcks
	flagMissing := c.customAcks && !customAcks // a record or a reply that was loaded earlier has a setting
	if r.err == nil && (versionTooHigh || flagMissing) {
		r.fail("the hold and the custom acks flag are inconsistent with version %d", version)
	}
	c.customAcks = customAcks
}

// VersionError is the error of Load for a snapshot that may be intact, but has an encoding that this program does not know.
type VersionError struct{ Err error }

func (e VersionError) Error() string { return e.Err.Error() }
func (e VersionError) Unwrap() error { return e.Err }

// loadHead reads the start of a snapshot, up to the leader, and returns the snapshot's version.
func (c *Company) loadHead(r *reader) (version uint64) {
	begin := make([]byte, len(magic))
	r.bytes(begin)
	if r.err == nil && string(begin) != magic {
		r.fail("wrong magic number %s", message.Quote(string(begin)))
	}

	version = r.num(math.MaxUint64, "version")
	if r.err == nil && (version < beforeLeases || version > snapshotVersion) {
		r.fail("version %d is not supported: expected %d to %d", version, beforeLeases, snapshotVersion)
		r.err = VersionError{r.err}
	}

	stored := Config{
		ID:       message.CompanyID(r.num(math.MaxUint32, "company")),
		Base:     message.Addr(r.num(math.MaxUint64, "base")),
		Limit:    message.Addr(r.num(math.MaxUint64, "limit")),
		Capacity: r.num(math.MaxUint64, "capacity"),
	}
	sameCompany := stored.ID == c.cfg.ID && stored.Base == c.cfg.Base && stored.Limit == c.cfg.Limit
	if r.err == nil && (!sameCompany || stored.Capacity > c.cfg.windowSize()) {
		r.fail("it belongs to company %s (%s to %s, capacity %d), but expected company %s (%s to %s, capacity at most %d)",
			stored.ID, stored.Base, stored.Limit, stored.Capacity,
			c.cfg.ID, c.cfg.Base, c.cfg.Limit, c.cfg.windowSize())
	}
	if r.err == nil {
		c.cfg.Capacity = stored.Capacity // CAPACITY may have changed the configured value
	}

	c.index = r.num(math.MaxUint64, "index")
	c.clock = r.num(math.MaxUint64, "clock")
	c.leader.term = r.num(math.MaxUint64, "term")
	c.leader.node = message.NodeID(r.num(math.MaxUint32, "node")) - 1 // stored plus 1, so that message.NoNode is 0
	c.leader.index = r.num(math.MaxUint64, "index")
	return version
}

// maxRecords returns the number of addresses in the window at which a record can start.
func (c *Company) maxRecords() uint64 { return uint64(c.cfg.Limit-c.cfg.Base) / message.Alignment }

// loadLinks reads the transaction links, by position. loadRecords inserts each together with its record.
func (c *Company) loadLinks(r *reader) map[uint32]*txnLink {
	links := map[uint32]*txnLink{}
	txns := map[message.Txn]bool{}
	next := uint64(0) // the lowest position that the next link may have
	for range r.num(c.maxRecords(), "number of transaction links") {
		t := &txnLink{txn: r.txn()}
		at := r.num(c.maxRecords(), "address of a transaction link")
		t.company = message.CompanyID(r.num(message.MaxCompany, "company of a transaction link"))
		t.start = message.Addr(r.num(math.MaxUint64, "home of a transaction link"))
		t.blocks = loadBlocks(r)

		if r.err == nil && (txns[t.txn] || at < next || at >= c.maxRecords()) {
			r.fail("the link of transaction %s is duplicated or out of order", t.txn)
		}
		if r.err != nil {
			return nil
		}

		t.at = uint32(at)
		next = at + 1
		links[t.at] = t
		txns[t.txn] = true
	}
	return links
}

func loadBlocks(r *reader) []message.Block {
	n := r.num(message.MaxBlocks, "number of blocks")
	if n == 0 {
		return nil
	}
	blocks := make([]message.Block, n)
	for i := range blocks {
		blocks[i] = message.Block{
			Address: message.Addr(r.num(math.MaxUint64, "address of a block")),
			Size:    r.num(math.MaxUint64, "size of a block"),
			Company: message.CompanyID(r.num(message.MaxCompany, "company of a block")),
			Behind:  message.Addr(r.num(math.MaxUint64, "backing address of a block")),
		}
	}
	return blocks
}

// loadRecords reads what writeRecords wrote, and takes the records' addresses. It must use up all of links.
func (c *Company) loadRecords(r *reader, version uint64, links map[uint32]*txnLink) {
	at := uint64(0)
	for range r.num(c.maxRecords(), "number of records") {
		at += r.num(c.maxRecords(), "address of a record") // the distance from the previous record
		x := record{size: r.num(message.WindowSize, "size of a record")}
		if version > beforeSerials {
			x.serial = r.num(c.lastSerial, "serial of a record")
		}
		kind := r.byte() // from the highest bit down: homeBit, acksBit, the mark and the state
		if version > beforeFreezes && kind&acksBit != 0 {
			kind &^= acksBit
			x.acks = message.Acks(r.byte())
			if x.acks == message.AcksDefault || !x.acks.Valid() {
				r.fail("a record has the invalid acks setting %d", x.acks)
			}
			c.customAcks = true
		}

		x.at = uint32(at)
		x.state = message.State(kind & (1<<markShift - 1))
		x.isHome = kind&homeBit != 0
		x.mark = mark((kind &^ homeBit) >> markShift)
		if r.err != nil {
			return
		}
		if at >= c.maxRecords() || !x.validInSnapshot() {
			r.fail("the record at %s has the invalid state %d", c.addr(x.at), kind)
			return
		}

		if err := c.space.TakeAt(c.extentOf(x)); err != nil {
			r.fail("%v", err)
			return
		}

		// Only a linked record has a link, and only the link of a home lists blocks.
		t := links[x.at]
		hasLink := t != nil
		hasBlocks := hasLink && len(t.blocks) > 0
		if x.linked() != hasLink || x.isHome != hasBlocks {
			r.fail("the record at %s does not match its transaction link", c.addr(x.at))
			return
		}
		if x.isHome && t.blocks[0].Size > x.size {
			r.fail("the home block at %s is larger than its allocation", c.addr(x.at))
			return
		}
		c.insertRecord(x, t)
		delete(links, x.at)
	}

	if len(links) > 0 {
		r.fail("%d transaction links have no record", len(links))
	}
}

// validInSnapshot reports whether a snapshot can have a record with this combination of state, mark and home flag.
func (r record) validInSnapshot() bool {
	switch {
	case r.state == message.Free || r.state > message.Tabled || r.mark > lastMark:
		return false
	case r.mark != noMark: // a block of a run
		return r.state == message.Allocated && !r.isHome
	case r.isHome:
		return r.isAllocation()
	}
	return r.state != message.Freeing // only a home can be freeing
}

// loadClients reads the deduplication table: the clients, least recently used first, each with its stored replies.
func (c *Company) loadClients(r *reader, version uint64) {
	for range r.num(message.MaxWeight*MaxClients, "number of clients") {
		var id message.ClientID
		r.bytes(id[:])
		lastSeen := r.num(c.clock, "clock of a client")
		low := r.num(math.MaxUint64, "oldest outstanding request of a client")
		n := r.num(MaxWindow, "number of replies")

		if r.err == nil && (c.clients.find(id) != nil || id == message.ClientID{}) {
			r.fail("client ID %s is duplicated or empty", id)
		}
		if r.err != nil {
			return
		}

		w := c.clients.touch(id, lastSeen) // adds the client, and returns its window of replies
		c.clients.advanceLow(w, low)
		for next := uint64(0); n > 0; n-- {
			seq, answer := loadReply(r, version) // seq is relative to low
			overflows := low+seq < low
			if r.err == nil && (seq < next || overflows) {
				r.fail("the replies for client %s are out of order", id)
			}
			c.customAcks = c.customAcks || answer.Acks != message.AcksDefault
			if r.err == nil && c.clients.replyCount == message.MaxWeight*MaxStoredReplies {
				r.fail("more than %d stored replies", c.clients.replyCount)
			}
			if r.err != nil {
				return
			}
			c.clients.store(w, newStoredReply(c.cfg.ID, low+seq, &answer))
			next = seq + 1
		}
	}
}

// loadReply reads one stored reply. seq is its request's number, relative to the client's oldest outstanding request.
func loadReply(r *reader, version uint64) (seq uint64, a Result) {
	seq = r.num(MaxWindow-1, "sequence number of a reply")
	a.Code = message.Code(r.num(uint64(len(message.Codes())-1), "code of a reply"))
	a.Address = message.Addr(r.num(math.MaxUint64, "address of a reply"))
	a.Size = r.num(math.MaxUint64, "size of a reply")
	a.Value = r.num(math.MaxUint64, "value of a reply")
	a.Index = r.num(math.MaxUint64, "index of a reply")
	a.Text = r.text(message.MaxText, "text of a reply")
	r.bytes(a.Txn.Client[:])
	a.Txn.Seq = r.num(math.MaxUint64, "transaction number")
	a.Blocks = loadBlocks(r)

	if version > beforeLeases {
		a.Token = r.num(math.MaxUint64, "token of a reply")
		a.Length = r.num(math.MaxUint64, "length of a reply")
	}
	if version > beforeFreezes {
		a.Acks = message.Acks(r.num(uint64(message.AcksAll), "acks of a reply"))
	}
	if version > beforeChanges {
		a.Leaf = r.num(math.MaxInt64, "receipt leaf of a reply")
	}
	return seq, a
}

func (c *Company) loadLeases(r *reader) {
	last := r.num(math.MaxUint64, "last token")
	n := r.num(leases.MaxWeighted, "number of leases")
	var all []leases.Lease
	for ; n > 0 && r.err == nil; n-- {
		l := leases.Lease{
			First: r.num(leases.MaxPage, "page of a lease"),
			Pages: r.num(leases.MaxPage, "pages of a lease"),
		}
		mode := r.num(exclusiveBit|writeBackBit, "mode of a lease")
		l.Exclusive = mode&exclusiveBit != 0
		l.WriteBack = mode&writeBackBit != 0
		l.Node = message.NodeID(r.num(message.MaxNodes, "holder of a lease"))
		l.Session = r.num(math.MaxUint64, "session of a lease")
		l.Token = r.num(math.MaxUint64, "token of a lease")
		l.Length = r.num(message.MaxLease, "length of a lease")

		if len(all) > 0 {
			previous := &all[len(all)-1]
			inOrder := l.First > previous.First || (l.First == previous.First && l.Token > previous.Token)
			if !inOrder {
				r.fail("leases are out of order")
			}
		}
		all = append(all, l)
	}

	if r.err != nil {
		return
	}

	var err error
	c.leases, err = leases.Restore(last, all)
	if err != nil {
		r.fail("%v", err)
		c.leases = leases.New()
	}
}

// loadRuns reads the runs of preallocated blocks (run.go). Each block's position is stored as its distance from the previous one.
func (c *Company) loadRuns(r *reader, version uint64) {
	c.lastRun = r.num(math.MaxUint64, "last run number")
	for n := r.num(c.maxRecords(), "number of runs"); n > 0 && r.err == nil; n-- {
		x := &run{
			node:       message.NodeID(r.num(message.MaxNodes-1, "node of a run")),
			number:     r.num(c.lastRun, "number of a run"),
			session:    r.num(math.MaxUint64, "session of a run"),
			size:       r.num(message.MaxRunSize, "size of a run's blocks"),
			lastReport: r.num(c.clock, "clock of a run"),
			lastClaim:  r.num(math.MaxUint64, "order of a run"),
			next:       int(r.num(message.MaxRun, "claimed blocks")),
			end:        int(r.num(message.MaxRun, "open blocks")),
		}

		x.blocks = make([]uint32, r.num(message.MaxRun, "number of a run's blocks"))
		last := uint64(0)
		for i := range x.blocks {
			step := r.num(c.maxRecords(), "address of a run's block")
			last += step
			repeated := i > 0 && step == 0
			if r.err == nil && (last >= c.maxRecords() || repeated) {
				r.fail("the blocks of run %d are out of order", x.number)
			}
			x.blocks[i] = uint32(last)
		}

		previous, ok := c.runs.Max()
		outOfOrder := ok && !runLess(previous, x)
		if r.err == nil && (outOfOrder || x.next >= len(x.blocks)) {
			r.fail("runs are out of order")
		}
		if r.err == nil {
			c.runs.ReplaceOrInsert(x)
		}
	}

	// For each node, read the latest session whose runs have been settled (ended).
	for n := r.num(message.MaxNodes, "number of settled nodes"); n > 0 && r.err == nil; n-- {
		s := settledSession{
			node:    message.NodeID(r.num(message.MaxNodes-1, "a settled node")),
			session: r.num(math.MaxUint64, "a settled session"),
		}
		previous, ok := c.settled.Max()
		outOfOrder := ok && !settledLess(previous, s)
		if outOfOrder || s.session == 0 {
			r.fail("settled sessions are out of order")
		}
		c.settled.ReplaceOrInsert(s)
	}

	empty := c.lastRun == 0 && c.settled.Len() == 0
	if r.err == nil && version == beforeFreezes && empty {
		r.fail("version %d requires preallocated runs, but there are none", version)
	}
}

// loadEnded reads the transactions that have ended, oldest first, each with the company's clock at its end.
func (c *Company) loadEnded(r *reader) {
	last := uint64(0)
	for range r.num(MaxEnded, "number of ended transactions") {
		txn := r.txn()
		clock := r.num(c.clock, "clock of an ended transaction")
		if r.err == nil {
			added := clock >= last && c.ended.add(txn, clock)
			if !added {
				r.fail("ended transaction %s is duplicated or out of order", txn)
			}
		}
		if r.err != nil {
			return
		}
		last = clock
	}
}

// loadPages reads what writePages wrote. Each page begins with its distance from the previous one, and a distance of 0 ends the list.
func (c *Company) loadPages(r *reader) {
	pages := uint64(c.cfg.Limit-c.cfg.Base) / message.PageSize
	buf := make([]byte, message.PageSize)
	for next := uint64(0); ; {
		step := r.num(pages, "number of a page")
		if step == 0 || r.err != nil {
			return
		}

		i := next + step - 1
		n := r.num(message.PageSize, "length of a page")
		r.bytes(buf[:n])
		trimmed := n > 0 && buf[n-1] != 0 // a page is stored without its trailing zeros
		if r.err == nil && (i >= pages || !trimmed) {
			r.fail("page %d (%d bytes) has an invalid length or is outside the address range", i, n)
		}
		if r.err != nil {
			return
		}

		if err := c.pages.WriteAt(i*message.PageSize, buf[:n]); err != nil {
			r.fail("%v", err)
			return
		}
		next = i + 1
	}
}
