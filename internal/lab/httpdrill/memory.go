package httpdrill

import (
	"encoding/binary"
	"fmt"
	"net/http"
	"strconv"

	"dmalloc/message"
)

// blockSize leaves a whole page inside every block. Scenarios use only that page: a page that is shared with a neighbour may be
// under the neighbour's write-back lease, where acknowledged writes are allowed to be lost.
const blockSize = 2 * message.PageSize

// block is an allocation of a round, and what the round expects of it.
type block struct {
	addr   message.Addr
	malloc *exchange
	freed  bool
	text   string // at textAt
}

func (b *block) page() message.Addr {
	return (b.addr + message.PageSize - 1) / message.PageSize * message.PageSize
}

func (b *block) wordAt(i int) message.Addr { return b.page() + message.Addr(8*i) }
func (b *block) textAt() message.Addr      { return b.page() + 256 }

func mallocRequest(name string) request {
	if name == "" {
		return to(routeMalloc).with(`{"size":%d}`, blockSize)
	}
	return to(routeMalloc).with(`{"size":%d,"name":%q}`, blockSize, name)
}

// allocate returns a new block, which is freed at the end of the round at the latest. The name may be empty.
func (s *session) allocate(name string) *block {
	x := s.change(mallocRequest(name), http.StatusCreated)
	b := s.adopt(x.address())
	b.malloc = x
	return b
}

// adopt makes the round responsible for freeing an allocation.
func (s *session) adopt(a message.Addr) *block {
	b := &block{addr: a, freed: s.err != nil}
	s.atEnd(func() {
		if !b.freed {
			s.free(b, b.addr)
		}
	})
	return b
}

// free frees a block by its address or its name.
func (s *session) free(b *block, by any) *exchange {
	b.freed = b.freed || s.err == nil // also if it fails: the address may be another client's by then
	return s.change(to(routeFree, by), http.StatusNoContent)
}

// write stores a new text in a block.
func (s *session) write(b *block) *exchange {
	text := s.unique()
	x := s.change(to(routeWrite, b.textAt()).with("%s", text), http.StatusOK)
	if s.err == nil {
		b.text = text
	}
	return x
}

func readRequest(a message.Addr, size int) request {
	return to("GET /v1/memory/{addr}", a).query(sizeQuery(size))
}

func sizeQuery(size int) string { return "size=" + strconv.Itoa(size) }

// expectText checks that the blocks that were not freed are still allocated, and hold what was last written.
func (s *session) expectText(blocks ...*block) {
	for _, b := range blocks {
		if b != nil && !b.freed && b.text != "" {
			a := s.call(readRequest(b.textAt(), len(b.text)), http.StatusOK)
			s.expect(string(a.body) == b.text, "the block at %s holds %q, but the last acknowledged write was %q", b.addr, a.body, b.text)
		}
	}
}

func (s *session) expectWord(at message.Addr, want int64) {
	if a := s.call(readRequest(at, 8), http.StatusOK); s.err == nil {
		var word [8]byte
		copy(word[:], a.body)
		got := int64(binary.LittleEndian.Uint64(word[:]))
		s.expect(got == want, "the word at %s is %d, but the acknowledged changes should result in %d", at, got, want)
	}
}

// memory changes a block with every operation, and repeats each after later ones have made a second execution visible.
func memory(s *session) {
	b, word := s.allocate(""), int64(0)
	s.model = func() {
		s.expectText(b)
		s.expectWord(b.wordAt(0), word)
	}
	add := func(delta int64) *exchange {
		x := s.change(to(routeAdd, b.wordAt(0)).with(`{"delta":%d}`, delta), http.StatusOK)
		s.expect(x.fields.Old == fmt.Sprint(word), "an add found %s at %s, but the acknowledged changes should result in %d", x.fields.Old, b.wordAt(0), word)
		word += delta
		return x
	}
	swap := func(from, next int64) *exchange {
		x := s.change(to(routeSwap, b.wordAt(0)).with(`{"old":%d,"new":%d}`, from, next), http.StatusOK)
		s.expect(x.fields.Swapped == (from == word), "a compare-and-swap expecting %d returned %s, but the word was %d", from, x.reply, word)
		if from == word {
			word = next
		}
		return x
	}
	earlier := []*exchange{b.malloc, s.write(b), add(5), swap(5, 7), swap(5, 9)}
	s.write(b)
	add(-2) // the word is 5 again, so both swaps would succeed if they ran again
	for _, x := range earlier {
		s.repeat(x)
	}
	s.verify()
	s.model = nil
	freed := s.free(b, b.addr)
	next := s.allocate("") // may get the same address
	s.write(next)
	s.model = func() { s.expectText(next) }
	s.repeat(freed)
}

// leases checks that a node that holds a read lease does not serve old bytes after a write through another node. Leases belong to
// one node and end by themselves, so these requests are sent once and may be refused.
func leases(s *session) {
	b, holder := s.allocate(""), s.anyNode()
	s.write(b)
	s.model = func() { s.expectText(b) }
	atHolder := func(r request, statuses ...int) reply {
		a := s.attempt(holder, r)
		if !a.answered() {
			s.skip()
		}
		s.expectStatus(r, a, statuses)
		return a
	}
	for _, overwrite := range []bool{true, false} {
		atHolder(to(routeLease).with(`{"address":"%s","mode":"r","length_ms":500}`, b.page()), http.StatusCreated, http.StatusConflict)
		atHolder(readRequest(b.textAt(), len(b.text)), http.StatusOK) // fills the cache
		if overwrite {
			s.write(b)
		}
		a := atHolder(readRequest(b.textAt(), len(b.text)), http.StatusOK)
		s.expect(string(a.body) == b.text, "node %s read %q under a lease, but the last acknowledged write was %q", holder.ID, a.body, b.text)
	}
	atHolder(to(routeSync).with(`{"address":"%s"}`, b.page()), http.StatusOK, http.StatusConflict)
	atHolder(to(routeRelease, b.page()), http.StatusOK, http.StatusConflict)
}

// registers writes a register and reads it at another node. A repeated keyed write must not bring back an overwritten value.
func registers(s *session) {
	for s.register == 0 && s.err == nil {
		n := s.w.nextRegister.Add(1)
		if s.call(to("GET /read/{addr}", n), http.StatusOK, http.StatusNotFound).status == http.StatusNotFound {
			s.register = n
		}
	}
	var value string
	write := func() request {
		value = s.unique()
		return to(routeWriteRegister).with(`{"addr":"%d","value":%q}`, s.register, value)
	}
	if s.w.cfg.Format >= message.DedupFormat && !s.w.cfg.Signed {
		first := s.change(write(), http.StatusOK)
		s.change(write(), http.StatusOK)
		s.repeat(first)
	} else {
		r := write()
		a := s.attempt(s.anyNode(), r)
		if !a.answered() { // without a key, it may take effect at any later time
			s.register = 0
			s.skip()
		}
		s.expectStatus(r, a, []int{http.StatusOK})
	}
	var got struct{ Value string }
	s.get(to("GET /read/{addr}", s.register), &got)
	s.expect(got.Value == value, "register %d holds %q, but the last acknowledged write was %q", s.register, got.Value, value)
}
