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
	b, source := make([]byte, n), rand.NewPCG(v, 0)
	for i := range b {
		b[i] = 'g' + byte(source.Uint64()%16) // no hexadecimal digits, so that nothing takes them for a number
	}
	return b
}

// sizeOf returns a size that depends on v. Its logarithm is uniform.
func sizeOf(v uint64, largest int) int {
	return int(math.Pow(float64(largest), rand.New(rand.NewPCG(v, 1)).Float64()))
}

// padded returns a number that is followed by letters.
func padded(v uint64, largest int) []byte {
	return append(decimal(v), letters(v, sizeOf(v, largest))...)
}

// unpadded is the inverse of padded.
func unpadded(b []byte, largest int) reply {
	a := parsed(bytes.TrimRightFunc(b, func(r rune) bool { return r > '9' }))
	if !bytes.Equal(b, padded(a.values[0], largest)) {
		return damaged(b)
	}
	return a
}

func damaged(b []byte) reply { return reply{torn: fmt.Sprintf("%d damaged bytes, %.24q", len(b), b)} }

func makeValues(ctx context.Context, r *run) error {
	r.addCells(valueCell, "v", keysPerTable)
	return makeTable(ctx, r.heaps[0], r.object, "text", "bytes")
}

// makeFiles stores the files at once, so that they are there for whatever happens to the cluster. Few runs can afford a file
// that exceeds the default size of a chunk.
func makeFiles(ctx context.Context, r *run) error {
	err := makeTable(ctx, r.heaps[0], r.object, "content", "bytes")
	for i, c := range r.addCells(valueCell, "", 6) {
		size := 500 + 1500*i
		if i == 5 && r.cfg.Seed%7 == 3 && r.settings.Thresholds.FileChunkBytes == 0 {
			size += message.MaxValue
		}
		c.file, c.roams, c.permanent = letters(uint64(i), size), true, i > 2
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

func saveValue(r *run, c *cell, _ *rand.Rand) *request {
	found := func(b []byte) reply {
		if c.file != nil && bytes.Equal(b, c.file) {
			return one(1)
		}
		return unpadded(b, largestValue)
	}
	return &request{name: "save", cells: []*cell{c}, op: history.Op{Do: history.Read},
		once:     c.file != nil, // if a recovery has lost a chunk, every response over HTTP is cut off
		refusals: map[message.Code]meaning{message.Missing: absent},
		viaGo: func(ctx context.Context, h *client.Heap) (reply, error) {
			var b bytes.Buffer
			_, err := h.TableSave(ctx, r.object, c.name, &b)
			return found(b.Bytes()), err
		},
		viaHTTP: to("GET /v1/tables/%s/%s", r.object, c.name).reading(func(x *response) reply { return found(x.body) })}
}

func loadValue(r *run, c *cell, _ *rand.Rand) *request {
	v, data, route := uint64(1), c.file, to("POST /v1/tables/%s", r.object)
	if c.file == nil {
		v = r.value()
		data, route = padded(v, largestValue), to("PUT /v1/tables/%s/%s", r.object, c.name)
	}
	return &request{name: "load", cells: []*cell{c}, op: history.Op{Do: history.Write, Arg: v}, slow: c.file != nil, upload: c.file != nil,
		viaGo: func(ctx context.Context, h *client.Heap) (reply, error) {
			return acknowledged(h.TableLoad(ctx, r.object, c.name, bytes.NewReader(data), client.AnyVersion))
		},
		viaHTTP: route.with("%s", data)}
}
