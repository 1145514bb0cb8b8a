package replay

import (
	"crypto/sha256"
	"fmt"
	"slices"

	"dmalloc/internal/core/company"
	"dmalloc/internal/core/company/evicted"
	"dmalloc/internal/core/documents/document"
	"dmalloc/internal/core/tables/slots"
	"dmalloc/message"
)

var companyStories = []story{
	{name: "pages", play: countPages},
	{name: "names", play: nameAllocations},
	{name: "runs", play: lockRunBlocks, since: 4},
	{name: "transactions", play: transact, since: 5},
	{name: "full", play: fillWithKeys, since: 5},
	{name: "budget", play: exceedWorkBudget, since: 5},
	{name: "mappings", play: mapMemory, since: 5},
	{name: "retries", play: retryLate},
	{name: "late-leader", play: logInOlderFormat, since: 6},
	{name: "leases", play: freezeWithLeases},
	{name: "write-back", play: writeBackDocuments, since: 5},
	{name: "move", play: moveKeysOut, since: 6},
	{name: "locks", play: expireLocks, since: 6},
	{name: "spare-blocks", play: reserveSpareBlocks, since: 9},
	{name: "compaction", play: compactValues, since: 8},
	{name: "reserve", play: exceedReserve, since: 6, large: true},
	{name: "parts", play: exceedPartSize, since: 7, large: true},
}

// countPages leaves few bytes allocated but every page in use. An allocation then fits by the bytes, but not by the pages.
func countPages(s *script) {
	const pages = 8
	s.beginCompany(pages * message.PageSize)
	blocks := s.sendAll(slices.Repeat([]message.Message{malloc(message.PageSize / 2)}, 2*pages+1)...)
	for i := 0; i < 2*pages; i += 2 {
		s.send(free(blocks[i].Address))
	}

	s.send(malloc(message.PageSize))
	s.send(malloc(message.PageSize/2 + 1))
	s.send(malloc(message.PageSize / 2))
	s.send(setCapacity(message.PageSize))
	s.send(setCapacity((pages + 1) * message.PageSize))
	s.send(malloc(message.PageSize))
}

// nameAllocations sends the fields of MALLOC and FREE that the first formats ignore.
func nameAllocations(s *script) {
	s.beginCompany(64 * kib)
	named := malloc(100)
	named.Data = []byte("first")
	a := s.entry(keyed(1, named))[0]
	decide := message.Message{Op: message.TAG, Address: a.Address}
	message.Set(&decide, message.NameStep{Step: message.TagDecide, Tag: a.AllocReply().Tag})
	s.send(decide)
	s.entry(keyed(1, named))
	s.snapshot()

	for _, name := range []string{"other", "first"} {
		checked := write(a.Address, []byte(name))
		checked.NameChecks = []message.NameCheck{{Name: name, Address: a.Address, Tag: a.AllocReply().Tag}}
		s.send(checked)

		byName := free(a.Address)
		byName.Data = []byte(name)
		s.send(byName)
	}

	purged := message.Name{Name: "first", Address: a.Address, Tag: a.AllocReply().Tag}
	s.send(message.Message{Op: message.TAG, Value: message.TagForget, Address: a.Address, Data: message.AppendName(nil, purged)})

	referral := malloc(100)
	referral.Blocks = []message.Block{{Address: otherCompany.Base(), Company: otherCompany}}
	s.entry(keyed(2, referral))
	s.entry(keyed(2, malloc(100)))
}

// lockRunBlocks has transactions free and lock the open blocks of a run.
func lockRunBlocks(s *script) {
	const size = 64
	s.beginCompany(64 * kib)
	run := s.send(runStep(message.RUN, message.RunRequest{Session: 1, BlockSize: size, Count: 40}))
	s.send(change(freeBlock(run.Address, size)))
	s.wait(2000) // the node's report is now overdue
	s.send(change(freeBlock(run.Address, size)))

	s.send(prepare(1, message.Item{Kind: message.SetBytes, Address: run.Address + 5*size, Data: []byte("locked")}))
	s.snapshot()
	closing := runStep(message.CLAIM, message.ClaimRequest{Session: 1, Run: run.RunReply().Run, Allocated: 2, End: 2})
	closing.Index = 1
	s.send(closing)
	s.send(txnStep(message.ABORT, 1))
	s.send(runStep(message.SETTLE, message.ClaimRequest{Session: 1, Run: run.RunReply().Run, Allocated: 2}))

	// The node reports on a second run with a FREE, and then restarts.
	run = s.send(runStep(message.RUN, message.RunRequest{Session: 1, BlockSize: size, Count: 40}))
	reporting := runStep(message.FREE, message.FreeRequest{Session: 1, Run: run.RunReply().Run, Allocated: 3})
	reporting.Address = run.Address
	s.send(reporting)
	s.send(runStep(message.SETTLE, message.SettleAllRequest{Session: 1}))
	s.snapshot()
	s.send(runStep(message.RUN, message.RunRequest{Session: 1, BlockSize: size, Count: 40}))
}

// transact meets the rules for the checks, the locks and the replies of transactions.
func transact(s *script) {
	s.beginCompany(64 * mib)
	s.send(change(setKey(key("a"), 10)))
	s.send(change(checkKey(key("a"), message.ExistingVersion), setKey(key("a"), 20)))

	// A listing asks for its lock while a change in its range is prepared.
	s.send(prepare(1, setKey(key("b"), 10)))
	s.send(prepare(2, lockRange()))
	s.snapshot()
	s.send(txnStep(message.COMMITPREPARED, 1))
	s.send(txnStep(message.COMMITPREPARED, 1))
	s.send(txnStep(message.ABORT, 2))

	// The reply to a keyed edit is stored, and rebuilt for a retry.
	edit := keyed(1, change(editKey(key("doc"), 1, changeEntry(document.Insert, 1, 1, 10))))
	s.entry(edit)
	s.send(change(editKey(key("doc"), 2, changeEntry(document.Insert, 2, 2, 10))))
	s.entry(edit)

	const large = 17 * mib
	block := s.send(malloc(large))
	s.send(prepare(3, freeBlock(block.Address, large)))
	s.send(txnStep(message.ABORT, 3))

	hash := sha256.Sum256(make([]byte, 5000))
	unchanged := message.Item{Kind: message.CheckBytes, Address: block.Address, Size: 5000, Data: hash[:]}
	for range 2 {
		s.send(change(unchanged, message.Item{Kind: message.AddWord, Address: block.Address, Value: 1}))
	}

	// A leader reads the format before the version floor, so the floor of an upgraded cluster can be in an entry of the old format.
	s.versionFloor = 1000
	s.send(change(setKey(key("c"), 10)))
	s.versionFloor = 0

	// This step of a slot move was planned before a recovery.
	stale := change(placementRecord(0))
	stale.Index = s.index
	s.recover()
	s.send(stale)
}

// reserveSpareBlocks asks for spare blocks, which older formats ignore, and tries to allocate only a part of a reservation.
func reserveSpareBlocks(s *script) {
	s.beginCompany(64 * kib)
	reserve := txnStep(message.RESERVE, 1)
	message.Set(&reserve, message.ReserveRequest{Size: 100, Home: uint64(theCompany), Spare: 3})
	take := message.Item{Kind: message.TakeBlock, Of: reserve.Txn, Address: s.send(reserve).Address, Size: 50}
	s.send(change(take))

	take.Size = 100
	s.send(change(take))
	s.send(malloc(100))
}

// placementRecord returns the item that sets the table's placement record. All slots stay in theCompany.
func placementRecord(kind uint64) message.Item {
	record := slots.Initial(slots.Layout{Companies: 2})
	return message.Item{Kind: message.SetKey, Key: slots.RecordKey(tableID), Value: kind, Data: record.Append(nil)}
}

// bringBack returns a step of a canceled move that returns one key. No limit on the capacity stops it.
func bringBack(name string, size int) message.Message {
	return change(setKey(key(name), size), placementRecord(slots.Returning))
}

func lockKey(name string) []byte {
	return fmt.Appendf([]byte(message.LockTable), "%c%s", message.TableKeys, name)
}

func takeLock(name string) message.Message {
	return change(checkKey(lockKey(name), 0), setKey(lockKey(name), 20))
}

// expireLocks acquires a lock before and after its deadline, which up to format 9 is a time on the wall clock.
func expireLocks(s *script) {
	s.beginCompany(64 * kib)
	set := setKey(lockKey("a"), 20)
	set.TTL = 30_000
	take := change(checkKey(set.Key, 0), set)

	s.send(take)
	s.send(change(message.Item{Kind: message.ExtendKey, Key: set.Key, TTL: 45_000}))
	s.send(take)
	s.snapshot()
	s.idle(1)
	s.send(take)
	s.checksum()
}

// addKeys tries to add n keys that cost far more than their values.
func addKeys(s *script, n int) {
	var puts []message.Message
	for i := range n {
		puts = append(puts, change(setKey(key(fmt.Sprintf("%s%d", filler(900), i)), 16)))
	}
	s.sendAll(puts...)
}

// fillWithKeys fills a company with keys, whose memory counts only from format 6 on, and then with values.
func fillWithKeys(s *script) {
	s.beginCompany(96 * kib)
	s.send(change(setKey(key("value"), 20*kib)))
	addKeys(s, 85)
	s.send(malloc(16 * kib))
	s.send(runStep(message.RUN, message.RunRequest{Session: 1, BlockSize: 64, Count: 100}))
	s.send(takeLock("a"))

	deferrable := change(setKey(key("large"), 70*kib))
	deferrable.Flags = message.Deferrable
	s.send(deferrable)

	// These changes do not grow the data, but the first needs the reserve.
	s.send(change(setKey(key("large"), 24*kib)))
	s.send(change(dropKey(key("value")), dropKey(key("large")), setKey(key("moved"), 20*kib)))
	s.send(change(setKey(key("moved"), 10*kib)))
	s.send(setCapacity(kib))
	s.snapshot()
	s.upgrade()
	s.send(malloc(16))
	s.send(change(setKey(key("after"), 16)))
}

// exceedWorkBudget checks many bytes in one request, and in one entry. The work is charged before the checks, and the first of them
// fails, so nothing is really hashed.
func exceedWorkBudget(s *script) {
	s.beginCompany(2 * mib)
	block := s.send(malloc(mib))
	checking := func(mebibytes int) message.Message {
		check := message.Item{Kind: message.CheckBytes, Address: block.Address, Size: mib, Data: make([]byte, message.MaxPlain)}
		items := append([]message.Item{checkKey(key("absent"), 1)}, slices.Repeat([]message.Item{check}, mebibytes)...)
		return change(items...)
	}

	for _, mebibytes := range []int{66, 67, 194, 195} {
		s.send(checking(mebibytes))
	}
	s.sendAll(checking(15), change(setKey(key("a"), 1)), checking(1), change(setKey(key("b"), 1)))
	s.weight = 2
	s.send(checking(195))
}

// mapMemory loses a member of a mapping, and then creates the heaps of jobs.
func mapMemory(s *script) {
	s.beginCompany(mib)
	a := s.send(malloc(16 * kib)).Address
	member := message.Mapper{Node: 1, Session: 1}
	member.Joined = s.send(mapStep(message.MapJoin, a, 0, message.MapStep{Member: member})).MapReply().Epoch
	s.send(mapStep(message.MapLend, a, member.Joined, message.MapStep{End: 1, Unit: message.Unit{Loan: message.LentToWrite}}))
	s.send(mapStep(message.MapExpire, a, 0, message.MapStep{Member: member}))
	s.send(mapStep(message.MapAccept, a, 0, message.MapStep{}))
	s.checksum()

	owner := uint32(1000)
	heap := s.send(createFile(message.FileChange{Request: 1, UID: &owner, Reserve: 64 * kib})).Address
	s.send(createFile(message.FileChange{Request: 2, UID: &owner, Reserve: 64 * kib, Span: 1 << 30, Job: 5}))
	s.snapshot()
	for _, caller := range []message.Caller{message.AnyCaller, message.UnixCaller(owner), message.AdminCaller} {
		m := write(heap, []byte("secret"))
		m.Caller = caller
		s.send(m)
	}
	s.send(lease(heap, 0))
}

// attempt returns the keyed request of client n, as an attempt that states its key and its age in milliseconds.
func attempt(n int, age uint32, m message.Message) message.Message {
	m = keyed(n, m)
	m.Attempt = message.Attempt{Key: evicted.KeyOf(m.Client), ID: evicted.NewID(age, evicted.Timed), Age: age}
	return m
}

// thresholdsSince is the first release whose limits a test can lower.
const thresholdsSince = 8

// retryLate repeats requests whose replies were evicted, have expired, or may have been lost in a recovery.
func retryLate(s *script) {
	cfg := &companyConfig{ID: theCompany, Capacity: 64 * kib, Cluster: clusterID}
	if s.release >= thresholdsSince {
		cfg.Thresholds.RetryRecords = 4
	}
	s.begin(start{Company: cfg})

	withoutKey := keyed(3, malloc(16))
	withoutKey.Attempt.ID = evicted.NewID(1, evicted.Timed)
	s.entry(keyed(1, malloc(16)), attempt(2, 0, malloc(16)), withoutKey)
	s.checksum()
	for n := range 5 {
		s.entry(keyed(10+n, malloc(16)))
	}
	s.snapshot()
	s.entry(keyed(1, malloc(16)), attempt(2, 5, malloc(16)), withoutKey)

	s.idle(expiryMinutes)
	s.entry(keyed(1, malloc(16)), attempt(2, 17*60_000, malloc(16)))
	s.checksum()

	s.recover()
	s.entry(attempt(20, 5000, prepare(1, setKey(key("a"), 1))), attempt(21, 5000, malloc(16)))
	s.entry(attempt(22, 5000, change(setKey(key("b"), 1))))
	s.send(txnStep(message.ABORT, 1))
}

// logInOlderFormat has a new leader that has not learned of an upgrade yet. Its entries meet a state that their format cannot produce.
func logInOlderFormat(s *script) {
	s.beginCompany(128 * kib)
	named := malloc(16)
	named.Data = []byte("pending")
	s.entry(keyed(1, named))
	s.send(prepare(1, setKey(key("prepared"), 16)))
	s.send(bringBack("a", 200*kib)) // the pages now exceed the capacity

	s.format = 5
	s.send(setCapacity(kib))
	s.entry(keyed(1, named))
	s.send(txnStep(message.COMMITPREPARED, 1))
	s.send(change(setKey(key("c"), 16)))
	s.upgrade()
	s.send(setCapacity(kib))
}

// freezeWithLeases sends each kind of request to a company that has leases, and is frozen for a snapshot.
func freezeWithLeases(s *script) {
	s.beginCompany(64 * kib)
	shared := s.send(malloc(message.PageSize)).Address
	owned := s.send(malloc(message.PageSize)).Address
	s.send(lease(shared, 0))
	token := s.send(lease(owned, message.Exclusive|message.WriteBack)).Token
	s.snapshot()

	hold := message.Message{Op: message.SNAP, Value: message.SnapHold, Token: 5, Length: 1000}
	byHolder := write(owned, []byte("written back"))
	byHolder.Token = token
	s.sendAll(hold, write(owned, []byte("blocked")), byHolder, endLease(token), hold)
	s.snapshot()

	s.sendAll(write(owned, []byte("frozen")), lease(owned, 0), lease(owned, message.Exclusive), txnStep(message.ABORT, 1))
	s.capture() // another snapshot, which has to wait
	s.wait(1000)
	s.send(malloc(16))
}

// writeBackDocuments has a leader log the documents that it has changed in its memory.
func writeBackDocuments(s *script) {
	const answersSince = 6 // the first format whose rows carry the replies that the leader has given
	s.beginCompany(256 * kib)
	pageOut := func(rows []byte) message.PageOutReply {
		return s.entry(message.Message{Op: message.PAGEOUT, Term: s.term, Size: 10, Data: rows})[0].PageOutReply()
	}

	first := pageOut(nil).After + 1
	var answers []company.LiveAnswer
	if s.format >= answersSince {
		answers = []company.LiveAnswer{{Client: clientID(1), Seq: 1, Low: 1, Value: 1, Length: first}}
	}
	stored := (&document.Stored{Document: *document.New("doc")}).Append(nil)
	rows := company.AppendWriteBack(nil, message.FeedRow{Key: key("a"), Version: first, Edit: stored}, answers)
	rows = company.AppendWriteBack(rows, message.FeedRow{Key: key("b"), Version: first + 1, Edit: stored}, nil)
	rows = company.AppendWriteBack(rows, message.FeedRow{Key: key("c"), Version: first + 2, Before: 1, Edit: stored}, nil)
	pageOut(rows)
	s.entry(keyed(1, change(dropKey(key("a")))))
	s.snapshot()

	// The next leader gives all keys of the table new versions.
	s.term++
	s.entry(message.Message{Op: message.TERM, Term: s.term})
	pageOut(company.AppendWriteBack(nil, message.FeedRow{Key: []byte(tableID)}, nil))
}

// moveKeysOut hands half of a table's slots over to another company.
func moveKeysOut(s *script) {
	const keys = 12
	s.beginCompany(256 * kib)
	putAll := func() {
		for n := range keys {
			s.send(change(setKey(key(n), 100)))
		}
	}
	putAll()

	record := placementRecord(0)
	record.Data = slots.Initial(slots.Layout{Companies: 3}).Append(nil)
	all := lockRange()
	s.send(prepare(1, record, message.Item{Kind: message.MoveKeys, Key: all.Key, Last: all.Last}))
	s.snapshot()
	s.send(txnStep(message.COMMITPREPARED, 1))
	putAll()

	// A key arrives with its version and its deadline.
	arriving := setKey(key(0), 10)
	arriving.Version, arriving.Deadline = 5000, startTime+60_000
	s.send(change(arriving))
}

// compactValues deletes most values, and moves the rest together.
func compactValues(s *script) {
	s.beginCompany(512 * kib)
	var puts, removals, survivors []message.Item
	for n := range 128 {
		puts = append(puts, setKey(key(n), 1000))
		if n%8 == 0 {
			survivors = append(survivors, checkKey(key(n), 0))
		} else {
			removals = append(removals, dropKey(key(n)))
		}
	}
	s.sendAll(change(puts...), change(removals...))

	s.entry(message.Message{Op: message.COMPACT, Data: encodeItems(survivors...)})
	s.entry(message.Message{Op: message.COMPACT})
	s.send(malloc(100 * kib))
}

// exceedReserve brings keys back until they have used up the reserve.
func exceedReserve(s *script) {
	s.beginCompany(256 * kib)
	s.send(change(editKey(key("doc"), 0, changeEntry(document.Insert, 1, 0, 10))))
	s.send(change(setKey(key(0), 150*kib)))
	for n := range 4 {
		s.send(bringBack(fmt.Sprint("large-", n), 940*kib))
	}

	// Each round tries the changes that a full company accepts: a swap of two keys, and an edit that only grows the history.
	for n := range 9 {
		s.send(bringBack(fmt.Sprint("small-", n), 64*kib))
		s.send(prepare(n+1, dropKey(key(0)), setKey(key(1), 150*kib)))
		s.send(txnStep(message.ABORT, n+1))
		s.send(change(editKey(key("doc"), n+1, changeEntry(document.Modify, 1, n+1, 10))))
		s.send(takeLock(fmt.Sprint(n)))
	}
}

// exceedPartSize prepares transactions of the largest sizes, which grow when the company fills in a key's deadline.
func exceedPartSize(s *script) {
	s.beginCompany(32 * mib)
	expiring := setKey(key("expiring"), 1)
	expiring.TTL = 60_000
	s.send(change(expiring))

	for n, size := range []int{message.MaxData, message.MaxTxBytes} {
		update := setKey(key("expiring"), 1)
		update.KeepDeadline = true
		items := []message.Item{update}
		for i := range size / (512 * kib) {
			items = append(items, setKey(key(i), 512*kib))
		}
		excess := len(encodeItems(items...)) - size
		items[1].Data = items[1].Data[excess:]

		s.send(prepare(n+1, items...))
		s.send(txnStep(message.ABORT, n+1))
	}
}
