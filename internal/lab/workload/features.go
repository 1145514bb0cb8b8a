package workload

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"time"

	"dmalloc/client"
	"dmalloc/internal/lab/history"
	"dmalloc/message"
)

// feature describes a workload.
type feature struct {
	name   string
	format int // the oldest cluster format that it runs on
	// setUp creates the cells, and may be called again if it fails.
	setUp func(context.Context, *run) error
	// requests are drawn with equal probability, so a common one is listed twice.
	requests []builder
	// serve starts the watchers and servers that the workload needs. It may be nil.
	serve func(*run)
	// slowdown divides Config.Rate, for a workload whose requests are expensive.
	slowdown int
}

// featureState is what the requests of a workload remember. Set.mu guards it.
type featureState struct {
	lastToken    uint64         // the largest that a lock was granted with
	recreated    time.Time      // when its table was last dropped
	nextSnapshot atomic.Int64   // the earliest time
	frees        atomic.Uint64  // by scenarios
	models       atomic.Uint64  // that have begun
	flags        atomic.Uint64  // words that models have used as flags
	contested    cell           // stands for the lock of the contest in progress
	idle         idleState      // constant after setUp
	regions      []message.Addr // the pages that models use in turn
	vacated      chan *scenario // those whose names can be reused; it has room for all that can run at once
}

// builder makes a request for a cell. It returns nil if the request does not apply to that cell.
type builder func(r *run, c *cell, dice *rand.Rand) *request

// from limits a builder to a cluster format and later ones.
func from(format int64, b builder) builder {
	return on(func(r *run, _ *cell) bool { return r.clusterFormat.Load() >= format }, b)
}

// on limits a builder to the cells that meet a condition.
func on(ok func(*run, *cell) bool, b builder) builder {
	return func(r *run, c *cell, dice *rand.Rand) *request {
		if !ok(r, c) {
			return nil
		}
		return b(r, c, dice)
	}
}

func unused(_ *run, c *cell) bool    { return c.open == 0 }
func filled(_ *run, c *cell) bool    { return c.seen.value != 0 }
func empty(_ *run, c *cell) bool     { return c.seen.value == 0 }
func removable(_ *run, c *cell) bool { return c.words == nil && !c.permanent }
func inMemory(_ *run, c *cell) bool  { return c.words != nil }
func isWord(_ *run, c *cell) bool    { return c.size == 0 }
func hasHTTP(r *run, _ *cell) bool   { return r.cfg.URLs != nil }
func isKey(_ *run, c *cell) bool     { return c.kind == keyCell }

func features() []feature {
	remove := on(removable, removeKey)
	words := []builder{read, read, read, writeWord, on(isWord, swapWord), on(isWord, addToWord)}
	keys := []builder{read, read, read, putKey, putKeyIfAbsent, putKeyIfUnchanged, remove}
	documents := []builder{read, read, read, listDocument, putDocument, appendEntry, appendEntry, appendEntry, on(removable, dropDocument), staleEdits}
	return []feature{
		{"memory", 0, makeWords, words, nil, 1},
		{"ranges", 5, makeRanges, []builder{read, read, writeWord, writeAll}, nil, 4},
		{"names", 6, makeNames, []builder{read, read, mallocNamed, makeBlock, freeByName, freeByName}, nil, 1},
		{"transactions", 5, makeTransactional, []builder{read, read, read, read, remove, remove, on(isKey, putKey), writeAll, writeAll, writeAll,
			on(inMemory, swapGroup), on(inMemory, addToGroup), from(message.UpdateFormat, on(isKey, incrementAll)), addAtomically, addAtomically}, nil, 1},
		{"table keys", 5, makeRecreated, slices.Concat(keys, []builder{putKey, inTransaction(putKey, putKey), recreateTable, race(putKeyIfUnchanged, putKeyIfAbsent)}), nil, 1},
		{"overwrites", 6, makeCrowded, []builder{read, putKey, race(putKeyIfUnchanged, putKeyIfUnchanged, putKeyUnlessTagged)}, nil, 4},
		{"batches", 6, makeKeysAndWords, []builder{read, readBatch, readBatch, writeBatch, writeBatch, remove}, nil, 1},
		{"expiry", 6, makeKeys, []builder{read, read, read, read, putKey, putKeyIfAbsent, putKeyIfUnchanged, putExpiring, putExpiring, putExpiring, remove, removePrefix, expireKey}, nil, 1},
		{"counters", message.UpdateFormat, makeKeys, []builder{read, read, scanKeys, countRows, increment, increment, increment, increment, putExpiring, putKeepingTTL, expireKey, persistKey, remove}, nil, 1},
		{"key watches", 6, makeKeys, slices.Concat(keys, []builder{writeAll, on(removable, removePrefix), putUnread}), watchKeys, 1},
		{"locks", 6, makeLocks, []builder{read, read, acquire, acquire, on(filled, renew), on(filled, release), on(filled, requireLock), contestLock}, nil, 1},
		{"documents", 5, makeDocuments(""), append([]builder{amid(on(removable, inTransaction(appendEntry, putDocument)), appendEntry, read)}, documents...), watchDocuments, 1},
		{"live documents", 5, makeDocuments(message.PagerLive), documents, watchDocuments, 1},
		{"custom pagers", 6, makeDocuments(message.PagerCustom), documents, servePager, 1},
		{"registers", 0, makeRegisters, []builder{read, read, read, on(hasHTTP, sumRegister), writeRegister, writeRegister, race(writeRegister), amid(writeRegister, writeRegister, read)}, nil, 1},
		{"leases", 0, makeLeased, slices.Concat(words, []builder{takeLease, writeLeased, writeLeased, releaseLease, syncLease,
			from(5, swapGroup), amid(from(5, writeAll), takeLease, read), from(6, readBatch), from(6, writeBatch)}), nil, 1},
		{"rows", 6, makeRows(12, 4), []builder{read, countRows, exportRows, exportRows, writeRows, writeRows, amid(writeRows, read), addToRows}, nil, 1},
		{"drops", 6, makeRows(40), []builder{read, countRows, exportRows, on(filled, dropRows), on(empty, refillRows)}, nil, 3},
		{"imports", 6, makeBulk, []builder{changeBulk}, nil, 6},
		{"values", 5, makeValues, []builder{read, read, read, loadValue, loadValue, loadValue, remove}, nil, 2},
		{"files", 6, makeFiles, []builder{read, read, read, loadValue, loadValue, remove}, nil, 5},
		{"deadlines", 6, makeKeys, []builder{on(unused, raceDeadline)}, nil, 3},
		{"scenarios", 6, makeScratch, []builder{play("batch malloc", mallocInBatch), play("transactional malloc", mallocInTransaction), play("renaming", renaming),
			from(message.AccessByNameFormat, play("late access by name", lateAccess)),
			play("key conditions", keyConditions), play("copying", copying), play("fencing", fencing), play("fencing", fencing),
			play("labels", labels), play("repeated malloc", repeatedMalloc), play("renewing", renewing),
			play("document conditions", inNamespace(documentConditions)), play("editing", inNamespace(editing))}, nil, 8},
		{"model", message.UpdateFormat, makeModel, modelOf((*model).changeKey, (*model).changeKey, (*model).scan, (*model).putBatch, (*model).removePrefix,
			(*model).changeMemory, (*model).transaction, (*model).transaction, (*model).atomically, (*model).atomically,
			(*model).writeBatch, (*model).writeSkew, (*model).writeSkew, (*model).startWatch), nil, 3},
		{"leased model", message.UpdateFormat, makeModel, modelOf((*model).lease, (*model).lease, (*model).recall, (*model).recall, (*model).sync, (*model).verify, (*model).transaction), nil, 6},
		{"idle keys", 6, makeIdle, []builder{alone(play("idle keys", checkIdle))}, nil, 20},
		{"preallocation", 6, makeScratch, []builder{play("preallocation", preallocated), play("repeated malloc", repeatedMalloc),
			from(message.RunTransactionsFormat, play("slow blocks", slowBlocks))}, nil, 10},
		{"jobs", 6, makeScratch, []builder{play("jobs", jobs)}, nil, 100},
		{"snapshots", 6, makeScratch, []builder{alone(play("snapshots", snapshots))}, nil, 400},
		{"busy document", message.DedupFormat, makeDocuments(""), []builder{alone(play("busy document", busyDocument))}, nil, 200},
	}
}

// Names lists the workloads.
func Names() []string { return mapped(features(), func(f feature) string { return f.name }) }

// kind says what holds a cell's number.
type kind int

const (
	wordCell     kind = iota // 8 bytes of memory
	groupCell                // words in several companies, which only transactions use, and always all of them
	keyCell                  // a key of a table; 0 if it does not exist
	documentCell             // the sum of the numbers in a document's entries
	nameCell                 // the address of the allocation that has a name
	lockCell                 // the token of a lock
	registerCell
	valueCell // a key whose value has a size that depends on the number, or a file, which counts as 1
	rowsCell  // keys that transactions change together (rows.go)
	bulkCell  // keys that imports and removals change in steps (bulk.go)
)

// cell is one object of a workload, with its history.
type cell struct {
	kind      kind
	name      string // of the key, document, allocation or lock; otherwise for people
	words     []message.Addr
	register  uint64
	size      int    // the number of its keys, or of the letters that follow its word
	file      []byte // the only value that it can have, in a table with content keys
	permanent bool   // no request removes it
	live      bool   // it is acknowledged before it is replicated
	dropped   bool   // its table is dropped now and then
	roams     bool   // it depends on more than the company that stores it now

	// Set.mu guards these.
	ops    []history.Op
	denied []history.Op // the latest calls that are not in ops because their errors said that nothing was changed
	open   int          // requests in progress
	seen   observation  // the latest, for conditional requests
	bulk   bulkState
	tag    message.Tag // of an acknowledged write of a register
	tagged int64       // when that write began
	edits  []string    // the IDs of the acknowledged inserts into a permanent document
}

// observation is what a reply has shown of a cell.
type observation struct{ value, version uint64 }

// read makes the plain read of any cell.
func read(r *run, c *cell, dice *rand.Rand) *request {
	return [...]builder{wordCell: readWord, groupCell: readGroup, keyCell: getKey, documentCell: getDocument, nameCell: lookUpName,
		lockCell: getLock, registerCell: readRegister, valueCell: saveValue, rowsCell: listRows, bulkCell: readBulk}[c.kind](r, c, dice)
}

// addCells adds n cells of a kind, named by a prefix and a number of two digits.
func (r *run) addCells(k kind, prefix string, n int) []*cell {
	for i := range n {
		r.cells = append(r.cells, &cell{kind: k, name: fmt.Sprintf("%s%02d", prefix, i)})
	}
	return r.cells[len(r.cells)-n:]
}

// storedIn reports whether recovering a company may lose changes of a cell.
func (r *run) storedIn(ctx context.Context, h *client.Heap, c *cell, company message.CompanyID) (bool, error) {
	switch {
	case c.roams:
		return true, nil
	case c.kind == wordCell:
		home, _ := c.words[0].Company()
		return home == company, nil
	case c.kind == keyCell || c.kind == valueCell || c.kind == documentCell:
		home, err := h.TablePlace(ctx, r.object, c.name)
		return home == company, err
	}
	return c.kind == lockCell && company == lockCompany, nil
}
