package workload

import (
	"cmp"
	"context"
	"io"
	"math/rand/v2"
	"slices"
	"strings"

	"dmalloc/client"
	"dmalloc/internal/lab/history"
	"dmalloc/message"
)

// This file has the scenarios (see scenario.go) that allocate and free memory. s.step sends a request, and checks that it
// succeeds or has one of the listed codes. Once a scenario has ended (s.over), a step does nothing and returns an empty response.
// s.id is a name that only this scenario uses, and s.linger sleeps for up to a second.

// block is an allocation that a scenario has made, and the content that it should have.
type block struct {
	address message.Addr
	content []byte
}

// read returns the request that reads the whole block.
func (b block) read() httpRequest {
	return newHTTP("GET /v1/memory/%s?size=%d", b.address, len(b.content))
}

// newBlock chooses the size and the content of a block, but does not allocate it.
func (s *scenario) newBlock() block {
	v := s.value()
	return block{content: letters(v, sizeOf(v, largestValue))}
}

// fill checks that a new block is zero, and writes all of it, which would damage a block that overlaps it. It uses a transaction,
// because a plain write to a page that a neighbor has leased may be cached and lost.
func (s *scenario) fill(b block) {
	s.expectBody(b.read(), string(make([]byte, len(b.content))))
	s.step(newHTTP("POST /v1/transactions").withBody(`{"do":[{"write":{"address":"%s","value":%q}}]}`, b.address, b.content))
}

// free frees a block, using each of three APIs in turn. It does so even if the scenario has ended. But after a rollback, which
// may already have freed the block, step sends nothing.
func (s *scenario) free(b block) {
	if b.address == 0 { // the block was never allocated
		return
	}

	wasOver := s.over
	s.over = false // otherwise step would do nothing
	ways := []httpRequest{
		newHTTP("DELETE /v1/allocations/%s", b.address),
		newHTTP("POST /v1/batch/free").withBody(`{"frees":[{"address":"%s"}]}`, b.address),
		newHTTP("POST /v1/transactions").withBody(`{"do":[{"free":{"address":"%s"}}]}`, b.address),
	}
	next := int(s.frees.Add(1)) % len(ways)
	s.step(ways[next])
	s.over = s.over || wasOver
}

// allocations allocates blocks with one POST to route, and checks that they keep their contents. body is a format that takes their
// sizes.
func (s *scenario) allocations(route, body string, all ...block) {
	var sizes []any
	for _, b := range all {
		sizes = append(sizes, len(b.content))
	}
	x := s.step(newHTTP("POST %s", route).withBody(body, sizes...))
	for i, e := range append(x.Results, x.Done...) { // a batch answers in Results, and a transaction in Done
		all[i].address = e.Address
	}
	s.fillAndFree(all...)
}

func mallocInBatch(s *scenario) {
	s.allocations("/v1/batch/malloc", `{"mallocs":[{"size":%d},{"size":%d}]}`, s.newBlock(), s.newBlock())
}

// mallocInTransaction allocates two blocks of random sizes. Sometimes it adds so many small ones that some share a reservation.
func mallocInTransaction(s *scenario) {
	all := []block{s.newBlock(), s.newBlock()}
	if s.rng.IntN(2) == 0 {
		for range 6 {
			all = append(all, block{content: letters(s.value(), 48)})
		}
	}
	mallocs := slices.Repeat([]string{`{"malloc":{"size":%d}}`}, len(all))
	s.allocations("/v1/transactions", `{"do":[`+strings.Join(mallocs, ",")+`]}`, all...)
}

// labels allocates two blocks in a transaction, and gives them the labels x and y. The same transaction uses the labels to write
// at an offset in each block.
func labels(s *scenario) {
	at := []int{s.rng.IntN(60), s.rng.IntN(60)}
	x := s.step(newHTTP("POST /v1/transactions").withBody(`{"do":[{"malloc":{"size":64,"as":"x"}},{"malloc":{"size":64,"as":"y"}},`+
		`{"write":{"address":"x+%d","value":"text"}},{"write":{"address":"y+%d","value":"text"}}]}`, at[0], at[1]))
	for i, e := range x.Done[:min(len(at), len(x.Done))] { // the results of the two mallocs, if the step has succeeded
		b := block{e.Address, make([]byte, 64)}
		copy(b.content[at[i]:], "text")
		s.expectBody(b.read(), string(b.content))
		s.free(b)
	}
}

// preallocated allocates small blocks without an idempotency key, because only such blocks come from preallocated runs. A run is
// a batch of blocks that was allocated in advance. An unanswered request leaks its block.
func preallocated(s *scenario) {
	ctx, cancel := context.WithTimeout(s.serving, s.cfg.Timeout)
	defer cancel()

	var all []block
	allocate := func() {
		for range min(s.settings.Runs, 3) {
			if a, err := s.heaps[0].Malloc(ctx, 48); err == nil {
				all = append(all, block{a.Address, letters(s.value(), 48)})
			}
		}
	}
	checkSnapshot := func(p *client.Past) {
		for _, b := range all {
			err := p.ReadAt(make([]byte, 1), b.address)
			s.expect(message.CodeOf(err) != message.NotAllocated, "a snapshot lacks the block at %s", b.address)
		}
	}
	s.maySnapshot(allocate, checkSnapshot) // always allocates, and sometimes does so just before a snapshot freezes the companies
	s.fillAndFree(all...)
}

// slowBlocks uses the slow client. It first abandons a transaction that allocates, which must leak nothing. Then it frees a
// block in a transaction, and checks that the block is gone as soon as the commit returns. The block's unusual size
// distinguishes it from a later one at the same address.
func slowBlocks(s *scenario) {
	ctx, cancel := context.WithTimeout(s.serving, rand.N(longestPause))
	defer cancel()
	size := 1001 + s.frees.Add(1)%1000*2 // an odd number that differs from call to call; s.frees serves only as a counter
	_ = s.slow.Atomically(ctx, func(tx *client.Tx) error {
		for range 10 { // enough for spare blocks
			if _, err := tx.Malloc(size); err != nil {
				return err
			}
		}
		return io.EOF // any error aborts the transaction
	})

	a := s.step(newHTTP("POST /v1/malloc").withBody(`{"size":%d}`, size)).Address
	freeAndLookUp := func(ctx context.Context, h *client.Heap) error {
		err := s.slow.Atomically(ctx, func(tx *client.Tx) error {
			_, err := s.slow.TableCount(tx, s.object, s.id) // involves all companies of the table in the transaction
			return cmp.Or(err, tx.Free(a))
		})
		x, _ := h.Lookup(ctx, a)
		gone := x.Address != a || x.Size != size
		s.expect(err != nil || gone, "%d bytes at %s are still allocated after they were freed", size, a)
		return err
	}
	if !s.throughGo(history.Write, "free slowly", freeAndLookUp) {
		s.lostStep.Store(true) // the block may remain allocated, so the final check must not report a leak
	}
}

// repeatedMalloc repeats an allocation with an idempotency key many times, so that some attempt meets an outage of its company.
func repeatedMalloc(s *scenario) {
	// The request is in no history (unrecorded), so its cell only gives it a name in findings. As a step, it gets an idempotency
	// key.
	q := &request{
		name:       "malloc",
		cells:      []*cell{{kind: keyCell, name: s.id}},
		op:         history.Op{Do: history.Write},
		unrecorded: true,
		step:       true,
		viaGo: func(ctx context.Context, h *client.Heap) (reply, error) {
			a, err := h.Malloc(ctx, 64)
			return valueReply(uint64(a.Address)), err
		},
	}

	const overHTTP = false
	by := s.newCaller(q, overHTTP, s.rng)
	first, err := s.send(q, by, s.rng)
	for i := 0; i < 8 && err == nil && by.key != ""; i++ { // without a key, a repeat would allocate another block
		s.linger()
		s.repeat(q, by, s.since, first, s.rng) // reports a finding unless it gets the same address again
	}
	s.free(block{address: message.Addr(first.values[0])})
}

// fillAndFree fills blocks, checks after a while that they have kept their contents, and frees them.
func (s *scenario) fillAndFree(all ...block) {
	for _, b := range all {
		s.fill(b)
	}
	for _, b := range all {
		s.linger()
		s.expectBody(b.read(), string(b.content))
		s.free(b)
	}
}

// renaming moves a name from one block to another. The name must then survive a free of the first block and an aborted free of
// the second, and must disappear when the second is really freed.
func renaming(s *scenario) {
	first := block{address: s.step(newHTTP("POST /v1/malloc").withBody(`{"size":8,"name":%q}`, s.id)).Address}
	second := block{address: s.step(newHTTP("POST /v1/malloc").withBody(`{"size":8}`)).Address}
	rename := newHTTP("PUT /v1/names/%s", s.id).withBody(`{"address":"%s"}`, second.address)
	lookUp := newHTTP("GET /v1/allocations/%s", s.id)

	s.step(rename, message.Taken) // the first block still has the name
	s.step(newHTTP("DELETE /v1/names/%s", s.id))
	s.step(rename)
	s.free(first)

	// The free is aborted, because its condition does not hold.
	const freeIfOne = `{"if":[{"address":"%s","data":%s}],"do":[{"free":{"address":"%[1]s"}}]}`
	s.step(newHTTP("POST /v1/transactions").withBody(freeIfOne, second.address, message.JSON(encodeWord(1))), message.Conflict)
	s.linger()
	found := s.step(lookUp).Address
	s.expect(found == second.address, "the name leads to %s instead of %s", found, second.address)

	s.free(second)
	s.step(lookUp, message.InvalidArgument, message.NotAllocated) // the lookup must fail, with either code
}

// snapshots takes a snapshot, reads it, saves it as a file, removes it, and loads the file. It accepts that the new snapshot is
// lost or missing, because its only copies may have been on lost disks, and the workloads are not told about those.
func snapshots(s *scenario) {
	s.timeout = s.cfg.Patience / 3 // a snapshot also has the data of other programs
	b := s.newBlock()
	b.address = s.step(newHTTP("POST /v1/malloc").withBody(`{"size":%d}`, len(b.content))).Address
	s.fill(b)

	id := s.step(newHTTP("POST /v1/snapshots").withBody(`{"note":%q}`, s.id), message.Done, message.Lost).ID
	s.free(b)
	if id == "" {
		return
	}
	path := "/v1/snapshots/" + id
	defer s.discard("%s", path)
	s.expectListed("/v1/snapshots", 1) // the listing has s.id once, as the snapshot's note

	x := s.step(newHTTP("GET %s/memory/%s?size=%d", path, b.address, len(b.content)), message.Done, message.Missing)
	s.expect(x.Error != nil || string(x.body) == string(b.content), "snapshot %.8s has %.40q instead of %.40q", id, x.body, b.content)

	file := s.step(newHTTP("GET %s/file", path), message.Done, message.Missing)
	s.step(newHTTP("DELETE %s", path))
	s.linger()
	s.expectListed("/v1/snapshots", 0)
	if file.Error == nil && len(file.body) < largestBody { // a larger file has been cut off
		loaded := s.step(newHTTP("POST /v1/snapshots/file").withBody("%s", file.body)).ID
		s.expect(loaded == id, "the file of snapshot %.8s was loaded as %.8s", id, loaded)
		s.expectListed("/v1/snapshots", 1)
	}
}
