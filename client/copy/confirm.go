package copy

import (
	"context"
	"maps"
	"slices"
	"strings"
	"time"

	"dmalloc/internal/core/documents/offline"
)

// confirm checks, by listing versions, whether all documents of the copy are current. If so (same), the open stream counts as a new
// one that has caught up, and need not be replaced. The check is only attempted if the stream has caught up and covers all
// documents, and all of them are in watched namespaces.
func (c *Copy) confirm(ctx context.Context) (attempted, same bool) {
	if !c.beginConfirm() {
		return false, false
	}
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	timeout := time.NewTimer(catchUpTimeout)
	defer timeout.Stop()
	if !c.waitUntil(ctx, timeout, func() bool { return c.unsettled == 0 }) { // an edit that is being sent gets a version that the listing lacks
		return true, false
	}
	l, more, err := c.list(ctx)
	if err != nil || more {
		return true, false
	}
	c.mu.Lock()
	remaining := slices.Collect(maps.Keys(c.docs))
	c.mu.Unlock()
	timeout.Reset(catchUpTimeout)
	if !c.waitUntil(ctx, timeout, func() bool { // the stream is about to report those that have changed
		remaining = slices.DeleteFunc(remaining, func(name string) bool { return c.docs[name] == nil || isUpToDate(c.docs[name], l.revs[name]) })
		return len(remaining) == 0
	}) {
		return true, false
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.stream.pending, "")
	c.checkCaughtUp()
	return true, true
}

// beginConfirm gives the open stream a new number, and makes it wait for the listing, which has the name "" in pending.
func (c *Copy) beginConfirm() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if s := &c.stream; len(c.docs) == 0 || s.caughtUp != s.number || len(s.names) != len(c.docs) {
		return false
	}
	for name := range c.docs {
		if !c.stream.names[name] || !c.spaces[name[:strings.Index(name, "/")]] {
			return false
		}
	}
	c.stream.number++
	c.stream.pending[""], c.stream.caughtUpCh = true, make(chan struct{})
	return true
}

// waitUntil waits until cond is true, or returns false on timeout. It calls cond with c.mu held.
func (c *Copy) waitUntil(ctx context.Context, timeout *time.Timer, cond func() bool) bool {
	for {
		c.mu.Lock()
		moved, ok := c.stateChanged, cond()
		c.mu.Unlock()
		if ok {
			return true
		}
		select {
		case <-moved:
		case <-timeout.C:
			return false
		case <-ctx.Done():
			return false
		}
	}
}

// isUpToDate reports whether x is at least as new as the listed version rev. 0 means that the document was not listed.
func isUpToDate(x *offline.Copy, rev uint64) bool {
	return x.Asked && !x.Stale && (x.Rev >= rev && rev != 0 || rev == 0 && (x.Rev == 0 || x.Gone))
}
