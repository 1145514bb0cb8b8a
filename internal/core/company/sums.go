package company

import (
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"io"
	"iter"

	"github.com/cespare/xxhash/v2"

	"dmalloc/message"
)

// This file computes the Merkle tree of checksums with which `verify` compares the replicas of a company. Equal states have
// equal trees, and a page that differs changes its part and the root. Here a part is a group of pages, not a piece of an allocation.
//
//	root ── state             allocations, keys, transactions, clients, term, clock, index
//	     └─ part k            of the pages 512k … 512k+511
//	          └─ page         of its number and bytes; a page of zeros has none

// partPages is how many pages share a sum of the second level.
const partPages = 512

// SumTree holds the checksums of one state.
type SumTree struct {
	index uint64
	root  [sha256.Size]byte
	state [sha256.Size]byte
	parts []sumPart
}

type sumPart struct {
	number uint64
	sum    [sha256.Size]byte
	pages  []sumLeaf
}

type sumLeaf struct {
	number uint64
	sum    [sha256.Size]byte
}

// Meter is called with the size of each piece of data before it is hashed. If it returns an error, the computation ends.
type Meter func(bytes int) error

type meteredHash struct {
	hash  io.Writer
	meter Meter
}

func (w meteredHash) Write(p []byte) (int, error) {
	if err := w.meter(len(p)); err != nil {
		return 0, err
	}
	return w.hash.Write(p)
}

// newSumTree computes the tree of the state after a log entry. writeState writes everything but the pages, which are listed by offset.
func newSumTree(
	index uint64,
	writeState func(io.Writer) (int64, error),
	pages iter.Seq2[uint64, []byte],
	meter Meter,
) (*SumTree, error) {
	t := &SumTree{index: index}
	h := sha256.New()
	if _, err := writeState(meteredHash{h, meter}); err != nil {
		return nil, err
	}
	h.Sum(t.state[:0]) // Sum appends to the empty slice, and so fills the array

	// Hash each page, and group the pages into parts.
	var number [8]byte
	for off, p := range pages {
		if err := meter(len(p)); err != nil {
			return nil, err
		}

		l := sumLeaf{number: off / message.PageSize}
		binary.LittleEndian.PutUint64(number[:], l.number)
		h.Reset()
		h.Write(number[:])
		h.Write(p)
		h.Sum(l.sum[:0])

		k := l.number / partPages
		if len(t.parts) == 0 || t.parts[len(t.parts)-1].number != k {
			t.parts = append(t.parts, sumPart{number: k})
		}
		last := &t.parts[len(t.parts)-1]
		last.pages = append(last.pages, l)
	}

	// Hash each part, and then the root.
	top := sha256.New()
	top.Write(t.state[:])
	for i := range t.parts {
		p := &t.parts[i]
		h.Reset()
		for _, l := range p.pages {
			h.Write(l.sum[:])
		}
		h.Sum(p.sum[:0])
		binary.LittleEndian.PutUint64(number[:], p.number)
		top.Write(number[:])
		top.Write(p.sum[:])
	}
	top.Sum(t.root[:0])
	return t, nil
}

// Index returns the index of the last log entry in the checksummed state.
func (t *SumTree) Index() uint64 { return t.index }

// Sums returns the reply to VERIFY: no parts at level 0, all parts at level 1, and the pages of part k at level 2+k.
func (t *SumTree) Sums(id message.CompanyID, level uint64) message.Sums {
	out := message.Sums{
		Company: id,
		Index:   t.index,
		Root:    hex.EncodeToString(t.root[:]),
		State:   hex.EncodeToString(t.state[:]),
	}
	for _, p := range t.parts {
		switch {
		case level == message.VerifyParts:
			out.Parts = append(out.Parts, message.Sum{Number: p.number, Sum: hex.EncodeToString(p.sum[:])})
		case level == message.VerifyPages+p.number:
			for _, l := range p.pages {
				out.Parts = append(out.Parts, message.Sum{Number: l.number, Sum: hex.EncodeToString(l.sum[:])})
			}
		}
	}
	return out
}

// Fingerprint returns a hash of the state that Tree covers, for the comparisons that the owners make by themselves. It is much
// cheaper than Tree, because it takes the pages' stored checksums for their bytes. It may run concurrently with Apply.
func (s *Snapshot) Fingerprint(meter Meter) (uint64, error) {
	h := xxhash.New()
	_, err := writeFrames(meteredHash{h, meter}, func(w *writer) {
		s.replicated().writeState(w)
		for off, sums := range s.pages.Sums() {
			w.scratch = binary.LittleEndian.AppendUint64(w.scratch[:0], off)
			for _, sum := range sums {
				w.scratch = binary.LittleEndian.AppendUint32(w.scratch, sum)
			}
			w.bytes(w.scratch)
			if w.err != nil {
				return
			}
		}
	})
	return h.Sum64(), err
}

// compare applies COMPARE, which only marks a place in the log.
func (*Company) compare(e *entry, _ *message.Message) Result {
	e.Compare = true
	return Result{}
}
