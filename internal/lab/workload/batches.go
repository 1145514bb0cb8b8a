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
func (r *run) batchOf(c *cell, rng *rand.Rand) []*cell {
	return r.someCells(c, rng, func(other *cell) bool { return other.kind == c.kind })
}

// readBatch reads a few words, or a few keys, in one request.
func readBatch(r *run, c *cell, rng *rand.Rand) *request {
	q := &request{name: "read in a batch", cells: r.batchOf(c, rng), op: history.Op{Do: history.Read}}
	if c.kind == wordCell {
		reads := jsonList(q.cells, func(c *cell) string { return fmt.Sprintf(`{"address":"%s","size":8}`, c.words[0]) })
		q.viaHTTP = newHTTP("POST /v1/batch/read").withBody(`{"reads":%s}`, reads)
		q.viaGo = func(ctx context.Context, h *client.Heap) (a reply, err error) {
			reads := ranges(q.cells, 0) // zeroed buffers, which ReadBatch fills
			err = h.ReadBatch(ctx, reads)
			for i, x := range reads {
				a.values[i] = decodeWord(x.Data)
			}
			return a, err
		}
	} else {
		gets := jsonList(q.cells, func(c *cell) string { return fmt.Sprintf(`{"key":%q}`, c.name) })
		q.viaHTTP = newHTTP("POST /v1/batch/get").withBody(`{"table":%q,"gets":%s}`, r.object, gets)
		q.viaGo = func(ctx context.Context, h *client.Heap) (reply, error) {
			return getBatch(ctx, h, r.object, q.cells)
		}
	}

	q.viaHTTP.parse = func(x *response) (a reply) {
		for i, element := range x.Results {
			a.values[i] = uint64(element.Value) + decodeWord(element.Data) // a key has Value, and a word has Data
		}
		return a
	}
	return q
}

// getBatch reads keys through a Go client. A key that does not exist reads as 0.
func getBatch(ctx context.Context, h *client.Heap, table string, cells []*cell) (a reply, err error) {
	keys := mapped(cells, func(c *cell) string { return c.name })
	rows, err := h.TableGetBatch(ctx, table, keys)
	for i, row := range rows {
		a.values[i] = parseNumber(row.Value).values[0]
	}

	// A batch in which keys are only missing has succeeded.
	failed := func(err error) bool { return err != nil && message.CodeOf(err) != message.Missing }
	if batch, ok := errors.AsType[*batches.Error](err); ok && !slices.ContainsFunc(batch.Errors, failed) {
		err = nil
	}
	return a, err
}

// ranges returns, for each cell, its address and the bytes that represent the value v.
func ranges(cells []*cell, v uint64) []batches.Range {
	return mapped(cells, func(c *cell) batches.Range { return batches.Range{Address: c.words[0], Data: c.bytes(v)} })
}

// writeBatch writes the same new value to a few words, or a few keys, in one request.
func writeBatch(r *run, c *cell, rng *rand.Rand) *request {
	v := r.value()
	q := &request{name: "write in a batch", cells: r.batchOf(c, rng), op: history.Op{Do: history.Write, Arg: v}}
	if c.kind == wordCell {
		q.viaHTTP = newHTTP("POST /v1/batch/write").withBody(`{"writes":%s}`, jsonList(ranges(q.cells, v), rangeJSON))
		q.viaGo = func(ctx context.Context, h *client.Heap) (reply, error) {
			return reply{}, h.WriteBatch(ctx, ranges(q.cells, v))
		}
		return q
	}

	puts := mapped(q.cells, func(c *cell) tables.Put { return tables.Put{Key: c.name, Value: decimal(v)} })
	putsJSON := jsonList(q.cells, func(c *cell) string { return fmt.Sprintf(`{"key":%q,"value":%d}`, c.name, v) })
	q.viaHTTP = newHTTP("POST /v1/batch/put").withBody(`{"table":%q,"puts":%s}`, r.object, putsJSON)
	q.viaGo = func(ctx context.Context, h *client.Heap) (reply, error) {
		return acknowledged(h.TablePutBatch(ctx, r.object, puts))
	}
	return q
}

func rangeJSON(x batches.Range) string {
	return fmt.Sprintf(`{"address":"%s","data":%s}`, x.Address, message.JSON(x.Data))
}
