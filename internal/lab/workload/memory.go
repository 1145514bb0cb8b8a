package workload

import (
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"strconv"
	"time"

	"dmalloc/client"
	"dmalloc/internal/lab/history"
	"dmalloc/message"
)

// This file has the setups and requests for words of memory, leases, named allocations and registers.
//
// A setup takes a context and a run, and creates the run's cells. A builder takes a run, a cell and a random source, and returns
// a request without sending it, or nil if none may start now. In a request, op is what the history records, and viaGo and viaHTTP
// are the two ways to send it. Both turn the answer into a reply with the number that the cell held. For a name, that number is
// the address of its allocation.

const (
	blocks    = 3         // the words of a workload are spread over this many blocks
	blockSize = 256 << 10 // large, so that the next block goes to another company
)

// allocate allocates several blocks, and returns n words from them in rotation. Each word has a page to itself, so that it can be
// leased alone.
func (r *run) allocate(ctx context.Context, n int) (words []message.Addr, err error) {
	var starts [blocks]message.Addr
	for i := range starts {
		a, err := r.heaps[0].Malloc(ctx, blockSize)
		if err != nil {
			return nil, err
		}
		r.created = append(r.created, a.Address)                                             // for Set.Remove
		starts[i] = (a.Address + message.PageSize - 1) / message.PageSize * message.PageSize // the first page boundary
	}

	for i := range n {
		words = append(words, starts[i%blocks]+message.Addr(i/blocks)*message.PageSize)
	}
	return words, nil
}

func makeWords(ctx context.Context, r *run) error {
	words, err := r.allocate(ctx, 2*blocks)
	for _, a := range words {
		r.cells = append(r.cells, &cell{kind: wordCell, name: a.String(), words: []message.Addr{a}})
	}
	return err
}

// makeRanges creates cells that consist of a word followed by letters. Each begins just before the end of a page, so that even
// its word crosses a page boundary, and covers up to four pages.
func makeRanges(ctx context.Context, r *run) error {
	words, err := r.allocate(ctx, blocks)
	for i, a := range words {
		a += message.PageSize - 3
		r.cells = append(r.cells, &cell{
			kind:  wordCell,
			name:  a.String(),
			words: []message.Addr{a},
			size:  100 + i*message.PageSize,
		})
	}
	return err
}

// makeLeased creates words and ranges. With write-back, a holder that fails loses the writes that it has cached.
func makeLeased(ctx context.Context, r *run) error {
	err := cmp.Or(makeWords(ctx, r), makeRanges(ctx, r))
	for _, c := range r.cells {
		c.live = r.settings.WriteBack // live: an acknowledged change may be lost
		c.roams = true                // transactions use these cells too, so the recovery of any company may affect them
	}
	return err
}

// bytes returns what the memory of a cell holds for a number: the number as a word, and then c.size letters that depend on it.
func (c *cell) bytes(v uint64) []byte {
	if v == 0 {
		return make([]byte, 8+c.size)
	}
	return append(encodeWord(v), letters(v, c.size)...)
}

// number is the inverse of bytes. The reply is torn if b represents no number.
func (c *cell) number(b []byte) reply {
	if !bytes.Equal(b, c.bytes(decodeWord(b))) {
		return damaged(b)
	}
	return valueReply(decodeWord(b))
}

func encodeWord(v uint64) []byte { return binary.LittleEndian.AppendUint64(nil, v) }

// decodeWord returns the first word of b, padded with zeros if b is shorter.
func decodeWord(b []byte) uint64 { return binary.LittleEndian.Uint64(append(b, make([]byte, 8)...)) }

// valueReply returns the reply that shows one value.
func valueReply(v uint64) reply { return reply{values: [3]uint64{v}} }

func readWord(_ *run, c *cell, _ *rand.Rand) *request {
	return &request{
		name:  "read",
		cells: []*cell{c},
		op:    history.Op{Do: history.Read},
		viaGo: func(ctx context.Context, h *client.Heap) (reply, error) {
			b := c.bytes(0)
			err := h.ReadAt(ctx, b, c.words[0])
			return c.number(b), err
		},
		viaHTTP: newHTTP("GET /v1/memory/%s?size=%d", c.words[0], 8+c.size).
			withParser(func(x *response) reply { return c.number(x.body) }),
	}
}

func writeWord(r *run, c *cell, _ *rand.Rand) *request {
	v := r.value()
	return &request{
		name:  "write",
		cells: []*cell{c},
		op:    history.Op{Do: history.Write, Arg: v},
		viaGo: func(ctx context.Context, h *client.Heap) (reply, error) {
			return acknowledged(h.WriteAt(ctx, c.bytes(v), c.words[0]))
		},
		viaHTTP: newHTTP("PUT /v1/memory/%s", c.words[0]).withBody("%s", c.bytes(v)),
	}
}

func swapWord(r *run, c *cell, _ *rand.Rand) *request {
	old := c.seen.value
	v := r.value()
	found := func(current uint64, swapped bool) reply { // the reply shows the value before the swap
		if swapped {
			return valueReply(old)
		}
		return valueReply(current)
	}
	return &request{
		name:  "compare and swap",
		cells: []*cell{c},
		op:    history.Op{Do: history.Swap, Old: old, Arg: v},
		viaGo: func(ctx context.Context, h *client.Heap) (reply, error) {
			current, swapped, err := h.CompareAndSwap(ctx, c.words[0], old, v)
			return found(current, swapped), err
		},
		viaHTTP: newHTTP("POST /v1/memory/%s/cas", c.words[0]).withBody(`{"old":%d,"new":%d}`, old, v).
			withParser(func(x *response) reply { return found(uint64(x.Current), x.Swapped) }),
	}
}

func addToWord(_ *run, c *cell, _ *rand.Rand) *request {
	return &request{
		name:  "add",
		cells: []*cell{c},
		op:    history.Op{Do: history.Add, Arg: 1},
		viaGo: func(ctx context.Context, h *client.Heap) (reply, error) {
			old, err := h.FetchAdd(ctx, c.words[0], 1)
			return valueReply(old), err
		},
		viaHTTP: newHTTP("POST /v1/memory/%s/add", c.words[0]).
			withBody(`{"delta":1}`).
			withParser(func(x *response) reply { return valueReply(uint64(x.Old)) }),
	}
}

// takeLease has a node cache a word. Reads and writes must stay linearizable.
func takeLease(_ *run, c *cell, rng *rand.Rand) *request {
	mode := []string{"r", "r", "w"}[rng.IntN(3)]
	length := time.Duration(200+rng.IntN(1000)) * time.Millisecond
	return &request{
		name:   "lease",
		cells:  []*cell{c},
		noCell: true, // it neither reads nor changes the cell, so it is not in the history
		viaGo: func(ctx context.Context, h *client.Heap) (reply, error) {
			return acknowledged(h.Lease(ctx, c.words[0], mode, length))
		},
		viaHTTP: newHTTP("POST /v1/leases").
			withBody(`{"address":"%s","mode":%q,"length_ms":%d}`, c.words[0], mode, length.Milliseconds()),
	}
}

// writeLeased takes an exclusive lease and then writes. With write-back caching, the bytes stay in the holder's cache, and any
// request that follows must still see them.
func writeLeased(r *run, c *cell, _ *rand.Rand) *request {
	q := writeWord(r, c, nil)
	return &request{
		name:  "write under a lease",
		cells: q.cells,
		op:    q.op,
		noKey: true, // it takes no idempotency key
		viaGo: func(ctx context.Context, h *client.Heap) (reply, error) {
			_, _ = h.Lease(ctx, c.words[0], "w", time.Second) // the write is just as valid without the lease
			return q.viaGo(ctx, h)
		},
	}
}

// leaseRequest makes a request about the lease on a cell.
func leaseRequest[T any](
	c *cell,
	name string,
	f func(*client.Heap, context.Context, message.Addr) (T, error),
	viaHTTP httpRequest,
) *request {
	return &request{
		name:    name,
		cells:   []*cell{c},
		noCell:  true,
		viaHTTP: viaHTTP,
		viaGo: func(ctx context.Context, h *client.Heap) (reply, error) {
			return acknowledged(f(h, ctx, c.words[0]))
		},
	}
}

func releaseLease(_ *run, c *cell, _ *rand.Rand) *request {
	return leaseRequest(c, "release", (*client.Heap).Release, newHTTP("DELETE /v1/leases/%s", c.words[0]))
}

func syncLease(_ *run, c *cell, _ *rand.Rand) *request {
	return leaseRequest(c, "sync", (*client.Heap).Sync, newHTTP("POST /v1/sync").withBody(`{"address":"%s"}`, c.words[0]))
}

func makeNames(_ context.Context, r *run) error {
	for _, c := range r.addCells(nameCell, r.object, 6) {
		c.roams = true // its block may be in any company
	}
	return nil
}

// lookUpName reads the address that a name refers to. Over HTTP, a name that does not exist gives InvalidArgument, because the
// route accepts either a name or an address, and the text is neither.
func lookUpName(_ *run, c *cell, _ *rand.Rand) *request {
	return &request{
		name:  "look up",
		cells: []*cell{c},
		op:    history.Op{Do: history.Read},
		refusals: map[message.Code]meaning{
			message.NotAllocated:    absent, // the history records a read of 0
			message.InvalidArgument: absent,
			message.AlreadyFree:     noEffect, // the history records nothing
		},
		viaGo: func(ctx context.Context, h *client.Heap) (reply, error) {
			a, err := h.Named(ctx, c.name)
			return valueReply(uint64(a)), err
		},
		viaHTTP: newHTTP("GET /v1/allocations/%s", c.name).withParser(address),
	}
}

// address parses a response that has an address.
func address(x *response) reply { return valueReply(uint64(x.Address)) }

// mallocNamed allocates a block with the cell's name. For the history, it swaps 0 for an address that the cluster chooses.
func mallocNamed(_ *run, c *cell, _ *rand.Rand) *request {
	return &request{
		name:     "malloc",
		cells:    []*cell{c},
		op:       history.Op{Do: history.Swap, Blind: true},
		chosen:   true,                                              // the reply has the value that was written
		refusals: map[message.Code]meaning{message.Taken: mismatch}, // the cell did not hold 0
		viaGo: func(ctx context.Context, h *client.Heap) (reply, error) {
			a, err := h.MallocNamed(ctx, 64, c.name)
			return valueReply(uint64(a.Address)), err
		},
		viaHTTP: newHTTP("POST /v1/malloc").withBody(`{"size":64,"name":%q}`, c.name).withParser(address),
	}
}

// makeBlock allocates a named block unless the name exists. It acts like mallocNamed if it creates the block, and otherwise like
// a read, whose reply has the code Taken and the existing address.
func makeBlock(_ *run, c *cell, _ *rand.Rand) *request {
	outcome := func(a message.Addr, created bool) reply {
		if created {
			return valueReply(uint64(a))
		}
		return reply{code: message.Taken, values: [3]uint64{uint64(a)}}
	}
	return &request{
		name:     "make block",
		cells:    []*cell{c},
		op:       history.Op{Do: history.Swap, Blind: true},
		chosen:   true,
		refusals: map[message.Code]meaning{message.Taken: present},
		viaGo: func(ctx context.Context, h *client.Heap) (reply, error) {
			a, created, err := h.MakeBlock(ctx, 64, client.MallocOptions{Name: c.name})
			return outcome(a.Address, created), err
		},
		viaHTTP: newHTTP("PUT /v1/allocations/%s", c.name).
			withBody(`{"size":64}`).
			withParser(func(x *response) reply { return outcome(x.Address, x.Created) }),
	}
}

// freeByName looks the name up and then frees the address.
func freeByName(r *run, c *cell, _ *rand.Rand) *request {
	return &request{
		name:  "free",
		cells: []*cell{c},
		op:    history.Op{Do: history.Write},
		refusals: map[message.Code]meaning{
			message.NotAllocated:    absent,
			message.InvalidArgument: absent,
			message.AlreadyFree:     absent,
		},
		viaGo: func(ctx context.Context, h *client.Heap) (reply, error) {
			ctx = client.WithRestoreFence(ctx) // links the free to the lookup, so that it fails if a restore comes in between
			a, err := h.Named(ctx, c.name)
			if err != nil {
				return reply{}, err
			}
			return reply{}, h.Free(ctx, a)
		},
		viaHTTP: newHTTP("DELETE /v1/allocations/%s", c.name),
	}
}

// makeRegisters creates the cells and writes each register once, because an earlier run on the same cluster may have left a
// value in it.
func makeRegisters(ctx context.Context, r *run) error {
	for i := range uint64(6) {
		id := r.cfg.FirstRegister + i
		c := &cell{kind: registerCell, register: id, name: fmt.Sprint("register ", id)}
		if _, err := r.heaps[0].WriteRegister(ctx, c.register, []byte("0")); err != nil {
			return err
		}
		r.cells = append(r.cells, c)
	}
	return nil
}

// parseNumber returns the reply that shows a decimal number. Any other text gives a torn reply.
func parseNumber(text []byte) reply {
	var n number
	if n.UnmarshalJSON(text) != nil {
		return reply{torn: strconv.Quote(string(text))}
	}
	return valueReply(uint64(n))
}

// readRegister reads a register. It also checks that the register's tag, which orders its writes, is not below an acknowledged
// one. The history alone would accept either of two concurrent writes as the winner.
func readRegister(r *run, c *cell, _ *rand.Rand) *request {
	tag, since := c.tag, c.tagged // the tag of an acknowledged write, and when that write began; see writeRegister
	return &request{
		name:  "read",
		cells: []*cell{c},
		op:    history.Op{Do: history.Read},
		viaGo: func(ctx context.Context, h *client.Heap) (reply, error) {
			x, err := h.ReadRegister(ctx, c.register)
			regressed := err == nil && x.Tag.Compare(tag) < 0
			// An announced rollback or loss of registers since that write would explain a lower tag.
			if regressed && !r.rolledBack(since) && !r.announced(registerLoss, since) {
				r.addFinding(history.Stale, "%s has the tag %s, although %s was acknowledged", c.name, x.Tag, tag)
			}
			return parseNumber(x.Value), err
		},
		viaHTTP: newHTTP("GET /read/%d", c.register).
			withParser(func(x *response) reply { return parseNumber(x.Value) }),
	}
}

// sumRegister reads a register through a job.
func sumRegister(_ *run, c *cell, _ *rand.Rand) *request {
	return &request{
		name:  "read in a job",
		cells: []*cell{c},
		op:    history.Op{Do: history.Read},
		viaHTTP: newHTTP("POST /v1/jobs").
			withBody(`{"job":"sum","addresses":["reg:%d"]}`, c.register).
			withParser(func(x *response) reply {
				var out struct{ Result struct{ Sum number } }
				if json.Unmarshal(x.body, &out) != nil {
					return damaged(x.body)
				}
				return valueReply(uint64(out.Result.Sum))
			}),
	}
}

// writeRegister writes a new value. Through a Go client, it also notes the write's tag in the cell, for readRegister's check.
func writeRegister(r *run, c *cell, _ *rand.Rand) *request {
	v := r.value()
	began := r.clock.Stamp()
	text := fmt.Appendf(nil, "%*d", sizeOf(v, largestValue), v) // padded to many sizes, because replicas cache only small values
	return &request{
		name:  "write",
		cells: []*cell{c},
		op:    history.Op{Do: history.Write, Arg: v},
		viaGo: func(ctx context.Context, h *client.Heap) (reply, error) {
			tag, err := h.WriteRegister(ctx, c.register, text)
			r.mu.Lock()
			defer r.mu.Unlock()
			newer := tag.Compare(c.tag) > 0
			// Tags may start again from a low value after a loss, so a much later write replaces the tag even with a smaller
			// one.
			mayHaveRestarted := began-c.tagged > int64(time.Second)
			if err == nil && (newer || mayHaveRestarted) {
				c.tag = tag
				c.tagged = began
			}
			return reply{}, err
		},
		viaHTTP: newHTTP("POST /write").withBody(`{"addr":%d,"value":"%s"}`, c.register, text),
	}
}

func decimal(v uint64) []byte { return strconv.AppendUint(nil, v, 10) }
