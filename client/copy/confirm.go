package copy

import (
	"context"
	"maps"
	"slices"
	"strings"
	"time"

	"dmalloc/internal/core/documents/offline"
)

// Sync needs proof that all documents are as new as they were when it was called. A new stream proves that, but has to name and
// report every document again. This file has a cheaper way: it keeps the open stream, and compares the copy with a new listing.
//
// Sync waits until a stream with a higher number than the current one has caught up, which means that its set stream.pending is
// empty. So beginConfirm increments the number of the open stream, and puts a placeholder for the listing into that set. confirm
// removes the placeholder if the listing agrees with the copy. Otherwise its caller replaces the stream.

// pendingListing is the name in stream.pending that stands for the listing that confirm waits for. No document has that name.
const pendingListing = ""

// confirm checks, by listing versions, whether all documents of the copy are current. If they are, the open stream counts as a new
// one that has caught up, and need not be replaced. The check is only attempted if the stream has caught up and covers all
// documents, and all of them are in watched namespaces.
func (c *Copy) confirm(ctx context.Context) (attempted, current bool) {
	if !c.beginConfirm() {
		return false, false
	}
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	timeout := time.NewTimer(catchUpTimeout)
	defer timeout.Stop()

	// An edit that is being sent would get a version that the listing lacks, so wait for the edits first.
	allSettled := func() bool { return c.unsettled == 0 }
	if !c.waitUntil(ctx, timeout, allSettled) {
		return true, false
	}
	l, foundNew, err := c.list(ctx) // foundNew: there are new documents, which the open stream does not watch
	if err != nil || foundNew {
		return true, false
	}

	// If the listing has newer versions of some documents, the open stream is about to report them. Wait for that.
	c.mu.Lock()
	remaining := slices.Collect(maps.Keys(c.docs))
	c.mu.Unlock()
	allUpToDate := func() bool {
		remaining = slices.DeleteFunc(remaining, func(name string) bool {
			return c.docs[name] == nil || isUpToDate(c.docs[name], l.revs[name])
		})
		return len(remaining) == 0
	}
	timeout.Reset(catchUpTimeout)
	if !c.waitUntil(ctx, timeout, allUpToDate) {
		return true, false
	}

	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.stream.pending, pendingListing)
	c.checkCaughtUp() // wakes Sync
	return true, true
}

// beginConfirm gives the open stream a new number, and makes it wait for the listing. It returns false if a listing cannot confirm
// the stream.
func (c *Copy) beginConfirm() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	s := &c.stream
	caughtUp := s.caughtUp == s.number // s.caughtUp is the number of the last stream that has caught up
	if len(c.docs) == 0 || !caughtUp || len(s.names) != len(c.docs) {
		return false
	}
	for name := range c.docs {
		ns, _, _ := strings.Cut(name, "/")
		if !s.names[name] || !c.spaces[ns] { // the stream does not watch it, or the listing would not include it
			return false
		}
	}

	s.number++
	s.pending[pendingListing] = true
	s.caughtUpCh = make(chan struct{})
	return true
}

// waitUntil waits until cond is true, or returns false on timeout. It calls cond with c.mu held.
func (c *Copy) waitUntil(ctx context.Context, timeout *time.Timer, cond func() bool) bool {
	for {
		c.mu.Lock()
		changed := c.stateChanged
		ok := cond()
		c.mu.Unlock()
		if ok {
			return true
		}
		select {
		case <-changed:
		case <-timeout.C:
			return false
		case <-ctx.Done():
			return false
		}
	}
}

// isUpToDate reports whether x is at least as new as the listed version rev. 0 means that the document was not listed.
func isUpToDate(x *offline.Copy, rev uint64) bool {
	if !x.Asked || x.Stale { // it was never received, or has missed a change
		return false
	}
	if rev == 0 {
		return x.Rev == 0 || x.Gone
	}
	return x.Rev >= rev
}
