package demo

import (
	"context"
	"fmt"
	"slices"

	"dmalloc/internal/command/byname"
	"dmalloc/internal/lab/history"
	"dmalloc/message"
)

// view is what a read of a slot has found.
type view struct {
	value     uint64
	nameTaken bool // the slot has no block, and somebody else's allocation has its name

	// These are set if the slot has a block.
	address    message.Addr
	contents   []byte
	generation uint64 // of the company
}

// inspect reads the slot, checks what it finds, and continues from that. lost says whether it has found a loss. ctx must be from
// client.WithRestoreFence.
func (s *slot) inspect(ctx context.Context) (seen view, lost bool, err error) {
	err = s.demo.timed(s, func() (err error) {
		seen, err = s.read(ctx)
		if err != nil {
			return err
		}
		if !s.isLegal(seen.value) {
			lost, err = s.explain(ctx, seen.value)
		}
		return err
	})
	if err != nil {
		s.demo.note(func(r *Report) { r.LastError = err })
		return view{}, false, err
	}

	// A change in doubt requires the value that it was sent for, so any other value settles it.
	if seen.value != s.value {
		s.doubt = nil
	}
	if s.doubt == nil {
		s.calls = []history.Op{{Do: history.Write, Arg: seen.value, Call: 0, Return: 1}}
		s.own.expectNothing()
	}
	s.setValue(seen.value)
	s.generation = max(s.generation, seen.generation)
	return seen, lost, nil
}

// read looks up the slot's name, and reads the block if it is the demo's.
func (s *slot) read(ctx context.Context) (view, error) {
	address, err := s.demo.heap.Named(ctx, s.name)
	if message.CodeOf(err) == message.NotAllocated {
		return view{value: absent}, nil
	}
	if err != nil {
		return view{}, err
	}

	found, _ := byname.From(ctx).At(address)
	if !s.own.recognizes(found) {
		return view{value: absent, nameTaken: true}, nil
	}

	contents := make([]byte, found.Size)
	if err := s.demo.heap.ReadAt(ctx, contents, address); err != nil {
		return view{}, err
	}
	s.demo.note(func(r *Report) { r.Reads++ })
	return view{
		value:      valueOf(s.subject, contents),
		address:    address,
		contents:   contents,
		generation: message.GenerationOf(found.Seen),
	}, nil
}

// stamp returns a time after the calls so far. A slot makes one call at a time, so their order is all that matters.
func (s *slot) stamp() int64 { return 2 * int64(len(s.calls)) }

// isLegal reports whether the slot's own calls explain a value that was read after them.
func (s *slot) isLegal(value uint64) bool {
	read := history.Op{Do: history.Read, Got: value, Call: s.stamp(), Return: s.stamp() + 1}
	return history.CheckObject(s.name, append(slices.Clone(s.calls), read)) == nil
}

// explain reports a value that the slot's own calls do not explain, and returns whether it is a loss (DEMO4).
func (s *slot) explain(ctx context.Context, value uint64) (lost bool, err error) {
	directory, err := s.demo.heap.Decided(ctx)
	if err != nil {
		return false, err
	}
	company := directory.Company(s.company)
	if company == nil {
		return false, message.Errorf(message.Unavailable, "the directory does not list company %s", s.company)
	}
	restored := company.Restored > s.generation
	recovered := company.Generation > s.generation

	s.demo.note(func(r *Report) {
		switch {
		case restored:
			r.Restored = true
		case value == foreign:
			r.Disturbed.add(s.name + " was overwritten")
		case s.value == foreign: // the other client has changed it again, and it has been reported
		case value == absent && !recovered:
			r.Disturbed.add(s.name + " was freed or renamed")
		default:
			lost = true
			r.Lost.add(fmt.Sprintf("%s in company %s: expected %s, found %s", s.name, s.company, describe(s.value), describe(value)))
		}
	})
	return lost, nil
}

// maxRemembered is how many allocations a slot remembers. That covers a few days, so a snapshot must be older than that for its
// blocks to be taken for somebody else's, and left alone.
const maxRemembered = 4096

// allocation identifies one allocation. A tag alone would not, because a company issues it again after a restore.
type allocation struct {
	address message.Addr
	size    uint64
	tag     uint64
}

// ownership tells a slot's allocations from others that have the same name (DEMO1).
type ownership struct {
	known []allocation // including those that were freed, because a restore can bring them back

	// The reply to an allocation lacks the tag, so the next lookup has to supply it.
	expected allocation // its size is 0 if none is expected, and its address is 0 if the allocation is in doubt
	company  message.CompanyID
}

func (o *ownership) expect(company message.CompanyID, address message.Addr, size uint64) {
	o.company = company
	o.expected = allocation{address: address, size: size}
}

func (o *ownership) expectNothing() { o.expected = allocation{} }

// recognizes reports whether a lookup has found one of the slot's allocations. It remembers the one that was expected.
func (o *ownership) recognizes(found message.Reference) bool {
	if found.Tag == 0 { // the company could not check it
		return false
	}
	a := allocation{address: found.Address, size: found.Size, tag: found.Tag}
	if slices.Contains(o.known, a) {
		return true
	}

	company, _ := a.address.Company()
	rightPlace := a.address == o.expected.address || (o.expected.address == 0 && company == o.company)
	if !rightPlace || a.size != o.expected.size {
		return false
	}
	o.known = append(o.known, a)
	o.known = o.known[max(0, len(o.known)-maxRemembered):]
	o.expectNothing()
	return true
}
