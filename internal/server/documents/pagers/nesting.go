package pagers

import (
	"fmt"
	"slices"
	"strings"
	"sync"

	"dmalloc/internal/core/documents/paging"
	"dmalloc/message"
)

// This file keeps handlers that wait for other documents from deadlocking (PAGERS6).
//
// A handler is the pager's code that runs for a call. It may itself read or write a document that needs a pager. Such a request
// is nested, and names the handler's call as its parent. A namespace has only MaxCalls slots for tasks. If a nested request had
// to wait for one, all of them could be held by parents that wait in turn.
//
// So a call that waits lends its slot to one task at a time, which can lend it on. Every chain of waiting calls therefore ends
// in a call that makes progress, unless it is a cycle, which is refused.

// waitGraph has the open calls of all namespaces, because a handler may use any of them. Its edges are call.awaits.
type waitGraph struct {
	mu       sync.Mutex       // guards the graph, and the state of all namespaces
	byHandle map[string]*call // the open calls
	parents  map[*call]bool   // those of them that have made a nested request
}

// nestingError is the refusal of a nested request. If the handler then fails, the broker reports this error in place of the
// handler's, at each level. The original client thus gets the cause, instead of a long chain of wrapped errors whose end is cut
// off.
type nestingError struct{ error }

func (e nestingError) Unwrap() error { return e.error }

func (d *docState) name() string { return message.Quote(d.ns.name + "/" + d.id) }

// checkNesting returns an error if the handler of c must not wait for the document d, because that would close a cycle or make
// the chain of waiting handlers too long. d is nil if the document has no state yet.
func (c *call) checkNesting(d *docState) error {
	var why string
	// c.task is the document for which c was made. There is a cycle if d already waits for that.
	path := d.pathTo(c.task, map[*docState]bool{})
	switch {
	case path != nil:
		if len(path) > 6 { // show only both ends of a long cycle
			path = slices.Replace(path, 3, len(path)-2, "…")
		}
		why = fmt.Sprintf("the pager's handlers form a cycle, in which %s waits for %s",
			c.task.name(), strings.Join(path, ", which waits for "))
	case c.task.depth+1 >= paging.MaxDepth && (d == nil || !d.running): // d would need a task at the end of a chain that is too long
		why = fmt.Sprintf("%d handlers of the pager already wait for each other, which is the limit; the last is that of %s",
			paging.MaxDepth, c.task.name())
	default:
		return nil
	}
	return nestingError{message.Errorf(message.PagerUnavailable,
		"cannot call the pager: %s; nothing was changed; make these handlers use the pager's own data instead", why)}
}

// pathTo returns the names of the documents through which d waits for a target, including both, or nil if it does not. A document
// waits for another if the handler of its open call awaits a job of the other.
func (d *docState) pathTo(target *docState, seen map[*docState]bool) []string {
	if d == target {
		return []string{d.name()}
	}
	if d == nil || d.call == nil || seen[d] {
		return nil
	}
	seen[d] = true
	for _, j := range d.call.awaits {
		if j.pending() {
			if path := j.document.pathTo(target, seen); path != nil {
				return slices.Insert(path, 0, d.name())
			}
		}
	}
	return nil
}

// addEdge records that the handler of a call waits for a job.
func (g *waitGraph) addEdge(c *call, j *job) {
	if !slices.Contains(c.awaits, j) {
		c.awaits = append(c.awaits, j)
	}
	g.parents[c] = true
	c.lend()
}

// lend starts a task for a document that the call waits for, unless its slot is already lent.
func (c *call) lend() {
	c.awaits = slices.DeleteFunc(c.awaits, func(j *job) bool { return !j.pending() })
	for _, j := range c.awaits {
		d := j.document
		if c.lent || d.running {
			continue
		}
		// MaxOpenCalls is MaxCalls chains of MaxDepth tasks, so lending alone cannot exceed it in one namespace. But a task can
		// outlive the call that lent it its slot, so check.
		if d.ns.running >= paging.MaxOpenCalls || c.task.depth+1 >= paging.MaxDepth {
			continue
		}

		c.lent = true
		d.lender = c
		d.depth = c.task.depth + 1
		d.ns.start(d)
	}
}

// taskEnded returns the slot that a task has borrowed. Any call may have waited for its document, so all of them try to lend again.
func (g *waitGraph) taskEnded(d *docState) {
	if d.lender != nil {
		d.lender.lent = false
	}
	d.lender = nil
	d.depth = 0
	for c := range g.parents {
		c.lend()
	}
}
