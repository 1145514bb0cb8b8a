package directory

import (
	"dmalloc/internal/core/company"
	"dmalloc/internal/core/company/ordered"
	"dmalloc/internal/core/integrity"
	"dmalloc/message"
)

// This file keeps the checksums of the state (DIRECTORY26). The name index and the traces of evicted replies keep their own.

// sums are the checksums of the parts of a State that are small enough to be checked as a whole, before each entry.
type sums struct {
	value    uint64 // of the directory value
	counters uint32 // see State.sumCounters
	// forNames is the little that a reply to NAMES takes from the value. A check of all of it would take longer than the lookup.
	forNames message.NamesReply
}

// seal computes the checksums of a state that is new, or has a new directory value.
func (s *State) seal() {
	s.sums = sums{value: integrity.DeepSum(s.d), counters: s.sumCounters(), forNames: namesReply(s.d)}
}

func namesReply(d *message.Directory) message.NamesReply {
	return message.NamesReply{Generations: d.Generations(), Reindexing: d.Reindexing()}
}

// checkedNamesReply returns what a reply to NAMES says about the directory value.
func (s *State) checkedNamesReply() message.NamesReply {
	reply := namesReply(s.d)
	if reply != s.sums.forNames {
		integrity.Fail("the directory's list of companies")
	}
	return reply
}

// sumCounters returns the checksum of the fences, and of all numbers outside the directory value that affect results.
func (s *State) sumCounters() uint32 {
	x, traces := &s.dedup, &s.dedup.evicted
	return integrity.Hash(0).
		Words(s.index, x.Clock, uint64(len(x.Answers)), uint64(x.size)).
		Words(uint64(traces.Replies), uint64(traces.Keys), uint64(traces.Recovery), uint64(traces.Weight)).
		Word(integrity.DeepSum(&s.names.fences)).
		Sum()
}

// checkSums calls integrity.Fail if the directory value or a counter is damaged.
func (s *State) checkSums() {
	checkValue(s.d, s.sums.value)
	s.checkedNamesReply()
	if s.sumCounters() != s.sums.counters {
		integrity.Fail("the directory's counters")
	}
}

func checkValue(d *message.Directory, sum uint64) {
	if integrity.DeepSum(d) != sum {
		integrity.Fail("the directory's list of nodes, companies and tables")
	}
}

func sumName(n message.Name) uint32 {
	return integrity.Hash(0).Text(n.Name).Words(uint64(n.Address), n.Tag).Sum()
}

func (a *storedReply) checksum() uint32 {
	return integrity.Hash(0).
		ID(a.Client).
		Words(a.Seq, a.Clock, a.Index, uint64(a.Code), a.Value, a.Token, a.Key, uint64(a.Attempt)).
		Words(uint64(a.Basis.First), uint64(a.Basis.Last), a.Basis.Generations).
		Bytes(a.Text).
		Bytes(a.Data).
		Flag(&a.Local).
		Sum()
}

// check calls integrity.Fail if a is damaged, or is not the reply to the given request.
func (a *storedReply) check(id requestID) {
	if a == nil || a.id() != id || a.checksum() != a.sum {
		integrity.Fail("the directory's stored replies")
	}
}

// check calls integrity.Fail if a part of the snapshot that it shares with the state is damaged. The names are checked as they
// are written.
func (s *Snapshot) check() {
	checkValue(s.stored.Directory, s.valueSum)
	if s.stored.Dedup != nil {
		for _, a := range s.stored.Dedup.Answers {
			a.check(a.id())
		}
	}
}

// The parts of a pass of Scrub, in their order.
const (
	scrubValue = iota
	scrubReplies
	scrubEvicted
	scrubNames
	scrubParts
)

// Scrub checks about the given number of bytes of the state, and advances at. It reports whether that has completed the pass. It
// changes nothing, and the state may change between two calls. On damage it calls integrity.Fail.
func (s *State) Scrub(at *company.ScrubPosition, bytes int) (done bool) {
	switch at.Part {
	case scrubValue:
		s.checkSums()
		done = true
	case scrubReplies:
		at.Number, done = s.dedup.scrub(at.Number, bytes)
	case scrubEvicted:
		at.Number, done = s.dedup.evicted.Scrub(at.Number, bytes/bytesPerTombstone)
	case scrubNames:
		at.Item, done = ordered.Scrub(s.names.entries, at.Item, bytes/bytesPerName)
	}

	if done {
		*at = company.ScrubPosition{Part: at.Part + 1}
	}
	return at.Part >= scrubParts
}

// These are roughly the memory of a stored reply without its text and data, and of the trace of an evicted one.
const (
	bytesPerReply     = 200
	bytesPerTombstone = 64
)

// scrub checks the replies from a position in x.Answers on, and that the index leads to them. Evictions between two calls make it
// skip some replies, which are then checked by their next use or by the next pass.
func (x *dedup) scrub(from uint64, bytes int) (next uint64, done bool) {
	for next = from; next < uint64(len(x.Answers)); next++ {
		if bytes < 0 {
			return next, false
		}
		id := x.Answers[next].id()
		a := x.byID[id]
		a.check(id)
		bytes -= bytesPerReply + a.size()
	}
	return 0, true
}

// Flip injects damage: it flips a bit of the address of a name, or of a company's capacity if there are no names. The seed
// chooses the bit. Its results are those of company.Company.Flip. It needs exclusive access to the state, but leaves alone the
// memory that snapshots and readers share.
func (s *State) Flip(seed uint64) (what string, address message.Addr, ok bool) {
	bit := uint64(1) << (seed % 64)
	seed /= 64
	count := s.names.entries.Len()
	if count == 0 {
		s.d = s.d.Clone()
		s.d.Companies[seed%uint64(len(s.d.Companies))].Capacity ^= bit
		return "the list of companies", 0, true
	}

	var victim message.Name
	skip := int(seed % uint64(count))
	ordered.Ascend(s.names.entries, func(n message.Name) bool {
		victim = n
		skip--
		return skip >= 0
	})
	address = victim.Address
	victim.Address ^= message.Addr(bit)
	ordered.Tamper(s.names.entries, victim)
	return "the name of an allocation", address, true
}
