package workload

import (
	"cmp"
	"context"
	"io"
	"math/rand/v2"

	"dmalloc/client"
	"dmalloc/internal/lab/history"
	"dmalloc/message"
)

// block is an allocation of a scenario.
type block struct {
	address message.Addr
	content []byte
}

func (b block) read() httpRequest { return to("GET /v1/memory/%s?size=%d", b.address, len(b.content)) }

func (s *scenario) newBlock() block {
	v := s.value()
	return block{content: letters(v, sizeOf(v, largestValue))}
}

// fill checks that a new block is zero, and writes all of it, which would damage a block that overlaps it. It uses a transaction,
// because a plain write to a page that a neighbor has leased may be cached and lost.
func (s *scenario) fill(b block) {
	s.expectBody(b.read(), string(make([]byte, len(b.content))))
	s.step(to("POST /v1/transactions").with(`{"do":[{"write":{"address":"%s","value":%q}}]}`, b.address, b.content))
}

// free frees a block in the next of three ways, even if the scenario has ended, unless a rollback may have freed it.
func (s *scenario) free(b block) {
	if b.address == 0 {
		return
	}
	over := s.over
	s.over = false
	ways := []httpRequest{
		to("DELETE /v1/allocations/%s", b.address),
		to("POST /v1/batch/free").with(`{"frees":[{"address":"%s"}]}`, b.address),
		to("POST /v1/transactions").with(`{"do":[{"free":{"address":"%s"}}]}`, b.address),
	}
	if s.settings.Runs > 0 && s.clusterFormat.Load() < message.RunTransactionsFormat { // a limit in docs/transactions.md
		ways = ways[:2]
	}
	s.step(ways[int(s.frees.Add(1))%len(ways)])
	s.over = s.over || over
}

// allocations allocates blocks of many sizes in a batch or a transaction, and checks that they keep their contents.
func (s *scenario) allocations(route, body string) {
	all := []block{s.newBlock(), s.newBlock()}
	x := s.step(to("POST %s", route).with(body, len(all[0].content), len(all[1].content)))
	for i, e := range append(x.Results, x.Done...) {
		all[i].address = e.Address
	}
	s.hold(all...)
}

func mallocInBatch(s *scenario) {
	s.allocations("/v1/batch/malloc", `{"mallocs":[{"size":%d},{"size":%d}]}`)
}

func mallocInTransaction(s *scenario) {
	s.allocations("/v1/transactions", `{"do":[{"malloc":{"size":%d}},{"malloc":{"size":%d}}]}`)
}

// labels allocates two blocks in a transaction, which also writes at an offset in each.
func labels(s *scenario) {
	at := []int{s.dice.IntN(60), s.dice.IntN(60)}
	x := s.step(to("POST /v1/transactions").with(`{"do":[{"malloc":{"size":64,"as":"x"}},{"malloc":{"size":64,"as":"y"}},`+
		`{"write":{"address":"x+%d","value":"text"}},{"write":{"address":"y+%d","value":"text"}}]}`, at[0], at[1]))
	for i, e := range x.Done[:min(len(at), len(x.Done))] {
		b := block{e.Address, make([]byte, 64)}
		copy(b.content[at[i]:], "text")
		s.expectBody(b.read(), string(b.content))
		s.free(b)
	}
}

// preallocated allocates small blocks without a key, because only those come from runs. An unanswered request leaks its block.
func preallocated(s *scenario) {
	ctx, cancel := context.WithTimeout(s.serving, s.cfg.Timeout)
	defer cancel()
	var all []block
	s.maySnapshot(func() {
		for range min(s.settings.Runs, 3) {
			if a, err := s.heaps[0].Malloc(ctx, 48); err == nil {
				all = append(all, block{a.Address, letters(s.value(), 48)})
			}
		}
	}, func(p *client.Past) {
		for _, b := range all {
			s.expect(message.CodeOf(p.ReadAt(make([]byte, 1), b.address)) != message.NotAllocated, "a snapshot lacks the block at %s", b.address)
		}
	})
	s.hold(all...)
}

// slowBlocks abandons a transaction that allocates, which must leak nothing. Then it frees a block in a transaction of all
// companies, and looks it up at once. An odd size tells the block from a later one at its address.
func slowBlocks(s *scenario) {
	ctx, cancel := context.WithTimeout(s.serving, rand.N(longestPause))
	defer cancel()
	size := 1001 + s.frees.Add(1)%1000*2
	_ = s.slow.Atomically(ctx, func(tx *client.Tx) error { _, err := tx.Malloc(size); return cmp.Or(err, io.EOF) })
	a := s.step(to("POST /v1/malloc").with(`{"size":%d}`, size)).Address
	if !s.throughGo(history.Write, "free slowly", func(ctx context.Context, h *client.Heap) error {
		err := s.slow.Atomically(ctx, func(tx *client.Tx) error {
			_, err := s.slow.TableCount(tx, s.object, s.id)
			return cmp.Or(err, tx.Free(a))
		})
		x, _ := h.Lookup(ctx, a)
		s.expect(err != nil || x.Address != a || x.Size != size, "%d bytes at %s are still allocated after they were freed", size, a)
		return err
	}) {
		s.lostStep.Store(true)
	}
}

// repeatedMalloc keeps repeating a keyed allocation, so that an attempt meets an outage of its company.
func repeatedMalloc(s *scenario) {
	q := &request{name: "malloc", cells: []*cell{{kind: keyCell, name: s.id}}, op: history.Op{Do: history.Write}, unrecorded: true, step: true,
		viaGo: func(ctx context.Context, h *client.Heap) (reply, error) {
			a, err := h.Malloc(ctx, 64)
			return one(uint64(a.Address)), err
		}}
	by := s.newCaller(q, false, s.dice)
	first, err := s.send(q, by, s.dice)
	for i := 0; i < 8 && err == nil && by.key != ""; i++ {
		s.linger()
		s.repeat(q, by, s.since, first, s.dice)
	}
	s.free(block{address: message.Addr(first.values[0])})
}

func (s *scenario) hold(all ...block) {
	for _, b := range all {
		s.fill(b)
	}
	for _, b := range all {
		s.linger()
		s.expectBody(b.read(), string(b.content))
		s.free(b)
	}
}

// renaming moves a name to another block. It must outlast the first block and an aborted free, and end with the second block.
func renaming(s *scenario) {
	first := block{address: s.step(to("POST /v1/malloc").with(`{"size":8,"name":%q}`, s.id)).Address}
	second := block{address: s.step(to("POST /v1/malloc").with(`{"size":8}`)).Address}
	rename, lookUp := to("PUT /v1/names/%s", s.id).with(`{"address":"%s"}`, second.address), to("GET /v1/allocations/%s", s.id)
	s.step(rename, message.Taken)
	s.step(to("DELETE /v1/names/%s", s.id))
	s.step(rename)
	s.free(first)
	s.step(to("POST /v1/transactions").with(`{"if":[{"address":"%s","data":%s}],"do":[{"free":{"address":"%[1]s"}}]}`, second.address, message.JSON(encodeWord(1))), message.Conflict)
	s.linger()
	found := s.step(lookUp).Address
	s.expect(found == second.address, "the name leads to %s instead of %s", found, second.address)
	s.free(second)
	s.step(lookUp, message.InvalidArgument, message.NotAllocated)
}

// snapshots takes a snapshot, reads it, saves it as a file, removes it, and loads the file. Lost disks may take the only copies of a
// new snapshot, which only the caller can judge.
func snapshots(s *scenario) {
	s.timeout = s.cfg.Patience / 3 // a snapshot also has the data of other programs
	b := s.newBlock()
	b.address = s.step(to("POST /v1/malloc").with(`{"size":%d}`, len(b.content))).Address
	s.fill(b)
	id := s.step(to("POST /v1/snapshots").with(`{"note":%q}`, s.id), message.Done, message.Lost).ID
	if s.free(b); id == "" {
		return
	}
	path := "/v1/snapshots/" + id
	defer s.discard("%s", path)
	s.expectListed("/v1/snapshots", 1)
	x := s.step(to("GET %s/memory/%s?size=%d", path, b.address, len(b.content)), message.Done, message.Missing)
	s.expect(x.Error != nil || string(x.body) == string(b.content), "snapshot %.8s has %.40q instead of %.40q", id, x.body, b.content)
	file := s.step(to("GET %s/file", path), message.Done, message.Missing)
	s.step(to("DELETE %s", path))
	s.linger()
	s.expectListed("/v1/snapshots", 0)
	if file.Error == nil && len(file.body) < largestBody {
		loaded := s.step(to("POST /v1/snapshots/file").with("%s", file.body)).ID
		s.expect(loaded == id, "the file of snapshot %.8s was loaded as %.8s", id, loaded)
		s.expectListed("/v1/snapshots", 1)
	}
}
