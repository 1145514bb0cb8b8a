package batches

import (
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"strconv"

	"dmalloc/client"
	"dmalloc/client/tables"
	"dmalloc/internal/server/web"
	"dmalloc/internal/server/web/internal/input"
	"dmalloc/message"
)

// Limits of one request.
const (
	maxBatchBody  = 8 << 20
	maxBatchRead  = 4 << 20 // bytes of memory, or of table values in JSON
	maxBatchNames = 1000    // distinct ones; with an Idempotency-Key, the directory stores a result for each
)

// noData is the dataSize argument of respond for results that contain no memory contents or table values.
const noData = 0

// The fields of the elements.
var (
	batchAddress = input.Field{
		Name:     "address",
		Kind:     input.Address,
		Required: true,
		About:    "a heap address, an allocation name or a handle; append +N for an offset of N bytes",
	}
	batchSize = input.Field{Name: "size", Kind: input.Count, Required: true, About: "the number of bytes, at least 1"}
	batchKey  = input.Field{
		Name:  "key",
		Kind:  input.Text,
		About: "the key in text form. Omit it in a content-addressed table, and the result contains it",
	}
	batchValue = input.Field{
		Name:     "value",
		Kind:     input.Any,
		Required: true,
		Example:  `{"balance": 100}`,
		About:    "the new value, in base64 if the table's value type is bytes",
	}
	batchTTL = input.Field{Name: "ttl", Kind: input.Text, About: input.TTLAbout}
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
		Address message.Addr   `json:"address,omitempty"`
		Handle  message.Handle `json:"handle,omitzero"`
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

func batchRoutes() []web.Route {
	all := []web.Route{
		{
			Path:  "/v1/batch/malloc",
			Name:  "mallocBatch",
			About: "make many zero-filled allocations",
			Role:  message.ReadWrite,
			Keyed: true,
			Body: []input.Field{
				{
					Name:     "mallocs",
					Kind:     input.Batch,
					Required: true,
					Example:  `[{"size": 100}]`,
					About:    "the allocations to make",
					Of:       &input.Object{Name: "MallocElement", Fields: []input.Field{batchSize}},
				},
			},
			Response: batchResponse[mallocElement]{},
			Handler:  web.HandleRaw(mallocBatch),
		},
		{
			Path:  "/v1/batch/free",
			Name:  "freeBatch",
			About: "free many allocations",
			Role:  message.ReadWrite,
			Keyed: true,
			Body: []input.Field{
				{
					Name:     "frees",
					Kind:     input.Batch,
					Required: true,
					Example:  `[{"address": ` + input.SampleAddress + `}]`,
					About:    "the start addresses of the allocations",
					Of:       &input.Object{Name: "FreeElement", Fields: []input.Field{batchAddress}},
				},
			},
			Response: batchResponse[elementResult]{},
			Handler:  web.HandleRaw(freeBatch),
		},
		{
			Path:  "/v1/batch/write",
			Name:  "writeBatch",
			About: "write many ranges of memory",
			Role:  message.ReadWrite,
			Keyed: true,
			Body: []input.Field{
				{
					Name:     "writes",
					Kind:     input.Batch,
					Required: true,
					Example:  `[{"address": ` + input.SampleAddress + `, "value": "text"}]`,
					About:    "the writes; those that overlap are applied in this order",
					Of: &input.Object{
						Name:   "WriteElement",
						Fields: []input.Field{batchAddress, input.TextValueField, input.Base64DataField},
					},
				},
			},
			Response: batchResponse[elementResult]{},
			Handler:  web.HandleRaw(writeBatch),
		},
		{
			Path:    "/v1/batch/read",
			Name:    "readBatch",
			About:   "read many ranges of memory. If all are given by the same name or handle, they are from one state",
			Role:    message.ReadOnly,
			Unkeyed: web.ChangesNothing,
			Body: []input.Field{
				{
					Name:     "reads",
					Kind:     input.Batch,
					Required: true,
					Example:  `[{"address": ` + input.SampleAddress + `, "size": 100}]`,
					About:    "the ranges, which may total " + message.SizeText(maxBatchRead),
					Of:       &input.Object{Name: "ReadElement", Fields: []input.Field{batchAddress, batchSize}},
				},
			},
			Response: batchResponse[readElement]{},
			Codes:    []message.Code{message.Conflict, message.NotAllocated},
			Handler:  web.HandleRaw(readBatch),
		},
		{
			Path:  "/v1/batch/put",
			Name:  "putBatch",
			About: "set many keys of a table",
			Role:  message.ReadWrite,
			Keyed: true,
			Body: []input.Field{
				input.TableField,
				{
					Name:     "puts",
					Kind:     input.Batch,
					Required: true,
					Example:  `[{"key": "alice", "value": {"balance": 100}}]`,
					About:    "the puts; those of the same key are applied in this order",
					Of: &input.Object{
						Name:   "PutElement",
						Fields: []input.Field{batchKey, batchValue, batchTTL, input.VersionField},
					},
				},
			},
			Response: batchResponse[putElement]{},
			Codes:    []message.Code{message.Missing},
			Handler:  web.HandleRaw(putBatch),
		},
		{
			Path:    "/v1/batch/get",
			Name:    "getBatch",
			About:   "read many keys of a table",
			Role:    message.ReadOnly,
			Unkeyed: web.ChangesNothing,
			Body: []input.Field{
				input.TableField,
				{
					Name:     "gets",
					Kind:     input.Batch,
					Required: true,
					Example:  `[{"key": "alice"}]`,
					About:    "the keys, whose values may total " + message.SizeText(maxBatchRead) + " in JSON",
					Of:       &input.Object{Name: "GetElement", Fields: []input.Field{input.KeyField}},
				},
			},
			Response: batchResponse[getElement]{},
			Codes:    []message.Code{message.Missing},
			Handler:  web.HandleRaw(getBatch),
		},
	}

	// All batch routes share these properties.
	for i := range all {
		rt := &all[i]
		rt.Method = http.MethodPost
		rt.Scope = web.ScopeFull
		rt.MaxBody = maxBatchBody
		rt.Status = http.StatusOK
		rt.Codes = append(rt.Codes, message.Unsupported)
		rt.About += ". The batch is not atomic: each element has its own result or error, and the status is 200 even if elements fail"
	}
	return all
}

// Each handler below has three steps. parseBatch parses the elements with the given function, and returns the batch b. The
// handler passes the elements to b.heap. Then b.respond sends the results, and calls the given function to encode each successful
// one.

func mallocBatch(c *web.Call) error {
	b, sizes, err := parseBatch(c, func(_ *batch, members input.Members) (uint64, error) {
		return batchSize.Uint(members)
	})
	if err != nil {
		return err
	}

	ctx, cancel := c.Context()
	defer cancel()
	handles, err := b.heap.MallocHandles(ctx, sizes)
	return b.respond(err, noData, func(out []byte, i int) []byte {
		out = append(out, `"address":"0x`...)
		out = strconv.AppendUint(out, uint64(handles[i].Address), 16)
		if handles[i].Serial != 0 {
			out, _ = handles[i].AppendText(append(out, `","handle":"`...)) // it cannot fail
		}
		return append(out, '"')
	})
}

func freeBatch(c *web.Call) error {
	b, addresses, err := parseBatch(c, (*batch).address)
	if err != nil {
		return err
	}

	ctx, cancel := c.Context()
	defer cancel()
	// resolveNames replaces names by addresses. Its last argument locates an element's address, which here is the whole element.
	addresses, err = resolveNames(ctx, b, addresses, func(a *message.Addr) *message.Addr { return a })
	if err != nil {
		return err
	}
	return b.respond(b.heap.FreeBatch(ctx, addresses), noData, nil)
}

func addressOfRange(r *client.Range) *message.Addr { return &r.Address }

func writeBatch(c *web.Call) error {
	b, writes, err := parseBatch(c, func(b *batch, members input.Members) (w client.Range, err error) {
		w.Address, err = b.address(members)
		if err == nil {
			w.Data, err = input.BytesIn(members)
		}
		return w, err
	})
	if err != nil {
		return err
	}

	ctx, cancel := c.Context()
	defer cancel()
	if writes, err = resolveNames(ctx, b, writes, addressOfRange); err != nil {
		return err
	}
	return b.respond(b.heap.WriteBatch(ctx, writes), noData, nil)
}

func readBatch(c *web.Call) error {
	type read struct {
		address message.Addr
		size    uint64
	}
	total := 0
	b, requested, err := parseBatch(c, func(b *batch, members input.Members) (r read, err error) {
		r.address, err = b.address(members)
		if err == nil {
			r.size, err = batchSize.Uint(members)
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

	// Reserve memory for the data and for its base64 form, in addition to what the batch holds already.
	encoded := base64.StdEncoding.EncodedLen(total)
	if err := c.Reserve(b.memory + total + encoded); err != nil {
		return err
	}

	ctx, cancel := c.Context()
	defer cancel()
	requested, err = resolveNames(ctx, b, requested, func(r *read) *message.Addr { return &r.address })
	if err != nil {
		return err
	}

	// All reads share one buffer.
	reads := make([]client.Range, len(requested))
	buffer := make([]byte, total)
	for i, r := range requested {
		reads[i] = client.Range{Address: r.address, Data: buffer[:r.size:r.size]}
		buffer = buffer[r.size:]
	}
	err = b.heap.ReadBatchTogether(ctx, reads)
	return b.respond(err, encoded, func(out []byte, i int) []byte {
		out = append(out, `"data":"`...)
		out = base64.StdEncoding.AppendEncode(out, reads[i].Data)
		return append(out, '"')
	})
}

func putBatch(c *web.Call) error {
	b, puts, err := parseBatch(c, parsePut)
	if err != nil {
		return err
	}

	ctx, cancel := c.Context()
	defer cancel()
	rows, err := b.heap.TablePutBatch(ctx, b.table, puts)
	return b.respond(err, noData, func(out []byte, i int) []byte {
		if puts[i].Key == "" { // a content-addressed table has derived the key from the value
			out = fmt.Appendf(out, `"key":%s,`, message.JSON(rows[i].Key))
		}
		out = append(out, `"version":`...)
		return strconv.AppendUint(out, rows[i].Version, 10)
	})
}

func parsePut(_ *batch, members input.Members) (p client.Put, err error) {
	p.Value = members[batchValue.Name]
	if members[batchKey.Name] != nil {
		key, err := batchKey.Text(members)
		if err != nil {
			return p, err
		}
		p.Key = string(key)
	}
	if p.TTL, err = input.TTLIn(members, message.ParsePutTTL); err != nil {
		return p, err
	}
	if members[input.VersionField.Name] != nil {
		ifVersion, err := input.VersionField.Uint(members)
		if err != nil {
			return p, err
		}
		// The client reads the largest numbers as special conditions, such as AnyVersion. No key has such a version.
		if ifVersion >= client.ExistingVersion {
			ifVersion = web.ImpossibleVersion
		}
		p.When = &ifVersion
	}
	return p, nil
}

func getBatch(c *web.Call) error {
	b, keys, err := parseBatch(c, func(_ *batch, members input.Members) (string, error) {
		key, err := input.KeyField.Text(members)
		return string(key), err
	})
	if err != nil {
		return err
	}

	return c.WithMemory(func() (need int, err error) {
		ctx, cancel := c.Context()
		defer cancel()
		rows, err := b.heap.TableGetBatchUpTo(ctx, b.table, keys, maxBatchRead)
		if errors.Is(err, tables.ErrBatchTooLarge) {
			return 0, batchTooLarge("the total size of the values exceeds the limit of " + message.SizeText(maxBatchRead))
		}

		total := 0
		for i := range rows {
			total += len(rows[i].Value)
		}
		need = b.memory + 2*total // the values, and their copy in the response
		if !c.TryKeep(need) {
			return need, nil // WithMemory waits until need bytes are reserved, and then calls this function again
		}

		return 0, b.respond(err, total, func(out []byte, i int) []byte {
			out = append(out, `"value":`...)
			out = append(out, rows[i].Value...)
			out = append(out, `,"version":`...)
			out = strconv.AppendUint(out, rows[i].Version, 10)
			if rows[i].LeftMS != 0 {
				out = append(out, `,"ms_left":`...)
				out = strconv.AppendUint(out, rows[i].LeftMS, 10)
			}
			return out
		})
	})
}
