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

// The number of a rowsCell decides which half of its keys exist, and is in the value of each. Only transactions change them. So
// a listing, count, export or snapshot that is not from one instant shows rows that belong to no number.

const largestRow = 200

type row struct{ key, value string }

// makeRows creates a cell for each number of keys. The home of a transaction may have no key of a small one.
func makeRows(keys ...int) func(context.Context, *run) error {
	return func(ctx context.Context, r *run) error {
		for i, c := range r.addCells(rowsCell, "r", len(keys)) {
			c.size, c.roams = keys[i], true
		}
		return makeTable(ctx, r.heaps[0], r.object, "text", "text")
	}
}

func (c *cell) key(i int) string { return fmt.Sprintf("%s-%02d", c.name, i) }

// rows returns the rows that stand for a number, in order.
func (c *cell) rows(v uint64) (all []row) {
	value := string(padded(v, largestRow))
	for i, rank := range rand.New(rand.NewPCG(v, 0)).Perm(c.size) {
		if v != 0 && rank < c.size/2 {
			all = append(all, row{c.key(i), value})
		}
	}
	return all
}

// numberOf is the inverse of model.
func numberOf(found []row, model func(uint64) []row) (a reply) {
	if len(found) == 0 {
		return a
	}
	if a = unpadded([]byte(found[0].value), largestRow); !slices.Equal(found, model(a.values[0])) {
		a.torn = fmt.Sprintf("%d rows, %.12s", len(found), found[:min(len(found), 8)])
	}
	return a
}

func plainRows(listed ...client.TableRow) (all []row) {
	for _, x := range listed {
		all = append(all, row{x.Key, strings.Trim(string(x.Value), `"`)})
	}
	return all
}

// pagedRows reads the rows of a cell as two adjoining ranges, in pages. cut chooses the border and the size of a page.
func (r *run) pagedRows(ctx context.Context, h *client.Heap, c *cell, cut int) (all []row, err error) {
	for _, q := range []client.TableQuery{{From: c.name, End: c.key(cut)}, {Prefix: c.name, From: c.key(cut)}} {
		q.Values, q.Limit = true, c.size/4+cut%3
		for x, err := range h.TableRows(ctx, r.object, q) {
			if err != nil {
				return nil, err
			}
			all = append(all, plainRows(x)...)
		}
	}
	return all, nil
}

// inconclusive is the reply to a request from readRows that does not tell the number.
func inconclusive() reply { return reply{code: message.Taken} }

// readRows makes a read of many keys. Missing means that the table has been dropped.
func readRows(c *cell, name string, viaHTTP httpRequest, viaGo func(context.Context, *client.Heap) (reply, error)) *request {
	return &request{name: name, cells: []*cell{c}, op: history.Op{Do: history.Read}, slow: true, viaHTTP: viaHTTP, viaGo: viaGo,
		refusals: map[message.Code]meaning{message.Missing: absent, message.Taken: nothing}}
}

func listRows(r *run, c *cell, _ *rand.Rand) *request {
	page := func(rows []client.TableRow, more bool) reply {
		if more {
			return inconclusive()
		}
		return numberOf(plainRows(rows...), c.rows)
	}
	return readRows(c, "listing",
		to("GET /v1/tables/%s?values=true&prefix=%s", r.object, c.name).reading(func(x *response) reply { return page(x.Keys, x.Next != "") }),
		func(ctx context.Context, h *client.Heap) (reply, error) {
			rows, next, err := h.TableScan(ctx, r.object, client.TableQuery{Prefix: c.name, Values: true})
			return page(rows, next != ""), err
		})
}

// countRows counts the keys that begin with a cell's name. A keyCell has one.
func countRows(r *run, c *cell, _ *rand.Rand) *request {
	counted := func(n uint64) reply {
		switch int(n) {
		case 0:
			return reply{}
		case max(1, c.size/2):
			return inconclusive()
		}
		return reply{torn: fmt.Sprintf("%d rows instead of %d", n, max(1, c.size/2))}
	}
	return readRows(c, "count",
		to("GET /v1/tables/%s?count=true&prefix=%s", r.object, c.name).reading(func(x *response) reply { return counted(uint64(x.Count)) }),
		func(ctx context.Context, h *client.Heap) (reply, error) {
			n, err := h.TableCount(ctx, r.object, c.name)
			return counted(n), err
		})
}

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
	return readRows(c, "export", to("GET /v1/export/%s", r.object).reading(func(x *response) reply { return exported(x.body) }),
		func(ctx context.Context, h *client.Heap) (reply, error) {
			var file bytes.Buffer
			_, err := h.ExportTable(ctx, r.object, &file, client.ExportOptions{})
			return exported(file.Bytes()), err
		})
}

func writeRows(r *run, c *cell, _ *rand.Rand) *request {
	var t client.Transaction
	v := r.value()
	for i, rows := 0, c.rows(v); i < c.size; i++ {
		change := client.TxChange{Kind: client.TxRemove, Table: r.object, Key: c.key(i)}
		if len(rows) > 0 && rows[0].key == change.Key {
			change.Kind, change.Data, rows = client.TxPut, message.JSON(rows[0].value), rows[1:]
		}
		t.Do = append(t.Do, change)
	}
	for i := range v % 7 { // absent keys outside the cell involve other companies
		t.Do = append(t.Do, client.TxChange{Kind: client.TxRemove, Table: r.object, Key: fmt.Sprint("x", v+i)})
	}
	q := r.transaction("write rows in a transaction", []*cell{c}, history.Op{Do: history.Write, Arg: v}, t)
	q.refusals = map[message.Code]meaning{message.Missing: nothing} // the table may be dropped
	return q
}

// addToRows replaces the rows that it has listed, so a commit that overlooks a change in their range loses an update. Adding 0
// makes a read-only transaction.
func addToRows(r *run, c *cell, dice *rand.Rand) *request {
	cut, delta := dice.IntN(c.size), dice.Uint64N(2)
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

// dropRows takes several steps, but must look atomic, even if its client abandons it.
func dropRows(r *run, c *cell, _ *rand.Rand) *request {
	return &request{name: "drop the table", cells: []*cell{c}, op: history.Op{Do: history.Write}, slow: true,
		refusals: map[message.Code]meaning{message.Missing: absent},
		viaGo:    func(ctx context.Context, h *client.Heap) (reply, error) { return reply{}, h.DropTable(ctx, r.object) },
		viaHTTP:  to("DELETE /v1/tables/%s", r.object)}
}

// refillRows creates the table again, and writes its rows.
func refillRows(r *run, c *cell, dice *rand.Rand) *request {
	write := writeRows(r, c, dice)
	create := &request{name: "create the table", cells: []*cell{c}, noCell: true,
		viaGo: func(ctx context.Context, h *client.Heap) (reply, error) {
			return reply{}, makeTable(ctx, h, r.object, "text", "text")
		}}
	return &request{name: "refill", cells: []*cell{c}, script: func(dice *rand.Rand) {
		if _, err := r.do(create, dice); err == nil {
			_, _ = r.do(write, dice) // the history has the outcome
		}
	}}
}
