package workload

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"fmt"
	"math"
	"math/rand/v2"

	"dmalloc/client"
	"dmalloc/internal/lab/history"
	"dmalloc/message"
)

// largestValue spans several pages.
const largestValue = 5 * message.PageSize

// letters returns n letters that depend on v and on their position, so that lost, stale and misplaced bytes show.
func letters(v uint64, n int) []byte {
	b := make([]byte, n)
	source := rand.NewPCG(v, 0)
	for i := range b {
		b[i] = 'g' + byte(source.Uint64()%16) // no hexadecimal digits, so that nothing takes them for a number
	}
	return b
}

// sizeOf returns a size that depends on v. Its logarithm is uniform.
func sizeOf(v uint64, largest int) int {
	exponent := rand.New(rand.NewPCG(v, 1)).Float64()
	return int(math.Pow(float64(largest), exponent))
}

// padded returns a number that is followed by letters.
func padded(v uint64, largest int) []byte {
	return append(decimal(v), letters(v, sizeOf(v, largest))...)
}

// unpadded is the inverse of padded. The reply is torn if b is not the padded form of any number.
func unpadded(b []byte, largest int) reply {
	digits := bytes.TrimRightFunc(b, func(r rune) bool { return r > '9' })
	a := parseNumber(digits)
	if !bytes.Equal(b, padded(a.values[0], largest)) {
		return damaged(b)
	}
	return a
}

// damaged returns the reply for bytes that no request can have written.
func damaged(b []byte) reply { return reply{torn: fmt.Sprintf("%d damaged bytes, %.24q", len(b), b)} }

func makeValues(ctx context.Context, r *run) error {
	r.addCells(valueCell, "v", keysPerTable)
	return makeTable(ctx, r.heaps[0], r.object, "text", "bytes")
}

// makeFiles stores the files during the setup, so that they exist for every fault. Only a few seeds get a file that exceeds the
// default size of a chunk, because it is expensive.
func makeFiles(ctx context.Context, r *run) error {
	err := makeTable(ctx, r.heaps[0], r.object, "content", "bytes") // in such a table, a key is the hash of its value
	for i, c := range r.addCells(valueCell, "", 6) {
		size := 500 + 1500*i
		getsLargeFile := r.cfg.Seed%7 == 3 && r.settings.Thresholds.FileChunkBytes == 0 // 0: chunks have their default size
		if i == 5 && getsLargeFile && !r.cfg.NarrowLinks {
			size += message.MaxValue
		}
		c.file = letters(uint64(i), size)
		c.roams = true      // its chunks are in several companies
		c.permanent = i > 2 // half of the files are never removed
		c.name = fmt.Sprintf("%x", sha256.Sum256(c.file))
		err = cmp.Or(err, r.preset(ctx, loadValue(r, c, nil)))
	}
	return err
}

// preset performs a write during the setup.
func (r *run) preset(ctx context.Context, q *request) error {
	_, err := q.viaGo(ctx, r.heaps[0])
	r.addOp(q.cells[0], history.Op{Do: history.Write, Arg: q.op.Arg, Call: r.clock.Stamp(), Return: r.clock.Stamp()})
	return err
}

// saveValue reads a value or a file with TableSave, which saves it from the table to a writer.
func saveValue(r *run, c *cell, _ *rand.Rand) *request {
	found := func(b []byte) reply {
		if c.file != nil && bytes.Equal(b, c.file) {
			return valueReply(1) // a file's cell holds 1 while the file exists
		}
		return unpadded(b, largestValue)
	}

	return &request{
		name:  "save",
		cells: []*cell{c},
		op:    history.Op{Do: history.Read},
		// A file's read is not retried. Retries would never end if a recovery has lost a chunk, because each response is cut off.
		once:     c.file != nil,
		refusals: map[message.Code]meaning{message.Missing: absent},
		viaGo: func(ctx context.Context, h *client.Heap) (reply, error) {
			var b bytes.Buffer
			_, err := h.TableSave(ctx, r.object, c.name, &b)
			return found(b.Bytes()), err
		},
		viaHTTP: newHTTP("GET /v1/tables/%s/%s", r.object, c.name).
			withParser(func(x *response) reply { return found(x.body) }),
	}
}

// loadValue writes a value or a file with TableLoad, which loads it from a reader into the table.
func loadValue(r *run, c *cell, _ *rand.Rand) *request {
	v := uint64(1)
	data := c.file
	route := newHTTP("POST /v1/tables/%s", r.object)
	if c.file == nil {
		v = r.value()
		data = padded(v, largestValue)
		route = newHTTP("PUT /v1/tables/%s/%s", r.object, c.name)
	}

	return &request{
		name:   "load",
		cells:  []*cell{c},
		op:     history.Op{Do: history.Write, Arg: v},
		slow:   c.file != nil, // it often goes through the slow client
		upload: c.file != nil, // it may fail with Conflict if a rollback has removed its chunks
		viaGo: func(ctx context.Context, h *client.Heap) (reply, error) {
			return acknowledged(h.TableLoad(ctx, r.object, c.name, bytes.NewReader(data), client.AnyVersion))
		},
		viaHTTP: route.withBody("%s", data),
	}
}
