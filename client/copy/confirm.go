package copy

import (
	"context"
	"slices"
	"strings"
	"time"

	"dmalloc/internal/core/offline"
)

// confirm finds out whether the copy has all documents as they are now, by a list of their versions. Then the stream goes on, and counts as
// a new one, which would tell of each document. It is able to if the stream has told of all, and all are in namespaces that are watched.
func (c *Copy) confirm(ctx context.Context) (attempted, same bool) {
	if !c.beginConfirm() {
		return false, false
	}
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	timeout := time.NewTimer(catchUpTimeout)
	defer timeout.Stop()
	if !c.waitUntil(ctx, timeout, func() bool { return c.unsettled == 0 }) { // what is sent now has a version that the list does not have
		return true, false
	}
	l, more, err := c.list(ctx)
	if err != nil || more {
		return true, false
	}
	c.mu.Lock()
	remaining := make([]string, 0, len(c.docs))
	for name := range c.docs {
		remaining = append(remaining, name)
	}
	c.mu.Unlock()
	timeout.Reset(catchUpTimeout)
	if !c.waitUntil(ctx, timeout, func() bool { // the stream is about to tell of those that have changed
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

// begins has the stream count as a new one, which waits for the list of all documents: "".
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

// until waits until something is so, and says whether it is. is is called with c.mu held.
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

// has says whether a copy is not older than a version that the cluster has listed. 0: it was not in the list.
func isUpToDate(x *offline.Copy, rev uint64) bool {
	return x.Asked && !x.Stale && (x.Rev >= rev && rev != 0 || rev == 0 && (x.Rev == 0 || x.Gone))
}
