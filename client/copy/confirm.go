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
func (c *Copy) confirm(ctx context.Context) (able, same bool) {
	if !c.begins() {
		return false, false
	}
	ctx, cancel := context.WithTimeout(ctx, answerMost)
	defer cancel()
	late := time.NewTimer(roundMost)
	defer late.Stop()
	if !c.until(ctx, late, func() bool { return c.waiting == 0 }) { // what is sent now has a version that the list does not have
		return true, false
	}
	l, more, err := c.list(ctx)
	if err != nil || more {
		return true, false
	}
	c.mu.Lock()
	rest := make([]string, 0, len(c.docs))
	for name := range c.docs {
		rest = append(rest, name)
	}
	c.mu.Unlock()
	late.Reset(roundMost)
	if !c.until(ctx, late, func() bool { // the stream is about to tell of those that have changed
		rest = slices.DeleteFunc(rest, func(name string) bool { return c.docs[name] == nil || has(c.docs[name], l.revs[name]) })
		return len(rest) == 0
	}) {
		return true, false
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.stream.waits, "")
	c.rounded()
	return true, true
}

// begins has the stream count as a new one, which waits for the list of all documents: "".
func (c *Copy) begins() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if s := &c.stream; len(c.docs) == 0 || s.whole != s.number || len(s.names) != len(c.docs) {
		return false
	}
	for name := range c.docs {
		if !c.stream.names[name] || !c.spaces[name[:strings.Index(name, "/")]] {
			return false
		}
	}
	c.stream.number++
	c.stream.waits[""], c.stream.round = true, make(chan struct{})
	return true
}

// until waits until something is so, and says whether it is. is is called with c.mu held.
func (c *Copy) until(ctx context.Context, late *time.Timer, is func() bool) bool {
	for {
		c.mu.Lock()
		moved, ok := c.moved, is()
		c.mu.Unlock()
		if ok {
			return true
		}
		select {
		case <-moved:
		case <-late.C:
			return false
		case <-ctx.Done():
			return false
		}
	}
}

// has says whether a copy is not older than a version that the cluster has listed. 0: it was not in the list.
func has(x *offline.Copy, rev uint64) bool {
	return x.Asked && !x.Stale && (x.Rev >= rev && rev != 0 || rev == 0 && (x.Rev == 0 || x.Gone))
}
