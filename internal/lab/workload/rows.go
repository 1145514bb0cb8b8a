package workload

import (
	"bytes"
	"cmp"
	"context"
	"encoding/csv"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"

	"dmalloc/client"
	"dmalloc/internal/lab/history"
	"dmalloc/message"
)

// A rowsCell is a set of keys that together represent one number. The number decides which half of the keys exist, and it is
// also in the value of each. Only transactions change the keys. So if a listing, count, export or snapshot is not from one
// instant, it shows rows that match no number.

// largestRow limits the letters in the value of a row.
const largestRow = 200

type row struct{ key, value string }

// makeRows returns a setup that creates one cell for each given number of keys. A small cell covers the case in which the
// company that decides a transaction (its home) stores none of the cell's keys.
func makeRows(keys ...int) func(context.Context, *run) error {
	return func(ctx context.Context, r *run) error {
		for i, c := range r.addCells(rowsCell, "r", len(keys)) {
			c.size = keys[i]
			c.roams = true // its keys are in several companies
		}
		return makeTable(ctx, r.heaps[0], r.object, "text", "text")
	}
}

// key returns the name of the cell's key number i.
func (c *cell) key(i int) string { return fmt.Sprintf("%s-%02d", c.name, i) }

// rows returns the rows that represent the number v, in order. v seeds the choice of the keys, and 0 has no rows.
func (c *cell) rows(v uint64) (all []row) {
	value := string(padded(v, largestRow)) // v in decimal, followed by letters that depend on it
	ranks := rand.New(rand.NewPCG(v, 0)).Perm(c.size)
	for i, rank := range ranks {
		if v != 0 && rank < c.size/2 {
			all = append(all, row{c.key(i), value})
		}
	}
	return all
}

// numberOf returns the number v for which model(v) equals found. The reply is torn if there is none.
func numberOf(found []row, model func(uint64) []row) (a reply) {
	if len(found) == 0 {
		return a
	}
	a = unpadded([]byte(found[0].value), largestRow) // the number in the first row is the only candidate
	if !slices.Equal(found, model(a.values[0])) {
		a.torn = fmt.Sprintf("%d rows, %.12s", len(found), found[:min(len(found), 8)])
	}
	return a
}

// plainRows converts listed rows, and removes the quotes from their values.
func plainRows(listed ...client.TableRow) (all []row) {
	for _, x := range listed {
		all = append(all, row{x.Key, strings.Trim(string(x.Value), `"`)})
	}
	return all
}

// pagedRows reads the rows of a cell as two adjacent ranges, in pages. cut chooses their boundary and the size of a page.
func (r *run) pagedRows(ctx context.Context, h *client.Heap, c *cell, cut int) (all []row, err error) {
	queries := []client.TableQuery{
		{From: c.name, End: c.key(cut)},
		{Prefix: c.name, From: c.key(cut)},
	}
	for _, q := range queries {
		q.Values = true
		q.Limit = c.size/4 + cut%3
		for x, err := range h.TableRows(ctx, r.object, q) {
			if err != nil {
				return nil, err
			}
			all = append(all, plainRows(x)...)
		}
	}
	return all, nil
}

// inconclusive is the reply to a read that is consistent, but does not show the cell's number. It borrows the code Taken, which
// readRows treats as a refusal without information.
func inconclusive() reply { return reply{code: message.Taken} }

// readRows makes a read of many keys, which often goes through the slow client. Missing means that the table has been dropped.
func readRows(
	c *cell,
	name string,
	viaHTTP httpRequest,
	viaGo func(context.Context, *client.Heap) (reply, error),
) *request {
	return &request{
		name:     name,
		cells:    []*cell{c},
		op:       history.Op{Do: history.Read},
		slow:     true,
		viaHTTP:  viaHTTP,
		viaGo:    viaGo,
		refusals: map[message.Code]meaning{message.Missing: absent, message.Taken: noEffect},
	}
}

// listRows reads a cell in one page. If there are more pages, the answer is inconclusive.
func listRows(r *run, c *cell, _ *rand.Rand) *request {
	page := func(rows []client.TableRow, more bool) reply {
		if more {
			return inconclusive()
		}
		return numberOf(plainRows(rows...), c.rows)
	}

	viaHTTP := newHTTP("GET /v1/tables/%s?values=true&prefix=%s", r.object, c.name).
		withParser(func(x *response) reply { return page(x.Keys, x.Next != "") })
	viaGo := func(ctx context.Context, h *client.Heap) (reply, error) {
		rows, next, err := h.TableScan(ctx, r.object, client.TableQuery{Prefix: c.name, Values: true})
		return page(rows, next != ""), err
	}
	return readRows(c, "listing", viaHTTP, viaGo)
}

// countRows counts the keys that begin with a cell's name. A filled rowsCell has half of its keys. The function also serves a
// keyCell, which has one key and the size 0.
func countRows(r *run, c *cell, _ *rand.Rand) *request {
	counted := func(n uint64) reply {
		switch int(n) {
		case 0:
			return reply{}
		case max(1, c.size/2): // every number but 0 has this many keys, so the count does not say which it is
			return inconclusive()
		}
		return reply{torn: fmt.Sprintf("%d rows instead of %d", n, max(1, c.size/2))}
	}

	viaHTTP := newHTTP("GET /v1/tables/%s?count=true&prefix=%s", r.object, c.name).
		withParser(func(x *response) reply { return counted(uint64(x.Count)) })
	viaGo := func(ctx context.Context, h *client.Heap) (reply, error) {
		n, err := h.TableCount(ctx, r.object, c.name)
		return counted(n), err
	}
	return readRows(c, "count", viaHTTP, viaGo)
}

// exportRows exports the whole table as CSV, and picks out the cell's rows.
func exportRows(r *run, c *cell, _ *rand.Rand) *request {
	exported := func(file []byte) reply {
		lines, err := csv.NewReader(bytes.NewReader(file)).ReadAll()
		if err != nil {
			return damaged(file)
		}
		var rows []row
		for _, line := range lines {
			if strings.HasPrefix(line[0], c.name) {
				rows = append(rows, row{line[0], line[len(line)-1]})
			}
		}
		return numberOf(rows, c.rows)
	}

	viaHTTP := newHTTP("GET /v1/export/%s", r.object).withParser(func(x *response) reply { return exported(x.body) })
	viaGo := func(ctx context.Context, h *client.Heap) (reply, error) {
		var file bytes.Buffer
		_, err := h.ExportTable(ctx, r.object, &file, client.ExportOptions{})
		return exported(file.Bytes()), err
	}
	return readRows(c, "export", viaHTTP, viaGo)
}

// writeRows gives a cell a new number in one transaction, which puts the rows of that number and removes all others.
func writeRows(r *run, c *cell, _ *rand.Rand) *request {
	var t client.Transaction
	v := r.value()
	rows := c.rows(v)
	for i := range c.size {
		change := client.TxChange{Kind: client.TxRemove, Table: r.object, Key: c.key(i)}
		if len(rows) > 0 && rows[0].key == change.Key {
			change.Kind = client.TxPut
			change.Data = message.JSON(rows[0].value)
			rows = rows[1:]
		}
		t.Do = append(t.Do, change)
	}
	for i := range v % 7 { // removing a few nonexistent keys outside the cell brings other companies into the transaction
		t.Do = append(t.Do, client.TxChange{Kind: client.TxRemove, Table: r.object, Key: fmt.Sprint("x", v+i)})
	}

	q := r.transaction("write rows in a transaction", []*cell{c}, history.Op{Do: history.Write, Arg: v}, t)
	q.refusals = map[message.Code]meaning{message.Missing: noEffect} // the table may be dropped
	return q
}

// addToRows lists a cell's rows and replaces them with those of the next number, in one transaction. If the commit overlooks a
// concurrent change in the listed range, the history shows a lost update. Half of the time it adds 0, and so only reads.
func addToRows(r *run, c *cell, rng *rand.Rand) *request {
	cut := rng.IntN(c.size)
	delta := rng.Uint64N(2)
	// optimistic runs the function in a transaction, and records it as an addition of delta.
	return optimistic(c, delta, func(tx *client.Tx, h *client.Heap) (reply, error) {
		rows, err := r.pagedRows(tx, h, c, cut)
		a := numberOf(rows, c.rows)
		if err != nil || a.torn != "" || delta == 0 {
			return a, err
		}

		_, err = h.TableRemovePrefix(tx, r.object, c.name)
		for _, x := range c.rows(a.values[0] + delta) {
			_, failure := h.TablePut(tx, r.object, x.key, message.JSON(x.value), client.AnyVersion)
			err = cmp.Or(err, failure)
		}
		return a, err
	})
}

// dropRows drops the table. That takes several steps, but must appear atomic, even if the client abandons it.
func dropRows(r *run, c *cell, _ *rand.Rand) *request {
	return &request{
		name:     "drop the table",
		cells:    []*cell{c},
		op:       history.Op{Do: history.Write},
		slow:     true,
		refusals: map[message.Code]meaning{message.Missing: absent},
		viaGo: func(ctx context.Context, h *client.Heap) (reply, error) {
			return reply{}, h.DropTable(ctx, r.object)
		},
		viaHTTP: newHTTP("DELETE /v1/tables/%s", r.object),
	}
}

// refillRows creates the table again, and writes its rows.
func refillRows(r *run, c *cell, rng *rand.Rand) *request {
	write := writeRows(r, c, rng)
	create := &request{
		name:   "create the table",
		cells:  []*cell{c},
		noCell: true, // it does not change the cell's value, so it is not in the history
		viaGo: func(ctx context.Context, h *client.Heap) (reply, error) {
			return reply{}, makeTable(ctx, h, r.object, "text", "text")
		},
	}

	return &request{
		name:  "refill",
		cells: []*cell{c},
		script: func(rng *rand.Rand) {
			if _, err := r.do(create, rng); err == nil {
				_, _ = r.do(write, rng) // the history has the outcome
			}
		},
	}
}
