package integration_test

import (
	"bytes"
	"context"
	"encoding/base64"
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"dmalloc/client"
	"dmalloc/internal/testing/slow"
	"dmalloc/internal/testing/testcluster"
	"dmalloc/message"
	"dmalloc/repl"
)

// transferBench is a cluster with one large allocation, and a copy of what that should contain.
type transferBench struct {
	api    *testcluster.API
	heap   *client.Heap
	x      message.Allocation
	want   []byte
	random *rand.ChaCha8
}

// Each company of a transferBench has 10 MiB.
const (
	plainBlockSize    = 9<<20 + 40
	spanningBlockSize = 12<<20 + 40
)

func newTransferBench(t *testing.T, size uint64, options ...testcluster.Option) *transferBench {
	t.Helper()
	options = append(options, testcluster.Companies(2), func(s *message.Settings) {
		s.Memory = 20 << 20
		s.WriteBack = true
	})
	c := testcluster.Start(t, testcluster.Config{Nodes: 1, Options: options, HTTP: true, Supports: formatOf(options)})
	b := &transferBench{api: c.API(), heap: c.Dial(0).Heap, want: make([]byte, size), random: rand.NewChaCha8([32]byte{})}

	ok(b.heap.Malloc(t.Context(), 100))(t) // so that a plain block starts within a page
	b.x = ok(b.heap.Malloc(t.Context(), size))(t)
	if spans := len(b.x.Blocks) > 1; spans != (size == spanningBlockSize) {
		t.Fatalf("%d bytes were allocated in the blocks %v", size, b.x.Blocks)
	}
	return b
}

// formatOf returns the data format that options select, or 0.
func formatOf(options []testcluster.Option) int {
	var s message.Settings
	for _, change := range options {
		change(&s)
	}
	return s.Version
}

func (b *transferBench) at(offset int) message.Addr { return b.x.Address + message.Addr(offset) }

// fresh returns n bytes that no other call returns, so that a misplaced byte cannot pass for the right one.
func (b *transferBench) fresh(n int) []byte {
	p := make([]byte, n)
	_, _ = b.random.Read(p) // never fails
	return p
}

// verify compares a range and its surroundings with the copy. It uses reads that each are a single message.
func (b *transferBench) verify(t *testing.T, what string, offset, n int) {
	t.Helper()
	const step = 64 << 10
	end := min(offset+n+2*message.PageSize, len(b.want))
	for from := max(offset-2*message.PageSize, 0); from < end; {
		to := min(from+step, end)
		if seam := int(b.x.Blocks[0].Size); from < seam {
			to = min(to, seam)
		}
		got := make([]byte, to-from)
		check(t, b.heap.ReadAt(t.Context(), got, b.at(from)))
		if !bytes.Equal(got, b.want[from:to]) {
			t.Fatalf("%s of %d bytes at offset %d: the bytes from %d to %d are wrong", what, n, offset, from, to)
		}
		from = to
	}
}

// boundaries returns the offsets at which the storage of the allocation changes to another page, chunk or block.
func (b *transferBench) boundaries() []int {
	next := func(unit uint64) int { return int(unit - uint64(b.x.Address)%unit) }
	all := []int{next(message.PageSize) + message.PageSize, next(128 << 10), next(2 << 20)}
	if len(b.x.Blocks) > 1 {
		all = append(all, int(b.x.Blocks[0].Size))
	}
	return all
}

// ranges returns offsets and lengths, of at most limit bytes, that end at, start at and cross each boundary. Others have the
// lengths at which a transfer is divided differently; they cross the last boundary, or end with the allocation.
func (b *transferBench) ranges(limit int) (all [][2]int) {
	boundaries := b.boundaries()
	for _, at := range boundaries {
		all = append(all, [2]int{at - 3, 3}, [2]int{at, 3}, [2]int{at - 1, 2}, [2]int{at - message.PageSize - 5, 3 * message.PageSize})
	}
	all = append(all, [2]int{0, 7}, [2]int{len(b.want) - 7, 7})

	last := boundaries[len(boundaries)-1]
	for _, n := range []int{message.MaxData, message.MaxData + 1, message.MaxAtomic, message.MaxAtomic + 1} {
		all = append(all, [2]int{last - n/3, n})
	}
	all = append(all, [2]int{len(b.want) - message.MaxAtomic, message.MaxAtomic}, [2]int{1, 8<<20 + 1})
	return slices.DeleteFunc(all, func(r [2]int) bool { return r[1] > limit })
}

func (b *transferBench) send(request string, headers ...string) ([]byte, error) {
	w := b.api.Send(0, request, headers...)
	if w.Code >= http.StatusMultipleChoices || strings.HasPrefix(w.Body.String(), `{"failed":1`) {
		return nil, fmt.Errorf("status %d: %s", w.Code, w.Body)
	}
	return w.Body.Bytes(), nil
}

func (b *transferBench) shell(ctx context.Context, line string) error {
	var out, said shellBuffer
	begin := func(ctx context.Context) (repl.Transaction, error) { return b.heap.Begin(ctx) }
	o := repl.Options{Heap: b.heap, Begin: begin, In: strings.NewReader(""), Out: &out, Err: &said, Commands: []string{line}}
	if repl.Run(ctx, o) != repl.ExitOK {
		return fmt.Errorf("%s: %s", line, said.take())
	}
	return nil
}

// underLease runs f while the node has a lease on the pages at a.
func (b *transferBench) underLease(ctx context.Context, a message.Addr, mode string, f func() error) error {
	if _, err := b.heap.Lease(ctx, a, mode, 10*time.Second); err != nil {
		return err
	}
	err := f()
	_, _ = b.heap.Release(ctx, a) // f may have ended the lease already
	return err
}

// transferKind is one way to move the bytes p to or from the address a.
type transferKind struct {
	name  string
	limit int // the most bytes that it takes
	do    func(p []byte, a message.Addr) error
}

const anyLength = 1 << 30

func (b *transferBench) writeKinds(t *testing.T) []transferKind {
	ctx, h := t.Context(), b.heap
	file := filepath.Join(t.TempDir(), "in")
	write := func(h *client.Heap, p []byte, a message.Addr) error {
		_, err := h.Write(ctx, p, a)
		return err
	}
	put := func(p []byte, a message.Addr, headers ...string) error {
		_, err := b.send(fmt.Sprintf("PUT /v1/memory/%s %s", a, p), headers...)
		return err
	}
	post := func(format string) func([]byte, message.Addr) error {
		return func(p []byte, a message.Addr) error {
			_, err := b.send(fmt.Sprintf(format, a, base64.StdEncoding.EncodeToString(p)))
			return err
		}
	}
	fromFile := func(format string) func([]byte, message.Addr) error {
		return func(p []byte, a message.Addr) error {
			check(t, os.WriteFile(file, p, 0o600))
			return b.shell(ctx, fmt.Sprintf(format, a, file))
		}
	}

	return []transferKind{
		{"Write", anyLength, func(p []byte, a message.Addr) error { return write(h, p, a) }},
		{"a keyed Write", anyLength, func(p []byte, a message.Addr) error {
			return write(h.Idempotent(message.ClientID(b.fresh(16))), p, a)
		}},
		{"zeros", message.MaxAtomic, func(p []byte, a message.Addr) error { // pages of zeros are dropped
			clear(p)
			return write(h, p, a)
		}},
		{"WriteBatch", message.MaxData + 1, func(p []byte, a message.Addr) error {
			return h.WriteBatch(ctx, []client.Range{{Address: a, Data: p[:1]}, {Address: a, Data: p}})
		}},
		{"Atomically", message.MaxData, func(p []byte, a message.Addr) error {
			return h.Atomically(ctx, func(tx *client.Tx) error { return tx.WriteAt(p, a) })
		}},
		{"a Write under a write lease", message.MaxAtomic, func(p []byte, a message.Addr) error {
			return b.underLease(ctx, a, "w", func() error { return write(h, p, a) })
		}},
		{"a Write under a read lease", message.MaxData + 1, func(p []byte, a message.Addr) error {
			return b.underLease(ctx, a, "r", func() error {
				check(t, h.ReadAt(ctx, make([]byte, len(p)), a)) // fills the cache
				return write(h, p, a)
			})
		}},
		{"PUT", anyLength, func(p []byte, a message.Addr) error { return put(p, a) }},
		{"a keyed PUT of a range", anyLength, func(p []byte, a message.Addr) error {
			first := int(a - b.x.Address)
			part := fmt.Sprintf("Content-Range: bytes %d-%d/*", first, first+len(p)-1)
			return put(p, b.x.Address, part, fmt.Sprintf("Idempotency-Key: %x", b.fresh(16)))
		}},
		{"a batch over HTTP", message.MaxData, post(`POST /v1/batch/write {"writes":[{"address":"%s","data":"%s"}]}`)},
		{"a transaction over HTTP", message.MaxData, post(`POST /v1/transactions {"do":[{"write":{"address":"%s","data":"%s"}}]}`)},
		{"`w`", anyLength, fromFile("w %s %s")},
		{"`w` in a transaction", message.MaxData + 1, fromFile("begin; w %s %s; commit")},
	}
}

func (b *transferBench) readKinds(t *testing.T) []transferKind {
	ctx, h := t.Context(), b.heap
	file := filepath.Join(t.TempDir(), "out")
	fill := func(p, got []byte, err error) error {
		if err == nil && len(got) != len(p) {
			return fmt.Errorf("received %d bytes", len(got))
		}
		copy(p, got)
		return err
	}

	return []transferKind{
		{"ReadAt", anyLength, func(p []byte, a message.Addr) error { return h.ReadAt(ctx, p, a) }},
		{"ReadBatch", message.MaxData + 1, func(p []byte, a message.Addr) error {
			return h.ReadBatch(ctx, []client.Range{{Address: a, Data: p}})
		}},
		{"Atomically", message.MaxData, func(p []byte, a message.Addr) error {
			return h.Atomically(ctx, func(tx *client.Tx) error { return tx.ReadAt(p, a) })
		}},
		{"GET", anyLength, func(p []byte, a message.Addr) error {
			got, err := b.send(fmt.Sprintf("GET /v1/memory/%s?size=%d", a, len(p)))
			return fill(p, got, err)
		}},
		{"`r`", anyLength, func(p []byte, a message.Addr) error {
			check(t, b.shell(ctx, fmt.Sprintf("r %s %s %d", a, file, len(p))))
			got, err := os.ReadFile(file)
			return fill(p, got, err)
		}},
		{"a ReadAt under a lease", anyLength, func(p []byte, a message.Addr) error {
			return b.underLease(ctx, a, "r", func() error { return h.ReadAt(ctx, p, a) })
		}},
	}
}

// eachBlock runs a test for an allocation in one company, and for one that spans two.
func eachBlock(t *testing.T, test func(*testing.T, *transferBench), options ...testcluster.Option) {
	for name, size := range map[string]uint64{"plain": plainBlockSize, "spanning": spanningBlockSize} {
		testcluster.Subtest(t, name, func(t *testing.T) { test(t, newTransferBench(t, size, options...)) })
	}
}

// Every kind of write puts each byte at its address, across every boundary of pages, chunks, messages and blocks.
func TestWritesAcrossBoundaries(t *testing.T) {
	slow.Thorough(t)
	eachBlock(t, func(t *testing.T, b *transferBench) {
		for _, kind := range b.writeKinds(t) {
			for _, r := range b.ranges(kind.limit) {
				offset, p := r[0], b.fresh(r[1])
				if err := kind.do(p, b.at(offset)); err != nil {
					t.Fatalf("%s of %d bytes at offset %d: %v", kind.name, len(p), offset, err)
				}
				copy(b.want[offset:], p)
				b.verify(t, kind.name, offset, len(p))
			}
			b.verify(t, "the whole block after "+kind.name, 0, len(b.want))
		}

		// Freeing fills the block with zeros.
		check(t, b.heap.Free(t.Context(), b.x.Address))
		b.x = ok(b.heap.Malloc(t.Context(), b.x.Size))(t)
		clear(b.want)
		b.verify(t, "a new allocation", 0, len(b.want))
	})
}

func TestReadsAcrossBoundaries(t *testing.T) {
	slow.Thorough(t)
	eachBlock(t, func(t *testing.T, b *transferBench) {
		b.want = b.fresh(len(b.want))
		ok(b.heap.Write(t.Context(), b.want, b.x.Address))(t)
		for _, kind := range b.readKinds(t) {
			for _, r := range b.ranges(kind.limit) {
				offset, p := r[0], make([]byte, r[1])
				if err := kind.do(p, b.at(offset)); err != nil || !bytes.Equal(p, b.want[offset:][:len(p)]) {
					t.Fatalf("%s of %d bytes at offset %d: wrong bytes, or the error %v", kind.name, len(p), offset, err)
				}
			}
		}
	})
}

// The words on both sides of each boundary change without affecting their neighbors.
func TestAtomicsBesideBoundaries(t *testing.T) {
	eachBlock(t, func(t *testing.T, b *transferBench) {
		ctx, h := t.Context(), b.heap
		kinds := map[string]func(a message.Addr, old, delta uint64){
			"FetchAdd": func(a message.Addr, _, delta uint64) { ok(h.FetchAdd(ctx, a, delta))(t) },
			"CompareAndSwap": func(a message.Addr, old, delta uint64) {
				_, _, err := h.CompareAndSwap(ctx, a, old, old+delta)
				check(t, err)
			},
			"Tx.Add": func(a message.Addr, _, delta uint64) {
				check(t, h.Atomically(ctx, func(tx *client.Tx) error { return tx.Add(a, delta) }))
			},
			"add over HTTP": func(a message.Addr, _, delta uint64) {
				ok(b.send(fmt.Sprintf(`POST /v1/memory/%s/add {"delta":"%d"}`, a, delta)))(t)
			},
		}
		for _, boundary := range b.boundaries() {
			around := b.want[boundary-64:][:128]
			copy(around, b.fresh(len(around)))
			ok(h.Write(ctx, around, b.at(boundary-64)))(t)
			for name, change := range kinds {
				for _, offset := range []int{boundary - 8, boundary} {
					old, delta := binary.LittleEndian.Uint64(b.want[offset:]), b.random.Uint64()
					change(b.at(offset), old, delta)
					binary.LittleEndian.PutUint64(b.want[offset:], old+delta)
					b.verify(t, name, offset, 8)
				}
			}
		}
	})
}
