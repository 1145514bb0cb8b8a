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
	name string
	// setUp creates the cells, and may be called again if it fails.
	setUp func(context.Context, *run) error
	// requests are drawn with equal probability, so a common one is listed twice.
	requests []builder
	// serve starts the watchers and servers that the workload needs. It may be nil.
	serve func(*run)
	// slowdown divides Config.Rate, for a workload whose requests are expensive.
	slowdown int
}

// featureState is what the requests of a workload remember. Each field serves only the workloads that need it. Set.mu guards the
// fields that are not atomic or a channel.
type featureState struct {
	lastToken    uint64         // the largest token that a lock was granted with
	recreated    time.Time      // when its table was last dropped
	nextSnapshot atomic.Int64   // the earliest time for a scenario's next snapshot
	frees        atomic.Uint64  // counts the frees of scenarios
	models       atomic.Uint64  // counts the models that have begun
	flags        atomic.Uint64  // counts the words that models have used as flags (model_skew.go)
	contested    cell           // stands for the lock of the contest in progress (waiters.go)
	idle         idleState      // constant after setUp
	regions      []message.Addr // the pages that models use in turn
	vacated      chan *scenario // finished scenarios whose names can be reused; it has capacity for all that can run at once
}

// builder makes a request for a cell. It returns nil if the request does not apply to that cell. It runs with Set.mu held.
type builder func(r *run, c *cell, rng *rand.Rand) *request

// onlyIf limits a builder to the cells that meet a condition.
func onlyIf(ok func(*run, *cell) bool, b builder) builder {
	return func(r *run, c *cell, rng *rand.Rand) *request {
		if !ok(r, c) {
			return nil
		}
		return b(r, c, rng)
	}
}

// Conditions for onlyIf. filled and empty go by the value that was last seen, which may be out of date.

func unused(_ *run, c *cell) bool    { return c.open == 0 }
func filled(_ *run, c *cell) bool    { return c.seen.value != 0 }
func empty(_ *run, c *cell) bool     { return c.seen.value == 0 }
func removable(_ *run, c *cell) bool { return c.words == nil && !c.permanent }
func inMemory(_ *run, c *cell) bool  { return c.words != nil }
func isWord(_ *run, c *cell) bool    { return c.size == 0 } // no letters follow its word
func hasHTTP(r *run, _ *cell) bool   { return r.cfg.URLs != nil }
func isKey(_ *run, c *cell) bool     { return c.kind == keyCell }

// features lists all workloads.
func features() []feature {
	return slices.Concat(cellFeatures(), scenarioFeatures())
}

// cellFeatures lists the workloads that are checked mainly through the histories of their cells. Three functions combine
// builders: race sends several changes at once, interleave sends other requests between the steps of a slow change, and
// inTransaction makes a change within a transaction.
func cellFeatures() []feature {
	remove := onlyIf(removable, removeKey)
	words := []builder{read, read, read, writeWord, onlyIf(isWord, swapWord), onlyIf(isWord, addToWord)}
	keys := []builder{read, read, read, putKey, putKeyIfAbsent, putKeyIfUnchanged, remove}
	documents := []builder{
		read, read, read, listDocument,
		putDocument, appendEntry, appendEntry, appendEntry, onlyIf(removable, dropDocument), staleEdits,
	}

	return []feature{
		{
			name:     "memory",
			setUp:    makeWords,
			requests: words,
			slowdown: 1,
		},
		{
			name:     "ranges",
			setUp:    makeRanges,
			requests: []builder{read, read, writeWord, writeAll},
			slowdown: 4,
		},
		{
			name:     "names",
			setUp:    makeNames,
			requests: []builder{read, read, mallocNamed, makeBlock, freeByName, freeByName},
			slowdown: 1,
		},
		{
			name:  "transactions",
			setUp: makeTransactional,
			requests: []builder{
				read, read, read, read,
				remove, remove, onlyIf(isKey, putKey),
				writeAll, writeAll, writeAll, onlyIf(isKey, writeOversized),
				onlyIf(inMemory, swapGroup), onlyIf(inMemory, addToGroup),
				onlyIf(isKey, incrementAll),
				addAtomically, addAtomically,
			},
			slowdown: 1,
		},
		{
			name:  "table keys",
			setUp: makeRecreated,
			requests: slices.Concat(keys, []builder{
				putKey, inTransaction(putKey, putKey), recreateTable, race(putKeyIfUnchanged, putKeyIfAbsent),
			}),
			slowdown: 1,
		},
		{
			name:     "overwrites",
			setUp:    makeCrowded,
			requests: []builder{read, putKey, race(putKeyIfUnchanged, putKeyIfUnchanged, putKeyUnlessTagged)},
			slowdown: 4,
		},
		{
			name:     "batches",
			setUp:    makeKeysAndWords,
			requests: []builder{read, readBatch, readBatch, writeBatch, writeBatch, remove},
			slowdown: 1,
		},
		{
			name:  "expiry",
			setUp: makeKeys,
			requests: []builder{
				read, read, read, read,
				putKey, putKeyIfAbsent, putKeyIfUnchanged,
				putExpiring, putExpiring, putExpiring,
				remove, removePrefix, expireKey,
			},
			slowdown: 1,
		},
		{
			name:  "counters",
			setUp: makeKeys,
			requests: []builder{
				read, read, scanKeys, countRows,
				increment, increment, increment, increment,
				putExpiring, putKeepingTTL, expireKey, persistKey, remove,
			},
			slowdown: 1,
		},
		{
			name:     "key watches",
			setUp:    makeKeys,
			requests: slices.Concat(keys, []builder{writeAll, onlyIf(removable, removePrefix), putUnread}),
			serve:    watchKeys,
			slowdown: 1,
		},
		{
			name:  "locks",
			setUp: makeLocks,
			requests: []builder{
				read, read, acquire, acquire,
				onlyIf(filled, renew), onlyIf(filled, release), onlyIf(filled, requireLock),
				contestLock,
			},
			slowdown: 1,
		},
		{
			name:  "documents",
			setUp: makeDocuments(""),
			requests: slices.Concat(
				[]builder{interleave(onlyIf(removable, inTransaction(appendEntry, putDocument)), appendEntry, read)},
				documents,
			),
			serve:    watchDocuments,
			slowdown: 1,
		},
		{
			name:     "live documents",
			setUp:    makeDocuments(message.PagerLive),
			requests: documents,
			serve:    watchDocuments,
			slowdown: 1,
		},
		{
			name:     "custom pagers",
			setUp:    makeDocuments(message.PagerCustom),
			requests: documents,
			serve:    servePager,
			slowdown: 1,
		},
		{
			name:  "registers",
			setUp: makeRegisters,
			requests: []builder{
				read, read, read, onlyIf(hasHTTP, sumRegister),
				writeRegister, writeRegister, race(writeRegister), interleave(writeRegister, writeRegister, read),
			},
			slowdown: 1,
		},
		{
			name:  "leases",
			setUp: makeLeased,
			requests: slices.Concat(words, []builder{
				takeLease, writeLeased, writeLeased, releaseLease, syncLease,
				swapGroup, interleave(writeAll, takeLease, read),
				readBatch, writeBatch,
			}),
			slowdown: 1,
		},
		{
			name:  "rows",
			setUp: makeRows(12, 4),
			requests: []builder{
				read, countRows, exportRows, exportRows,
				writeRows, writeRows, interleave(writeRows, read), addToRows,
			},
			slowdown: 1,
		},
		{
			name:     "drops",
			setUp:    makeRows(40),
			requests: []builder{read, countRows, exportRows, onlyIf(filled, dropRows), onlyIf(empty, refillRows)},
			slowdown: 3,
		},
		{
			name:     "imports",
			setUp:    makeBulk,
			requests: []builder{changeBulk},
			slowdown: 6,
		},
		{
			name:     "values",
			setUp:    makeValues,
			requests: []builder{read, read, read, loadValue, loadValue, loadValue, remove},
			slowdown: 2,
		},
		{
			name:     "files",
			setUp:    makeFiles,
			requests: []builder{read, read, read, loadValue, loadValue, remove},
			slowdown: 5,
		},
		{
			name:     "deadlines",
			setUp:    makeKeys,
			requests: []builder{onlyIf(unused, raceDeadline)},
			slowdown: 3,
		},
	}
}

// scenarioFeatures lists the workloads that consist of scenarios, which check their own answers. play makes a builder of a
// scenario, modelOf makes one that runs the given steps in random order, and alone lets only one run at a time.
func scenarioFeatures() []feature {
	return []feature{
		{
			name:  "scenarios",
			setUp: makeScratch,
			requests: []builder{
				play("batch malloc", mallocInBatch),
				play("transactional malloc", mallocInTransaction),
				play("renaming", renaming),
				play("late access by name", lateAccess),
				play("stale handle", staleHandle),
				play("key conditions", keyConditions),
				play("copying", copying),
				play("fencing", fencing),
				play("fencing", fencing),
				play("labels", labels),
				play("repeated malloc", repeatedMalloc),
				play("renewing", renewing),
				play("expiring", expiring),
				play("document conditions", inNamespace(documentConditions)),
				play("editing", inNamespace(editing)),
			},
			slowdown: 8,
		},
		{
			name:  "model",
			setUp: makeModel,
			requests: modelOf(
				(*model).changeKey, (*model).changeKey,
				(*model).scan, (*model).putBatch, (*model).removePrefix,
				(*model).changeMemory,
				(*model).transaction, (*model).transaction,
				(*model).atomically, (*model).atomically,
				(*model).writeBatch,
				(*model).writeSkew, (*model).writeSkew,
				(*model).startWatch,
			),
			slowdown: 3,
		},
		{
			name:  "leased model",
			setUp: makeModel,
			requests: modelOf(
				(*model).lease, (*model).lease,
				(*model).recall, (*model).recall,
				(*model).sync, (*model).verify, (*model).transaction,
			),
			slowdown: 6,
		},
		{
			name:     "idle keys",
			setUp:    makeIdle,
			requests: []builder{alone(play("idle keys", checkIdle))},
			slowdown: 20,
		},
		{
			name:  "preallocation",
			setUp: makeScratch,
			requests: []builder{
				play("preallocation", preallocated),
				play("repeated malloc", repeatedMalloc),
				play("slow blocks", slowBlocks),
				play("stale handle", staleHandle),
			},
			slowdown: 10,
		},
		{
			name:     "jobs",
			setUp:    makeScratch,
			requests: []builder{play("jobs", jobs)},
			slowdown: 100,
		},
		{
			name:     "snapshots",
			setUp:    makeScratch,
			requests: []builder{alone(play("snapshots", snapshots))},
			slowdown: 400,
		},
		{
			name:     "busy document",
			setUp:    makeDocuments(""),
			requests: []builder{alone(play("busy document", busyDocument))},
			slowdown: 200,
		},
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

// cell is one object of a workload, with its history. The workload's setUp fills in the first group of fields. A cell in memory
// holds its number in a word of 8 bytes, which may be followed by filler bytes, called letters.
type cell struct {
	kind      kind
	name      string         // of the key, document, allocation or lock; for other kinds it only appears in findings
	words     []message.Addr // the addresses of its words; nil unless it is a wordCell or a groupCell
	register  uint64         // the address of a registerCell
	size      int            // the number of its keys, or of the letters that follow its word
	file      []byte         // for a file, its only possible content; the key is the hash of that content
	permanent bool           // no request removes it
	live      bool           // its changes are acknowledged before they are replicated, so a leader's failure may lose them
	dropped   bool           // its table is dropped now and then
	roams     bool           // it depends on more than one company, so the recovery of any company may lose its changes

	// Set.mu guards these.
	ops    []history.Op // its history
	denied []history.Op // the latest calls that are not in ops because their errors said that nothing was changed
	open   int          // requests in progress
	seen   observation  // the latest observation, which conditional requests use as their condition
	bulk   bulkState    // only for a bulkCell
	tag    message.Tag  // only for a registerCell: the version of an acknowledged write; later reads must not find a lower one
	tagged int64        // the stamp at which that write began
	edits  []string     // the IDs of the acknowledged inserts into a permanent document
}

// observation is what a reply has shown of a cell.
type observation struct{ value, version uint64 }

// read makes the plain read of any cell.
func read(r *run, c *cell, rng *rand.Rand) *request {
	readers := [...]builder{
		wordCell:     readWord,
		groupCell:    readGroup,
		keyCell:      getKey,
		documentCell: getDocument,
		nameCell:     lookUpName,
		lockCell:     getLock,
		registerCell: readRegister,
		valueCell:    saveValue,
		rowsCell:     listRows,
		bulkCell:     readBulk,
	}
	return readers[c.kind](r, c, rng)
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
	// Of the remaining kinds, registers are unaffected by a recovery, locks are all in LockCompany, and the others roam.
	return c.kind == lockCell && company == LockCompany, nil
}
