package web

import (
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"strconv"

	"dmalloc/client"
	"dmalloc/client/tables"
	"dmalloc/message"
)

// Batches is the part of a Heap that performs many independent operations in one call. If only some elements fail, the error is a
// *client.BatchError.
type Batches interface {
	MallocBatch(ctx context.Context, sizes []uint64) ([]message.Addr, error)
	FreeBatch(ctx context.Context, addresses []message.Addr) error
	WriteBatch(ctx context.Context, writes []client.Range) error
	ReadBatch(ctx context.Context, reads []client.Range) error
	TablePutBatch(ctx context.Context, table string, puts []client.Put) ([]client.TableRow, error)
	// TableGetBatchUpTo fails with tables.ErrBatchTooLarge if the values total more than limit bytes.
	TableGetBatchUpTo(ctx context.Context, table string, keys []string, limit int) ([]client.TableRow, error)
}

// Limits of one request.
const (
	maxBatchElements = 10_000
	maxBatchBody     = 8 << 20
	maxBatchRead     = 4 << 20 // bytes of memory, or of table values in JSON
	maxBatchNames    = 1000    // distinct ones; with an Idempotency-Key, the directory stores a result for each
)

// The fields of the elements.
var (
	batchAddress = field{name: "address", kind: Address, required: true, about: "a heap address or an allocation name; append +N for an offset of N bytes"}
	batchSize    = field{name: "size", kind: Count, required: true, about: "the number of bytes, at least 1"}
	batchKey     = field{name: "key", kind: Text, about: "the key in text form. Omit it in a content-addressed table, and the result contains it"}
	batchValue   = field{name: "value", kind: Any, required: true, example: `{"balance": 100}`, about: "the new value, in base64 if the table's value type is bytes"}
	batchTTL     = field{name: "ttl", kind: Text, about: ttlAbout}
)

// These types describe the responses for OpenAPI. The handlers append the same JSON directly, without reflection.
type (
	batchResponse[R any] struct {
		Failed  int `json:"failed"`
		Results []R `json:"results"`
	}
	elementError struct {
		Code    string `json:"code"`
		Message string `json:"message"`
	}
	elementResult struct {
		Error *elementError `json:"error,omitempty"`
	}
	mallocElement struct {
		elementResult
		Address message.Addr `json:"address,omitempty"`
	}
	readElement struct {
		elementResult
		Data []byte `json:"data,omitempty"`
	}
	putElement struct {
		elementResult
		Key     string `json:"key,omitempty"`
		Version uint64 `json:"version,omitempty"`
	}
	getElement struct {
		elementResult
		Value   json.RawMessage `json:"value,omitempty"`
		Version uint64          `json:"version,omitempty"`
		LeftMS  uint64          `json:"ms_left,omitempty"`
	}
)

func batchRoutes() []route {
	all := []route{
		{path: "/v1/batch/malloc", name: "mallocBatch", role: message.ReadWrite, keyed: true, about: "make many zero-filled allocations",
			body: []field{{name: "mallocs", kind: Batch, required: true, example: `[{"size": 100}]`, about: "the allocations to make",
				of: &fieldSet{name: "MallocElement", fields: []field{batchSize}}}},
			response: batchResponse[mallocElement]{}, handler: handleRaw((*call).mallocBatch)},
		{path: "/v1/batch/free", name: "freeBatch", role: message.ReadWrite, keyed: true, about: "free many allocations",
			body: []field{{name: "frees", kind: Batch, required: true, example: `[{"address": ` + sampleAddress + `}]`, about: "the start addresses of the allocations",
				of: &fieldSet{name: "FreeElement", fields: []field{batchAddress}}}},
			response: batchResponse[elementResult]{}, handler: handleRaw((*call).freeBatch)},
		{path: "/v1/batch/write", name: "writeBatch", role: message.ReadWrite, keyed: true, about: "write many ranges of memory",
			body: []field{{name: "writes", kind: Batch, required: true, example: `[{"address": ` + sampleAddress + `, "value": "text"}]`, about: "the writes; those that overlap are applied in this order",
				of: &fieldSet{name: "WriteElement", fields: []field{batchAddress, bytesFields[0], bytesFields[1]}}}},
			response: batchResponse[elementResult]{}, handler: handleRaw((*call).writeBatch)},
		{path: "/v1/batch/read", name: "readBatch", role: message.ReadOnly, unkeyed: changesNothing, about: "read many ranges of memory",
			body: []field{{name: "reads", kind: Batch, required: true, example: `[{"address": ` + sampleAddress + `, "size": 100}]`, about: "the ranges, which may total " + message.SizeText(maxBatchRead),
				of: &fieldSet{name: "ReadElement", fields: []field{batchAddress, batchSize}}}},
			response: batchResponse[readElement]{}, handler: handleRaw((*call).readBatch)},
		{path: "/v1/batch/put", name: "putBatch", role: message.ReadWrite, keyed: true, about: "set many keys of a table",
			body: []field{keyFields[0], {name: "puts", kind: Batch, required: true, example: `[{"key": "alice", "value": {"balance": 100}}]`, about: "the puts; those of the same key are applied in this order",
				of: &fieldSet{name: "PutElement", fields: []field{batchKey, batchValue, batchTTL, versionField}}}},
			response: batchResponse[putElement]{}, codes: []message.Code{message.Missing}, handler: handleRaw((*call).putBatch)},
		{path: "/v1/batch/get", name: "getBatch", role: message.ReadOnly, unkeyed: changesNothing, about: "read many keys of a table",
			body: []field{keyFields[0], {name: "gets", kind: Batch, required: true, example: `[{"key": "alice"}]`, about: "the keys, whose values may total " + message.SizeText(maxBatchRead) + " in JSON",
				of: &fieldSet{name: "GetElement", fields: []field{keyFields[1]}}}},
			response: batchResponse[getElement]{}, codes: []message.Code{message.Missing}, handler: handleRaw((*call).getBatch)},
	}
	for i := range all {
		rt := &all[i]
		rt.method, rt.scope, rt.maxBody, rt.status = http.MethodPost, scopeFull, maxBatchBody, http.StatusOK
		rt.codes = append(rt.codes, message.Unsupported)
		rt.about += ". The batch is not atomic: each element has its own result or error, and the status is 200 even if elements fail"
	}
	return all
}

func (c *call) mallocBatch() error {
	b, sizes, err := parseBatch(c, func(_ *batch, got members) (uint64, error) { return batchSize.uint(got) })
	if err != nil {
		return err
	}
	ctx, cancel := c.context()
	defer cancel()
	addresses, err := b.heap.MallocBatch(ctx, sizes)
	return b.respond(err, 0, func(out []byte, i int) []byte {
		return append(strconv.AppendUint(append(out, `"address":"0x`...), uint64(addresses[i]), 16), '"')
	})
}

func (c *call) freeBatch() error {
	b, addresses, err := parseBatch(c, (*batch).address)
	if err != nil {
		return err
	}
	ctx, cancel := c.context()
	defer cancel()
	if addresses, err = resolveNames(ctx, b, addresses, func(a *message.Addr) *message.Addr { return a }); err != nil {
		return err
	}
	return b.respond(b.heap.FreeBatch(ctx, addresses), 0, nil)
}

func addressOfRange(r *client.Range) *message.Addr { return &r.Address }

func (c *call) writeBatch() error {
	b, writes, err := parseBatch(c, func(b *batch, got members) (w client.Range, err error) {
		if w.Address, err = b.address(got); err == nil {
			w.Data, err = bytesIn(got)
		}
		return w, err
	})
	if err != nil {
		return err
	}
	ctx, cancel := c.context()
	defer cancel()
	if writes, err = resolveNames(ctx, b, writes, addressOfRange); err != nil {
		return err
	}
	return b.respond(b.heap.WriteBatch(ctx, writes), 0, nil)
}

func (c *call) readBatch() error {
	type read struct {
		address message.Addr
		size    uint64
	}
	total := 0
	b, requested, err := parseBatch(c, func(b *batch, got members) (r read, err error) {
		if r.address, err = b.address(got); err == nil {
			r.size, err = batchSize.uint(got)
		}
		if r.size > uint64(maxBatchRead-total) {
			return r, batchTooLarge("the total size of the reads exceeds the limit of " + message.SizeText(maxBatchRead))
		}
		total += int(r.size)
		return r, err
	})
	if err != nil {
		return err
	}
	encoded := base64.StdEncoding.EncodedLen(total)
	if err := c.reserve(b.memory + total + encoded); err != nil {
		return err
	}
	ctx, cancel := c.context()
	defer cancel()
	if requested, err = resolveNames(ctx, b, requested, func(r *read) *message.Addr { return &r.address }); err != nil {
		return err
	}
	reads, buffer := make([]client.Range, len(requested)), make([]byte, total)
	for i, r := range requested {
		reads[i], buffer = client.Range{Address: r.address, Data: buffer[:r.size:r.size]}, buffer[r.size:]
	}
	return b.respond(b.heap.ReadBatch(ctx, reads), encoded, func(out []byte, i int) []byte {
		return append(base64.StdEncoding.AppendEncode(append(out, `"data":"`...), reads[i].Data), '"')
	})
}

func (c *call) putBatch() error {
	b, puts, err := parseBatch(c, parsePut)
	if err != nil {
		return err
	}
	ctx, cancel := c.context()
	defer cancel()
	rows, err := b.heap.TablePutBatch(ctx, b.table, puts)
	return b.respond(err, 0, func(out []byte, i int) []byte {
		if puts[i].Key == "" {
			out = fmt.Appendf(out, `"key":%s,`, message.JSON(rows[i].Key))
		}
		return strconv.AppendUint(append(out, `"version":`...), rows[i].Version, 10)
	})
}

func parsePut(_ *batch, got members) (p client.Put, err error) {
	p.Value = got[batchValue.name]
	if got[batchKey.name] != nil {
		key, err := batchKey.text(got)
		if err != nil {
			return p, err
		}
		p.Key = string(key)
	}
	if got[batchTTL.name] != nil {
		ttl, err := batchTTL.text(got)
		if err == nil {
			p.TTL, err = message.ParseTTL(string(ttl))
		}
		if err != nil {
			return p, err
		}
	}
	if got[versionField.name] != nil {
		when, err := versionField.uint(got)
		if err != nil {
			return p, err
		}
		if when >= client.ExistingVersion { // the client gives these numbers other meanings
			when = impossibleVersion
		}
		p.When = &when
	}
	return p, nil
}

func (c *call) getBatch() error {
	b, keys, err := parseBatch(c, func(_ *batch, got members) (string, error) {
		key, err := keyFields[1].text(got)
		return string(key), err
	})
	if err != nil {
		return err
	}
	return c.withMemory(func() (need int, err error) {
		ctx, cancel := c.context()
		defer cancel()
		rows, err := b.heap.TableGetBatchUpTo(ctx, b.table, keys, maxBatchRead)
		if errors.Is(err, tables.ErrBatchTooLarge) {
			return 0, batchTooLarge("the total size of the values exceeds the limit of " + message.SizeText(maxBatchRead))
		}
		total := 0
		for i := range rows {
			total += len(rows[i].Value)
		}
		if need = b.memory + 2*total; !c.tryReserve(need) {
			return need, nil
		}
		return 0, b.respond(err, total, func(out []byte, i int) []byte {
			out = append(append(out, `"value":`...), rows[i].Value...)
			out = strconv.AppendUint(append(out, `,"version":`...), rows[i].Version, 10)
			if rows[i].LeftMS != 0 {
				out = strconv.AppendUint(append(out, `,"ms_left":`...), rows[i].LeftMS, 10)
			}
			return out
		})
	})
}
