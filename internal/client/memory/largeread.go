package memory

import (
	"bytes"
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"sync/atomic"

	"dmalloc/internal/client/commit"
	"dmalloc/internal/command/longread"
	"dmalloc/internal/command/multistep"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

// This file has the reads that one READ cannot carry. They take no locks. The client reads the pieces at different times, and then
// asks each company for what has changed meanwhile, with a catch-up read. docs/design/transfers.md has the reasoning.

const (
	// maxCatchUpRounds limits how often a read asks each company for its changes.
	maxCatchUpRounds = 256
	// maxLargeReads limits how often a read of more than message.MaxAtomic bytes starts again.
	maxLargeReads = 3
	// maxSmallReads is that limit for other reads, which cost little to repeat.
	maxSmallReads = 64
)

// errTorn means that the pieces of a read may be from different states. The caller gets tornError instead.
var errTorn = errors.New("the range has changed during the read")

func tornError(a message.Addr, size uint64) error {
	return message.Errorf(message.Conflict, "the %s at %s changed during the read, so its parts are not from one state; "+
		"read them when no one is writing, or from a snapshot", message.SizeText(size), a)
}

// readLarge fills p with one state of the memory at a.
func (mc *Client) readLarge(ctx context.Context, p []byte, a message.Addr) error {
	ctx = multistep.Begin(ctx) // a restore between the requests must fail the read
	size := uint64(len(p))
	tries := maxSmallReads
	if size > message.MaxAtomic {
		tries = maxLargeReads
	}

	return retryTorn(ctx, a, size, tries, func() error { return mc.tryReadLarge(ctx, p, a) })
}

// retryTorn repeats a read of the size bytes at a while it fails with errTorn.
func retryTorn(ctx context.Context, a message.Addr, size uint64, tries int, read func() error) error {
	for delay := commit.Backoff.First; ; delay = commit.Backoff.Next(delay) {
		if err := read(); err != errTorn {
			return err
		}
		tries--
		if tries == 0 || !wait.Sleep(ctx, rand.N(delay)) {
			return tornError(a, size)
		}
	}
}

func (mc *Client) tryReadLarge(ctx context.Context, p []byte, a message.Addr) error {
	r, err := mc.newRangeRead(ctx, a, uint64(len(p)))
	if err != nil {
		return err
	}

	// If the whole range fits into the replies to catch-up reads, the first round of those does the reading.
	if len(p) > message.MaxAtomic || r.hashes != nil {
		if err := r.begin(ctx); err != nil {
			return err
		}
		if err := r.readPieces(ctx, p, a); err != nil {
			return err
		}
	}
	return r.validate(ctx, func(changed []byte, at message.Addr) bool {
		copy(p[at-a:], changed)
		return true
	})
}

// rangeRead is one attempt at reading a range.
type rangeRead struct {
	mc     *Client
	layout layout
	since  []uint64     // for each extent, the first log entry whose changes the bytes that were read may lack
	hashes *pieceHashes // nil unless the cluster's format lacks catch-up reads
}

func (mc *Client) newRangeRead(ctx context.Context, a message.Addr, size uint64) (*rangeRead, error) {
	l, err := mc.layoutOf(ctx, "read", a, size)
	if err != nil {
		return nil, err
	}
	r := &rangeRead{mc: mc, layout: l}
	for range l {
		r.since = append(r.since, message.SinceStart)
	}
	if mc.Directory().Format() < message.CatchUpFormat {
		r.hashes = new(pieceHashes)
	}
	return r, nil
}

// begin notes how far the log of each company has come. It must precede readPieces.
func (r *rangeRead) begin(ctx context.Context) error {
	if r.hashes != nil {
		return nil
	}
	for i, x := range r.layout {
		answer, err := r.mc.readExtent(ctx, x, message.SinceNow)
		if err != nil {
			return err
		}
		r.since[i] = answer.Index + 1
	}
	return nil
}

// readPieces reads a part of the range with ordinary READs. It may be called concurrently.
func (r *rangeRead) readPieces(ctx context.Context, p []byte, a message.Addr) error {
	return r.mc.transfer(ctx, p, a, func(ctx context.Context, p []byte, a message.Addr) error {
		for _, x := range r.layout.within(a, uint64(len(p))) {
			answer, err := r.mc.readExtent(ctx, x, 0)
			if err != nil {
				return err
			}
			if uint64(len(answer.Data)) != x.Size {
				return message.Errorf(message.Internal, "requested %d bytes at %s, but received %d", x.Size, x.Address, len(answer.Data))
			}
			copy(x.in(p, a), answer.Data)
			if r.hashes != nil {
				r.hashes.add(x, answer.Data)
			}
		}
		return nil
	})
}

// updateFunc takes the current bytes of pages that have changed. It reports whether the result of the read now has those bytes.
type updateFunc func(changed []byte, at message.Addr) bool

// validate makes sure that the result of the read is one state of the range, or fails with errTorn.
//
// It brings the extents up to date in turn. An extent is current at the instant of its reply. If none of the others has changed
// between its previous reply and its next one, they were all current at that instant.
func (r *rangeRead) validate(ctx context.Context, update updateFunc) error {
	if r.hashes != nil {
		return r.hashes.validate(ctx, r.mc)
	}

	current := 0 // how many extents are known to have been current at one instant
	for turn := range maxCatchUpRounds * len(r.layout) {
		changed, err := r.catchUp(ctx, turn%len(r.layout), update)
		if err != nil {
			return err
		}
		if changed {
			current = 0
		}
		current++
		if current == len(r.layout) {
			return nil
		}
	}
	return errTorn
}

// catchUp passes the changes of extent i to update, and reports whether there were any.
func (r *rangeRead) catchUp(ctx context.Context, i int, update updateFunc) (changed bool, err error) {
	x := r.layout[i]
	answer, err := r.mc.readExtent(ctx, x, r.since[i])
	if message.CodeOf(err) == message.Conflict { // the changes do not fit into a reply
		return false, errTorn
	}
	if err != nil {
		return false, err
	}
	items, err := message.ParseItems(answer.Data)
	if err != nil {
		return false, message.Errorf(message.Internal, "cannot decode the changes to the memory at %s: %v", x.Address, err)
	}

	for _, item := range items {
		offset := uint64(item.Address - x.Backing)
		if offset >= x.Size || uint64(len(item.Data)) > x.Size-offset {
			return false, message.Errorf(message.Internal, "requested %d bytes at %s, but received others", x.Size, x.Address)
		}
		if !update(item.Data, x.Address+message.Addr(offset)) {
			return false, errTorn
		}
	}
	r.since[i] = answer.Index + 1
	return len(items) > 0, nil
}

// streamedRead serves the calls of a longread.Read. It cannot correct the bytes that it has returned, so any change fails it.
//
// Companies report changes by the page, and other allocations may share the first and last page of the range. It therefore keeps
// both ends, to recognize that their bytes are still the same.
type streamedRead struct {
	*rangeRead
	whole *longread.Read
	ends  [2]keptBytes
	read  atomic.Uint64 // how many bytes the calls have returned
}

// keptBytes is a copy of the memory at an address.
type keptBytes struct {
	at   message.Addr
	data []byte
}

// readPart is ReadAt for a part of a longer read.
func (mc *Client) readPart(ctx context.Context, whole *longread.Read, p []byte, a message.Addr) error {
	reader, err := whole.Reader(ctx, func() (longread.Reader, error) {
		r, err := mc.newRangeRead(ctx, whole.Address, whole.Size)
		if err != nil {
			return nil, err
		}
		n := min(whole.Size, message.PageSize)
		s := &streamedRead{rangeRead: r, whole: whole}
		s.ends[0] = keptBytes{whole.Address, make([]byte, n)}
		s.ends[1] = keptBytes{whole.Address + message.Addr(whole.Size-n), make([]byte, n)}
		return s, r.begin(ctx)
	})
	if err != nil {
		return err
	}
	return reader.ReadAt(ctx, p, a)
}

// ReadAt implements longread.Reader.
func (s *streamedRead) ReadAt(ctx context.Context, p []byte, a message.Addr) error {
	if err := s.readPieces(ctx, p, a); err != nil {
		return err
	}
	for _, end := range s.ends {
		from := max(end.at, a)
		to := min(end.at+message.Addr(len(end.data)), a+message.Addr(len(p)))
		if from < to {
			copy(end.data[from-end.at:], p[from-a:to-a])
		}
	}
	if s.read.Add(uint64(len(p))) < s.whole.Size {
		return nil
	}

	err := s.validate(ctx, s.hasReturned) // LONGREAD2
	if err == errTorn {
		return tornError(s.whole.Address, s.whole.Size)
	}
	return err
}

// hasReturned is an updateFunc. It reports whether the calls are known to have returned these very bytes.
func (s *streamedRead) hasReturned(changed []byte, at message.Addr) bool {
	for _, end := range s.ends {
		offset := uint64(at - end.at) // too large if at precedes this end
		if offset < uint64(len(end.data)) && bytes.HasPrefix(end.data[offset:], changed) {
			return true
		}
	}
	return false
}

// Ranges are some ranges within the Size bytes at Address, which the caller reads by itself.
type Ranges struct {
	Address  message.Addr
	Size     uint64
	Overlaps func(a message.Addr, n uint64) bool   // reports whether any range has some of the n bytes at a
	Read     func() error                          // reads all ranges
	Update   func(changed []byte, at message.Addr) // takes bytes that have changed since Read
}

// ReadTogether reads ranges as one state. Conflict means that the memory kept changing.
func (mc *Client) ReadTogether(ctx context.Context, ranges Ranges) error {
	return retryTorn(ctx, ranges.Address, ranges.Size, maxSmallReads, func() error {
		r, err := mc.newRangeRead(ctx, ranges.Address, ranges.Size)
		if err != nil {
			return err
		}
		unneeded := func(x extent) bool { return !ranges.Overlaps(x.Address, x.Size) }
		r.layout = slices.DeleteFunc(r.layout, unneeded) // do not depend on a company that has none of the ranges

		if err := r.begin(ctx); err != nil {
			return err
		}
		if err := ranges.Read(); err != nil {
			return err
		}
		return r.validate(ctx, func(changed []byte, at message.Addr) bool {
			ranges.Update(changed, at)
			return true
		})
	})
}
