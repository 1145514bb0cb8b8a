package workload

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"

	"dmalloc/client"
	"dmalloc/client/batches"
	"dmalloc/client/tables"
	"dmalloc/internal/lab/history"
	"dmalloc/message"
)

// batchOf returns a few cells of the kind of c.
func (r *run) batchOf(c *cell, dice *rand.Rand) []*cell {
	return r.some(c, dice, func(other *cell) bool { return other.kind == c.kind })
}

func readBatch(r *run, c *cell, dice *rand.Rand) *request {
	q := &request{name: "read in a batch", cells: r.batchOf(c, dice), op: history.Op{Do: history.Read}}
	if c.kind == wordCell {
		q.viaHTTP = to("POST /v1/batch/read").with(`{"reads":%s}`, list(q.cells, func(c *cell) string { return fmt.Sprintf(`{"address":"%s","size":8}`, c.words[0]) }))
		q.viaGo = func(ctx context.Context, h *client.Heap) (a reply, err error) {
			reads := ranges(q.cells, 0)
			err = h.ReadBatch(ctx, reads)
			for i, x := range reads {
				a.values[i] = decodeWord(x.Data)
			}
			return a, err
		}
	} else {
		q.viaHTTP = to("POST /v1/batch/get").with(`{"table":%q,"gets":%s}`, r.object, list(q.cells, func(c *cell) string { return fmt.Sprintf(`{"key":%q}`, c.name) }))
		q.viaGo = func(ctx context.Context, h *client.Heap) (reply, error) { return getBatch(ctx, h, r.object, q.cells) }
	}
	q.viaHTTP.parse = func(x *response) (a reply) {
		for i, element := range x.Results {
			a.values[i] = uint64(element.Value) + decodeWord(element.Data) // it has one of them
		}
		return a
	}
	return q
}

func getBatch(ctx context.Context, h *client.Heap, table string, cells []*cell) (a reply, err error) {
	rows, err := h.TableGetBatch(ctx, table, mapped(cells, func(c *cell) string { return c.name }))
	for i, row := range rows {
		a.values[i] = parsed(row.Value).values[0]
	}
	failed := func(err error) bool { return err != nil && message.CodeOf(err) != message.Missing }
	if batch, ok := errors.AsType[*batches.Error](err); ok && !slices.ContainsFunc(batch.Errors, failed) {
		err = nil
	}
	return a, err
}

func ranges(cells []*cell, v uint64) []batches.Range {
	return mapped(cells, func(c *cell) batches.Range { return batches.Range{Address: c.words[0], Data: c.bytes(v)} })
}

func writeBatch(r *run, c *cell, dice *rand.Rand) *request {
	v := r.value()
	q := &request{name: "write in a batch", cells: r.batchOf(c, dice), op: history.Op{Do: history.Write, Arg: v}}
	if c.kind == wordCell {
		q.viaHTTP = to("POST /v1/batch/write").with(`{"writes":%s}`, list(ranges(q.cells, v), rangeJSON))
		q.viaGo = func(ctx context.Context, h *client.Heap) (reply, error) {
			return reply{}, h.WriteBatch(ctx, ranges(q.cells, v))
		}
		return q
	}
	puts := mapped(q.cells, func(c *cell) tables.Put { return tables.Put{Key: c.name, Value: decimal(v)} })
	q.viaHTTP = to("POST /v1/batch/put").with(`{"table":%q,"puts":%s}`, r.object, list(q.cells, func(c *cell) string { return fmt.Sprintf(`{"key":%q,"value":%d}`, c.name, v) }))
	q.viaGo = func(ctx context.Context, h *client.Heap) (reply, error) {
		return acknowledged(h.TablePutBatch(ctx, r.object, puts))
	}
	return q
}

func rangeJSON(x batches.Range) string {
	return fmt.Sprintf(`{"address":"%s","data":%s}`, x.Address, message.JSON(x.Data))
}
