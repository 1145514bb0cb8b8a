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

// A bulkCell is filled by imports and emptied by removals of its prefix, one at a time. Neither is atomic, so the history has two
// calls for each: the first makes the cell unknown, and the second, after a success, writes it. A request that continues after a
// restore leaves neither its own result nor what the snapshot has.
//
// Messages of a failed request may arrive at any time, so each import has keys of its own, between those of the others.

// bulkPause keeps several requests in progress at all times, at little cost.
const bulkPause = 200 * time.Millisecond

// bulkState is the progress of the requests on a bulkCell.
type bulkState struct {
	begun, settled int              // the numbers of the last request, and of the last one whose outcome is known
	failed         map[uint64]bool  // the values of the imports whose rows may still arrive
	repeat         func(*rand.Rand) // sends an earlier request again; may be nil
}

// makeBulk creates many cells, so that most are settled in any snapshot, and fills two thirds of them.
func makeBulk(ctx context.Context, r *run) error {
	err := makeTable(ctx, r.heaps[0], r.object, "text", "text")
	for i, c := range r.addCells(bulkCell, "b", 12) {
		if c.size, c.roams, c.bulk.failed = 20, true, map[uint64]bool{}; err == nil && i%3 > 0 {
			err = r.preset(ctx, importRows(r, c))
		}
	}
	return err
}

// imported returns the rows of the import of a number.
func (c *cell) imported(v uint64) (all []row) {
	value := string(padded(v, largestRow))
	for i := range c.size {
		all = append(all, row{fmt.Sprintf("%s-%d", c.key(i), v), value})
	}
	return all
}

// newestImport returns the number that some rows stand for.
func (r *run) newestImport(c *cell, rows []row) reply {
	r.mu.Lock()
	defer r.mu.Unlock()
	imports, newest := map[uint64][]row{}, uint64(0)
	for _, x := range rows {
		if v := parsed([]byte(x.key[strings.LastIndex(x.key, "-")+1:])).values[0]; !c.bulk.failed[v] {
			imports[v], newest = append(imports[v], x), max(newest, v)
		}
	}
	return numberOf(imports[newest], c.imported)
}

func readBulk(r *run, c *cell, dice *rand.Rand) *request {
	settled, cut := c.bulk.settled, dice.IntN(c.size)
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
	q := readRows(c, "scan in pages",
		to("GET /v1/tables/%s?values=true&prefix=%s", r.object, c.name).
			reading(func(x *response) reply { return ifSettled(r.newestImport(c, plainRows(x.Keys...)), x.Next == "") }),
		func(ctx context.Context, h *client.Heap) (reply, error) {
			a, err := scan(multistep.Begin(ctx), h) // it is two listings, and a restore may come between them
			return ifSettled(a, true), err
		})
	q.inSnapshot, q.slow = scan, false
	return q
}

func importRows(r *run, c *cell) *request {
	v, file := r.value(), "key,value\n"
	for _, x := range c.imported(v) {
		file += x.key + "," + x.value + "\n"
	}
	return &request{name: "import", cells: []*cell{c}, op: history.Op{Do: history.Write, Arg: v},
		viaGo: func(ctx context.Context, h *client.Heap) (reply, error) {
			x, err := h.ImportTable(ctx, r.object, strings.NewReader(file), client.ImportOptions{})
			if err == nil && int(x.Keys) != c.size {
				r.find(history.Defect, "an import of %d rows reported %d", c.size, x.Keys)
			}
			return reply{}, err
		},
		viaHTTP: to("POST /v1/import/%s", r.object).with("%s", file)}
}

// changeBulk reads a cell, and then fills or empties it.
func changeBulk(r *run, _ *cell, dice *rand.Rand) *request {
	c := r.cells[dice.IntN(len(r.cells))]
	if c.open > 0 {
		return nil
	}
	return &request{name: "import or remove", cells: []*cell{c}, script: func(dice *rand.Rand) {
		q := removePrefix(r, c, dice)
		if a, err := r.build(read, c, dice); err == nil && a == (reply{}) {
			q = importRows(r, c)
		}
		r.sendBulk(q, c, dice)
	}}
}

// sendBulk makes one attempt, which it may abandon, and then repeats an earlier request that had a key.
func (r *run) sendBulk(q *request, c *cell, dice *rand.Rand) {
	by, timeout := caller{heap: r.slower}, r.cfg.Patience/2
	if n := dice.IntN(8); n == 0 {
		timeout = time.Duration(1 + dice.Int64N(int64(5*bulkPause)))
	} else if n < 3 && r.cfg.URLs != nil {
		by = caller{key: crand.Text()}
	}
	r.mu.Lock()
	c.bulk.begun++
	r.mu.Unlock()
	call := r.clock.Stamp()
	a, err := r.attempt(r.serving, q, by, timeout, dice)
	r.recordBulk(q, c, call, err)
	if c.bulk.repeat != nil {
		c.bulk.repeat(dice)
	}
	if c.bulk.repeat = nil; err == nil {
		r.count(q, by, a, 1)
		r.tally(q.name, 1)
	}
	if err == nil && by.key != "" {
		q.unrecorded = true
		c.bulk.repeat = func(dice *rand.Rand) { r.repeat(q, by, call, a, dice) }
	}
}

func (r *run) recordBulk(q *request, c *cell, call int64, err error) {
	code := message.CodeOf(err)
	if err != nil && !transient(err) && code != message.TooOld && (code != message.OutOfMemory || !r.mayBeFull(call)) {
		r.find(history.Defect, "%s of %s failed with %s, which no fault explains: %v", q.name, c.name, code, err)
	}
	if DeniesEffect(err) {
		r.recordDeniedBulk(q, c, call, err)
		return
	}
	stopped := code == message.TooOld && r.rolledBack(call) // so nothing of it may follow the restore
	first := history.Op{Do: history.Discard, Call: call, Return: call, Via: q.name + " begins"}
	r.mu.Lock()
	if i := slices.IndexFunc(r.windows, func(w *window) bool { return w.cause == rollback && w.end > call }); i >= 0 && !stopped {
		first.Return = max(call, r.windows[i].call+1) // its first step may have followed the restore
	}
	if err == nil || stopped {
		c.bulk.settled = c.bulk.begun
	} else {
		c.bulk.failed[q.op.Arg] = q.op.Arg != 0
	}
	r.mu.Unlock()
	r.addOp(c, first)
	if end := r.clock.Stamp(); err == nil {
		r.addOp(c, history.Op{Do: history.Write, Arg: q.op.Arg, Call: min(first.Return+1, end), Return: end, Via: q.name})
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

	wasSettled := c.bulk.settled == c.bulk.begun-1
	if wasSettled {
		c.bulk.settled = c.bulk.begun
	}
}
