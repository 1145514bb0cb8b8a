package workload

import (
	"context"
	crand "crypto/rand"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"dmalloc/client"
	"dmalloc/internal/command/multistep"
	"dmalloc/internal/lab/history"
	"dmalloc/message"
)

// This file has the workload "imports". A bulkCell is a set of keys with a common prefix. An import fills it, and a removal of
// the prefix empties it, one request at a time. The cell's value is the number in the imported rows, or 0 if it is empty.
//
// Neither request is atomic, so the history has two operations for each. The first (Discard) makes the cell's value unknown. The
// second follows only a success, and writes the new value. This detects a request that continues after a restore, because the
// cell then has neither the request's result nor the snapshot's value.
//
// The messages of a failed request may arrive at any later time. So that they cannot overwrite newer rows, each import uses its
// own keys, which sort between those of the other imports.
//
// A read is meaningful only while the cell is settled: no import or removal is in progress, and the last one has a known outcome.
// bulkState tracks that. changeBulk chooses a request, sendBulk sends it, recordBulk adds it to the history, and readBulk reads.

// bulkPause is the longest pause of the client Set.slower at one message. Such slow requests are nearly always in progress, at
// little cost.
const bulkPause = 200 * time.Millisecond

// bulkState is the progress of the requests on a bulkCell.
type bulkState struct {
	begun   int              // how many imports and removals have begun
	settled int              // the value of begun when the cell was last settled, so the two are equal while it is
	failed  map[uint64]bool  // the values of the imports whose rows may still arrive
	repeat  func(*rand.Rand) // sends an earlier request again; may be nil
}

// makeBulk creates many cells, so that most are settled in any snapshot, and fills two thirds of them.
func makeBulk(ctx context.Context, r *run) error {
	err := makeTable(ctx, r.heaps[0], r.object, "text", "text")
	for i, c := range r.addCells(bulkCell, "b", 12) {
		c.size = 20    // keys
		c.roams = true // its keys are in several companies
		c.bulk.failed = map[uint64]bool{}
		if err == nil && i%3 > 0 {
			err = r.preset(ctx, importRows(r, c)) // performs the import, and records it in the history
		}
	}
	return err
}

// imported returns the rows that an import of the value v writes. Each key ends with v.
func (c *cell) imported(v uint64) (all []row) {
	value := string(padded(v, largestRow))
	for i := range c.size {
		all = append(all, row{fmt.Sprintf("%s-%d", c.key(i), v), value})
	}
	return all
}

// newestImport returns the value that the rows represent: that of the newest import among them that has not failed.
func (r *run) newestImport(c *cell, rows []row) reply {
	r.mu.Lock()
	defer r.mu.Unlock()

	imports := map[uint64][]row{}
	newest := uint64(0)
	for _, x := range rows {
		suffix := x.key[strings.LastIndex(x.key, "-")+1:]
		v := parseNumber([]byte(suffix)).values[0]
		if !c.bulk.failed[v] {
			imports[v] = append(imports[v], x)
			newest = max(newest, v)
		}
	}
	return numberOf(imports[newest], c.imported) // torn unless these are exactly the rows of that import
}

// readBulk lists a cell's keys. The answer is inconclusive if it overlaps a change, or follows one with an unknown outcome.
func readBulk(r *run, c *cell, rng *rand.Rand) *request {
	settled := c.bulk.settled // if begun equals this after the read, no change was in progress or has begun meanwhile
	cut := rng.IntN(c.size)   // where pagedRows splits the listing
	ifSettled := func(a reply, complete bool) reply {
		r.mu.Lock()
		defer r.mu.Unlock()
		if c.bulk.begun != settled || !complete {
			return inconclusive()
		}
		return a
	}
	scan := func(ctx context.Context, h *client.Heap) (reply, error) {
		rows, err := r.pagedRows(ctx, h, c, cut)
		return r.newestImport(c, rows), err
	}

	viaHTTP := newHTTP("GET /v1/tables/%s?values=true&prefix=%s", r.object, c.name).withParser(func(x *response) reply {
		a := r.newestImport(c, plainRows(x.Keys...))
		return ifSettled(a, x.Next == "") // Next is set if the listing has more pages
	})
	viaGo := func(ctx context.Context, h *client.Heap) (reply, error) {
		// scan makes two listings, and a restore may come between them. With this context, the second one then fails.
		a, err := scan(multistep.Begin(ctx), h)
		return ifSettled(a, true), err
	}
	q := readRows(c, "scan in pages", viaHTTP, viaGo)
	q.inSnapshot = scan // a snapshot does not change, so its reader needs no ifSettled
	q.slow = false      // unlike other reads of rows, it is not diverted to the slow client
	return q
}

// importRows imports a new value as a CSV file.
func importRows(r *run, c *cell) *request {
	v := r.value()
	file := "key,value\n"
	for _, x := range c.imported(v) {
		file += x.key + "," + x.value + "\n"
	}
	return &request{
		name:  "import",
		cells: []*cell{c},
		op:    history.Op{Do: history.Write, Arg: v},
		viaGo: func(ctx context.Context, h *client.Heap) (reply, error) {
			x, err := h.ImportTable(ctx, r.object, strings.NewReader(file), client.ImportOptions{})
			if err == nil && int(x.Keys) != c.size {
				r.addFinding(history.Defect, "an import of %d rows reported %d", c.size, x.Keys)
			}
			return reply{}, err
		},
		viaHTTP: newHTTP("POST /v1/import/%s", r.object).withBody("%s", file),
	}
}

// changeBulk reads a cell, and then fills or empties it. It chooses the cell itself, uniformly, and needs one that no other
// request is using.
func changeBulk(r *run, _ *cell, rng *rand.Rand) *request {
	c := r.cells[rng.IntN(len(r.cells))]
	if c.open > 0 {
		return nil
	}
	return &request{
		name:  "import or remove",
		cells: []*cell{c},
		script: func(rng *rand.Rand) {
			q := removePrefix(r, c, rng)
			a, err := r.build(read, c, rng)
			if err == nil && a == (reply{}) { // the cell is empty
				q = importRows(r, c)
			}
			r.sendBulk(q, c, rng)
		},
	}
}

// sendBulk makes one attempt at an import or a removal, usually through the slower client. One in eight has so short a timeout
// that it is likely to be abandoned, and two in eight go over HTTP with an idempotency key. Afterwards sendBulk repeats the
// cell's previous request, if that had a key.
func (r *run) sendBulk(q *request, c *cell, rng *rand.Rand) {
	by := caller{heap: r.slower}
	timeout := r.cfg.Patience / 2
	if n := rng.IntN(8); n == 0 {
		timeout = time.Duration(1 + rng.Int64N(int64(5*bulkPause)))
	} else if n < 3 && r.cfg.URLs != nil {
		by = caller{key: crand.Text()}
	}

	r.mu.Lock()
	c.bulk.begun++
	r.mu.Unlock()
	call := r.clock.Stamp()
	a, err := r.attempt(r.serving, q, by, timeout, rng)
	r.recordBulk(q, c, call, err)

	if c.bulk.repeat != nil {
		c.bulk.repeat(rng)
	}

	// Count a success, and prepare its repeat, which the next call sends.
	c.bulk.repeat = nil
	if err == nil {
		r.count(q, by, a, 1)
		r.tally(q.name, 1)
	}
	if err == nil && by.key != "" {
		q.unrecorded = true // recordBulk has recorded it, and its repeat must add nothing to the history
		c.bulk.repeat = func(rng *rand.Rand) { r.repeat(q, by, call, a, rng) }
	}
}

// recordBulk checks the error of an import or a removal that began at the stamp call, and adds the request to the cell's
// history. What it adds depends on the outcome:
//
//	the error says that nothing was changed   nothing
//	success                                   a Discard at the start, then a Write; the cell is settled
//	stopped by a restore                      only the Discard at the start; the cell is settled
//	any other failure                         a Discard at the start, and one at the end; the cell stays unsettled
func (r *run) recordBulk(q *request, c *cell, call int64, err error) {
	code := message.CodeOf(err)
	expected := transient(err) || code == message.TooOld || (code == message.OutOfMemory && r.mayBeFull(call))
	if err != nil && !expected {
		r.addFinding(history.Defect, "%s of %s failed with %s, which no fault explains: %v", q.name, c.name, code, err)
	}
	if DeniesEffect(err) {
		r.recordDeniedBulk(q, c, call, err)
		return
	}

	// A request that a restore has stopped fails with TooOld. None of its steps may take effect after the restore.
	stopped := code == message.TooOld && r.rolledBack(call)

	// The first operation makes the cell's value unknown. It normally takes place at the instant of the call. But if a rollback
	// overlaps the request and has not stopped it, all of the request may have come after that rollback. The operation then lasts
	// into the rollback's window, so that the checker can put the two in either order.
	first := history.Op{Do: history.Discard, Call: call, Return: call, Via: q.name + " begins"}
	r.mu.Lock()
	laterRollback := func(w *window) bool { return w.cause == rollback && w.end > call }
	if i := slices.IndexFunc(r.windows, laterRollback); i >= 0 && !stopped {
		first.Return = max(call, r.windows[i].call+1)
	}
	if err == nil || stopped {
		c.bulk.settled = c.bulk.begun
	} else {
		c.bulk.failed[q.op.Arg] = q.op.Arg != 0 // a removal has the Arg 0, and leaves no rows to ignore
	}
	r.mu.Unlock()

	r.addOp(c, first)

	// The second operation writes the new value or, after a failure, leaves the value unknown.
	end := r.clock.Stamp()
	if err == nil {
		r.addOp(c, history.Op{
			Do:     history.Write,
			Arg:    q.op.Arg,
			Call:   min(first.Return+1, end), // after the Discard, which would otherwise be able to hide this value
			Return: end,
			Via:    q.name,
		})
	} else if !stopped {
		r.addOp(c, history.Op{Do: history.Discard, Call: end, Return: end, Via: q.name + ": " + code.String()})
	}
}

// recordDeniedBulk leaves a request out of the history, because its error says that nothing was changed.
func (r *run) recordDeniedBulk(q *request, c *cell, call int64, claim error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.counts.Denied++
	c.noteDenied(history.Op{Do: history.Discard, Call: call, Return: history.Forever, Via: q.name}, claim)

	// The request has changed nothing, so the cell is settled if it was before.
	wasSettled := c.bulk.settled == c.bulk.begun-1
	if wasSettled {
		c.bulk.settled = c.bulk.begun
	}
}
