package slots_test

import (
	"bytes"
	"fmt"
	"strings"
	"testing"

	"dmalloc/internal/core/company"
	"dmalloc/internal/core/tables/slots"
	"dmalloc/message"
)

// fill puts n keys with values of a size, or as many as fit, and returns them.
func (w *world) fill(name string, n, size int) (keys [][]byte) {
	for i := range n {
		key := storedKey(1, fmt.Sprintf("%s%06d", name, i))
		if w.put(key, make([]byte, size)).Status == message.Done {
			keys = append(keys, key)
		}
	}
	return keys
}

// keyIn returns a key of the table that a company owns.
func (w *world) keyIn(c message.CompanyID, name string) []byte {
	for i := 0; ; i++ {
		key := storedKey(1, fmt.Sprint(name, i))
		if owner, _ := w.find(1, key); owner == c {
			return key
		}
	}
}

func (w *world) setCapacity(capacity uint64, all ...message.CompanyID) {
	w.capacity = capacity
	for _, c := range all {
		w.all[c] = company.New(w.config(c))
	}
}

func (w *world) setMarker(c message.CompanyID, kind uint64, coverage uint8) *message.Message {
	return w.do(c, request(message.CHANGE, message.Item{Kind: message.SetKey, Route: coverage, Key: slots.MarkerKey(prefix), Value: kind}))
}

// interrupted runs a mover, and calls f after each of its batches.
func (w *world) interrupted(batchKeys uint64, f func()) error {
	mv := w.alone().mover(batchKeys)
	mv.Progress = func(_, _ uint64) { f() }
	return mv.Move()
}

func TestMoveTakesFewBatches(t *testing.T) {
	w := newWorld(t, 0, false)
	keys := w.fill("k", 6000, 10)
	moving, batches := len(w.rows(1)), 0
	w.begin(1, 3, w.table.SlotsOf(1))
	mv := w.alone().mover(0)
	var moved uint64
	mv.Progress = func(keys, _ uint64) { moved, batches = keys, batches+1 }
	w.must(mv.Move())
	if want := moving/1024 + 1; int(moved) != moving || batches != want || len(w.rows(3)) != moving {
		t.Errorf("moved %d keys in %d batches, want %d in %d", moved, batches, moving, want)
	}
	w.end()
	w.verify(keys[:50])
	w.checkMap()
}

func TestMoveLargestKeysAndValues(t *testing.T) {
	w := newWorld(t, 0, true)
	values := map[string][]byte{}
	for i := range 6 {
		name := fmt.Sprint(i) + strings.Repeat("\xff", message.MaxKey-len(prefix)-2)
		for _, space := range []byte{1, 3} { // a document and its note, which do not fit into one message
			key := storedKey(space, name)
			values[string(key)] = bytes.Repeat([]byte{byte(i), space}, message.MaxValue/2)
			w.must(w.put(key, values[string(key)]).Err())
		}
	}
	for _, from := range []message.CompanyID{1, 2} {
		w.begin(from, 4, w.table.SlotsOf(from))
		w.finish()
	}
	w.verify(nil)
	for key, value := range values {
		if c, a := w.find(1, []byte(key)); c != 4 || !bytes.Equal(a.Data, value) {
			t.Errorf("key %d in space %d has %d bytes in company %d", key[9], key[8], len(a.Data), c)
		}
	}
}

func TestNoteMovesWithItsDocument(t *testing.T) {
	w := newWorld(t, 0, true)
	keys := w.fill("d", 20, 1)
	for _, key := range keys {
		w.must(w.put(storedKey(3, string(key[9:])), []byte("note")).Err())
	}
	own := request(message.CHANGE, message.Item{Kind: message.SetKey, Key: storedKey(3, ""), Data: []byte("of the company")})
	w.must(w.do(1, own).Err())
	w.begin(1, 3, w.table.SlotsOf(1))
	w.must(w.interrupted(1, func() {
		for _, key := range keys {
			document, _ := w.find(1, key)
			if note, _ := w.find(1, storedKey(3, string(key[9:]))); note != document {
				t.Fatalf("%q is in company %d, but its note is in company %d", key, document, note)
			}
		}
	}))
	if w.getAt(1, storedKey(3, "")).Length == 0 || w.do(1, own).Status != message.Done {
		t.Error("the company's own note has moved")
	}
}

func TestFullCompanies(t *testing.T) {
	w := newWorld(t, 0, false)
	w.setCapacity(128<<10, 3)
	w.setCapacity(256<<10, 1, 2, 4)
	keys := w.fill("k", 700, 1000)
	for _, size := range []int{100, 0} {
		w.fill(fmt.Sprint("rest", size), 400, size)
	}
	if a := w.put(w.keyIn(1, "one more"), nil); a.Status != message.OutOfMemory {
		t.Fatalf("company 1 is not full: %v", a.Err())
	}

	w.begin(1, 3, w.table.SlotsOf(1))
	if err := w.alone().mover(16).Move(); message.CodeOf(err) != message.OutOfMemory || len(w.rows(3)) == 0 {
		t.Fatalf("a move into a smaller company has moved %d keys, and returned %v", len(w.rows(3)), err)
	}
	w.verify(keys)
	w.must(w.put(w.keyIn(1, "one more"), make([]byte, 1000)).Err())

	w.fill("z", 700, 1000) // writers take the space that the move has freed
	stored := len(w.rows(1)) + len(w.rows(3))
	w.cancel()
	w.finish()
	if len(w.rows(1)) != stored || len(w.rows(3)) != 0 {
		t.Fatalf("after the cancellation the companies have %d and %d keys, want %d and 0", len(w.rows(1)), len(w.rows(3)), stored)
	}

	w.begin(1, 4, w.table.SlotsOf(1)[:80])
	w.finish()
	w.verify(keys)
	w.checkMap()
}

// Writers refill the source while more than its reserve is away. The keys must still come back, and be able to leave again.
func TestCancellationExceedsReserve(t *testing.T) {
	w := newWorld(t, 0, false)
	w.setCapacity(5<<20, 3)
	w.setCapacity(6<<20, 1)
	w.setCapacity(16<<20, 4)
	fillSource := func(name string) (keys [][]byte) {
		for i := 0; ; i++ {
			key := w.keyIn(1, fmt.Sprint(name, i, "-"))
			if w.put(key, make([]byte, 64<<10)).Status != message.Done {
				return keys
			}
			keys = append(keys, key)
		}
	}
	keys := fillSource("k")
	w.begin(1, 3, w.table.SlotsOf(1))
	if err := w.alone().mover(0).Move(); message.CodeOf(err) != message.OutOfMemory {
		t.Fatalf("a move into a smaller company returned %v", err)
	}
	keys = append(keys, fillSource("z")...)
	w.cancel()
	w.finish()
	if used := w.all[1].Status().Used; len(w.rows(1)) != len(keys) || used <= 10<<20 {
		t.Fatalf("company 1 has %d of %d keys in %d bytes, want all, in more than its capacity and reserve", len(w.rows(1)), len(keys), used)
	}
	w.load(1, w.save(1))
	if a := w.put(w.keyIn(1, "one more"), nil); a.Status != message.OutOfMemory {
		t.Errorf("the overfull company has accepted a new key: %v", a.Err())
	}

	w.begin(1, 4, w.table.SlotsOf(1))
	w.finish()
	w.verify(keys)
	w.checkMap()
}

// Transactions that overlap without a gap keep a key locked. The move must still get its turn.
func TestBusyKeyDoesNotStarveMove(t *testing.T) {
	w := newWorld(t, 0, false)
	key := w.keyIn(1, "hot")
	version := w.put(key, []byte("v")).Length
	w.begin(1, 3, w.table.SlotsOf(1))
	var held message.Txn
	a := w.alone()
	a.yield = func() bool {
		next := request(message.PREPARE, message.Item{Kind: message.CheckKey, Key: key, Value: version})
		next.Txn, next.Value = w.newTxn(), 2
		w.do(1, next)
		if !held.IsZero() {
			w.resolve(held, 2, 1)
		}
		held = next.Txn
		return true
	}
	w.must(a.mover(0).Move())
	if c, got := w.find(1, key); c != 3 || got.Length != version {
		t.Errorf("the key has version %d in company %d, want %d in 3", got.Length, c, version)
	}
}

// Between the plan and the lock of a batch, writers may put more into its range than one message holds.
func TestBatchShrinksWhenItsRangeGrows(t *testing.T) {
	w := newWorld(t, 0, false)
	w.begin(1, 3, w.table.SlotsOf(1))
	a, requests := w.alone(), 0
	var keys [][]byte
	a.yield = func() bool {
		if requests++; requests == 7 { // the PREPARE, after five reads and the plan
			keys = w.fill("k", 10, 400_000)
		}
		return true
	}
	w.must(a.mover(0).Move())
	w.end()
	w.verify(keys)
	w.checkMap()
	if len(w.rows(3)) < 3 {
		t.Errorf("only %d keys have moved", len(w.rows(3)))
	}
}

func TestMarkers(t *testing.T) {
	w := newWorld(t, 0, true)
	w.fill("d", 20, 1)
	w.must(w.setMarker(1, slots.MarkerReadOnly, 0).Err())
	w.begin(1, 3, w.table.SlotsOf(1))
	batches := 0
	err := w.interrupted(1, func() {
		if a := w.getAt(3, slots.MarkerKey(prefix)); a.Length == 0 || a.Value != slots.MarkerReadOnly {
			t.Fatal("the new company has keys, but no read-only marker")
		}
		if a := w.setMarker(1, slots.MarkerDropped, 0); a.Status != message.Elsewhere {
			t.Fatalf("a client that does not know the new company can drop the table: %v", a.Err())
		}
		if batches++; batches == 2 {
			w.must(w.setMarker(3, slots.MarkerDropped, 4).Err())
		}
	})
	if message.CodeOf(err) != message.Missing || batches != 2 {
		t.Fatalf("the move returned %v after %d batches, want Missing after 2", err, batches)
	}
	w.must(w.setMarker(1, slots.MarkerDropped, 4).Err())
	for c := range heapCompanies {
		if w.getAt(c, slots.RecordKey(prefix)).Length != 0 {
			t.Errorf("company %d still has a placement record", c)
		}
	}
	w.verify(nil)
}

// After a restore, a client may know of a move that the companies have never seen.
func TestRestoreSendsClientsBack(t *testing.T) {
	w := newWorld(t, 0, false)
	key := w.keyIn(1, "k")
	w.must(w.put(key, []byte("old")).Err())
	table, saved := w.table, map[message.CompanyID][]byte{1: w.save(1), 3: w.save(3)}
	w.begin(1, 3, w.table.SlotsOf(1))
	stale := w.alone().mover(0)
	w.finish()
	version := w.put(key, []byte("new")).Length
	w.table = table
	w.recover(1, saved[1])
	w.recover(3, saved[3])
	if c, a := w.find(3, key); c != 1 || string(a.Data) != "old" || a.Length <= version {
		t.Errorf("company %d has %q at version %d, want company 1, \"old\" and more than %d", c, a.Data, a.Length, version)
	}
	if err := stale.Move(); message.CodeOf(err) != message.Stale || len(w.rows(3)) != 0 {
		t.Errorf("a mover from before the restore returned %v", err)
	}
}

// A restore may come between any two requests of a repair or a move, and the companies may learn of it later than the directory.
// What the mover has read before must not reach the restored companies, not even those that have no record.
func TestRestoreOverlapsMover(t *testing.T) {
	for _, repair := range []bool{true, false} {
		for _, lag := range []int{0, 4, 12} {
			for at := 1; restoreDuring(t, repair, at, lag); at++ {
			}
		}
	}
}

// restoreDuring restores the directory before a mover's request number at, and the companies lag requests later. It returns false
// if the mover has ended before that.
func restoreDuring(t *testing.T, repair bool, at, lag int) bool {
	w := newWorld(t, 0, false)
	keys := w.fill("k", 6, 1)
	w.table.Span = companies
	if !repair {
		w.begin(1, 3, w.table.SlotsOf(1))
	}
	table, saved := w.table, map[message.CompanyID][]byte{}
	for c := range heapCompanies {
		saved[c] = w.save(c)
	}
	run := (*slots.Mover).Move
	if repair {
		w.begin(1, 2, w.table.SlotsOf(1))
		w.finish()
		run = (*slots.Mover).Repair
	} else { // the restore undoes batches of the same move
		w.must(w.alone().mover(0).Move())
	}

	a, requests := w.alone(), 0
	a.yield = func() bool {
		if requests++; requests == at {
			w.table = table
			for c := range heapCompanies {
				w.gen[c] = 1
			}
		}
		if requests == at+lag {
			for c := range heapCompanies {
				w.renew(c, saved[c])
			}
		}
		return true
	}
	err := run(a.mover(0))
	if requests < at {
		return false
	}
	for requests < at+lag {
		a.yield()
	}
	w.must(err)
	w.must(w.alone().mover(0).Repair())
	w.finish()
	for _, key := range keys {
		if c, got := w.find(1, key); got.Length == 0 {
			t.Fatalf("repair %v, restore at request %d, lag %d: company %d has lost %q", repair, at, lag, c, key)
		}
	}
	w.verify(keys)
	w.checkMap()
	return true
}

// The requests that do not follow redirects must not treat a key that has left as absent.
func TestForeignKeys(t *testing.T) {
	w := newWorld(t, 0, true)
	key := w.keyIn(1, "d")
	version := w.put(key, []byte("v")).Length
	w.begin(1, 3, w.table.SlotsOf(1))
	w.finish()
	check := message.Item{Kind: message.CheckKey, Key: key}
	if a := w.do(1, request(message.LOOK, check)); !slots.IsRedirect(a) || a.Value != 3 {
		t.Errorf("LOOK: %v", a.Err())
	}
	check.Value = version
	a := w.do(1, request(message.REFRESH, check))
	if rows, err := message.ParseRefreshRows(a.Data, a.Value); err != nil || len(rows) != 1 || !rows[0].Alone {
		t.Errorf("REFRESH: %+v, %v", rows, err)
	}
	pageOut := message.New(message.PAGEOUT)
	pageOut.Data = message.AppendFeedRow(nil, &message.FeedRow{Key: key, Version: version, Edit: []byte("v")})
	if a := w.do(1, pageOut); !bytes.Equal(a.Data, []byte{company.PageChanged}) {
		t.Errorf("PAGEOUT: %v, %v", a.Data, a.Err())
	}
	if _, free := w.all[1].Version(key); free {
		t.Error("a leader may serve the key from memory")
	}
	w.verify([][]byte{key})
}

// A faulty mover can break the placement, but it must not make a company unloadable.
func TestVerifyFindsForeignKeys(t *testing.T) {
	w := newWorld(t, 0, false)
	w.fill("k", 20, 1)
	saved := w.save(1)
	w.begin(1, 3, w.table.SlotsOf(1))
	w.finish()
	record := w.getAt(1, slots.RecordKey(prefix)).Data
	w.load(1, saved)
	ranges := message.Item{Kind: message.MoveKeys, Key: storedKey(1, ""), Last: storedKey(2, "")}
	if a := w.do(1, request(message.CHANGE, ranges)); a.Status != message.InvalidArgument {
		t.Errorf("a move without a record: %v", a.Err())
	}
	w.must(w.do(1, request(message.CHANGE, message.Item{Kind: message.SetKey, Key: slots.RecordKey(prefix), Data: record})).Err())
	w.load(1, w.save(1))
	if err := w.all[1].Verify(); err == nil || !strings.Contains(err.Error(), "SLOTS1") {
		t.Errorf("Verify returned %v", err)
	}
}
