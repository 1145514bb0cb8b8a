package pagers

import (
	"cmp"
	"slices"
	"strconv"
	"strings"
	"time"

	"dmalloc/internal/core/documents/paging"
	"dmalloc/message"
)

// A pager is a user's program that the broker cannot contact, so the pager fetches its work:
//
//  1. A task adds a call to the namespace's list, and waits.
//  2. The pager's long poll returns the calls that follow its cursor.
//  3. The pager answers each call, which it names by its handle. That wakes the task.
//
// Calls are numbered by seq. Cursors and handles are such numbers, prefixed with a random string that identifies this broker.
//
// The methods call, poll, cachedOfCall and answer take n.mu. The other methods in this file run while it is held.

const (
	// callOverhead bounds the size of a call without its documents, and maxBatch that of the calls in one reply.
	callOverhead = 1 << 10
	maxBatch     = message.MaxData - 16*callOverhead
	// answersKept is the number of calls after which a repeated answer is no longer recognized.
	answersKept = 4096
)

// call is a request to the pager that waits for its answer.
type call struct {
	paging.Call
	seq       uint64
	deadline  time.Time
	delivered bool          // a poll has passed it to the pager
	done      chan struct{} // closed by finish, which sets next and err
	next      []byte        // the document's content according to the answer
	err       error

	task   *docState // the document whose task made the call
	awaits []*job    // the jobs that its handler has requested, and waits for
	lent   bool      // while it waits for those jobs, one of them runs in its task's slot: see nesting.go
	fault  error     // why a nested request of its handler was refused, if one was
}

// callTable holds the open calls of a namespace.
type callTable struct {
	calls    []*call             // by ascending seq
	seq      uint64              // of the latest call
	posted   chan struct{}       // closed and replaced with each new call
	answered [answersKept]uint64 // the seqs of recently answered calls, each at the index seq%answersKept
}

// describe names the namespace's pager, for error messages.
func (n *namespace) describe() string { return paging.Describe(n.name, n.pager.holder) }

// position formats a seq as a cursor or a handle. n.epoch is the random string that identifies this broker.
func (n *namespace) position(seq uint64) string { return n.epoch + "-" + strconv.FormatUint(seq, 10) }

// seqOf parses a result of position. It rejects those of other brokers.
func (n *namespace) seqOf(position string) (seq uint64, ok bool) {
	number, ok := strings.CutPrefix(position, n.epoch+"-")
	seq, err := strconv.ParseUint(number, 10, 64)
	if !ok || err != nil || seq > n.seq {
		return 0, false
	}
	return seq, true
}

// call asks the pager, and returns the bytes to store for the document, or nil if it is not to exist.
func (n *namespace) call(x paging.Call) ([]byte, error) {
	if err := n.findPager(); err != nil { // a pager may just have started, so update n.pager
		return nil, err
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	c := &call{Call: x, deadline: time.Now().Add(paging.CallTimeout), done: make(chan struct{})}
	if n.pager.away { // no pager holds the namespace's lock
		return nil, n.notRunning(c)
	}

	n.seq++
	c.seq = n.seq
	c.Handle = n.position(n.seq)
	c.task = n.documents[c.Document]
	n.calls = append(n.calls, c)
	n.graph.byHandle[c.Handle] = c // so that the requests of its handler can name it as their parent
	c.task.call = c

	// Wake the pager's polls, and wait for the answer.
	close(n.posted)
	n.posted = make(chan struct{})
	n.await(c.done, paging.CallTimeout) // releases n.mu while it waits
	if slices.Contains(n.calls, c) {    // nobody has finished the call
		n.finish(c, nil, message.Errorf(message.Timeout,
			"%s: %s did not answer within %v; %s; check that program, and try again",
			n.subject(c), n.describe(), paging.CallTimeout, c.outcome()))
	}
	return c.next, c.err
}

// finish ends an open call with a result, and wakes the task that made it.
func (n *namespace) finish(c *call, next []byte, err error) {
	n.calls = slices.DeleteFunc(n.calls, func(x *call) bool { return x == c })
	delete(n.graph.byHandle, c.Handle)
	delete(n.graph.parents, c)
	c.next = next
	c.err = err
	c.task.call = nil
	c.awaits = nil
	close(c.done)
}

// failCalls ends all calls, because the pager has gone.
func (n *namespace) failCalls() {
	for len(n.calls) > 0 {
		n.finish(n.calls[0], nil, n.notRunning(n.calls[0]))
	}
}

// notRunning returns the error for a call that no pager will answer. Only PagerUnavailable promises that nothing was changed.
func (n *namespace) notRunning(c *call) error {
	code := message.PagerUnavailable
	if c.inDoubt() {
		code = message.Unavailable
	}
	return message.Errorf(code, "%s: %s is not running; %s; start the program that serves the namespace",
		n.subject(c), n.describe(), c.outcome())
}

// subject returns the first words of a call's error message.
func (n *namespace) subject(c *call) string {
	name := message.Quote(n.name + "/" + c.Document)
	if c.Kind.IsWrite() {
		return "cannot change " + name
	}
	return "cannot access " + name + ", which is not cached"
}

// inDoubt reports whether the pager may have applied a write without answering.
func (c *call) inDoubt() bool { return c.delivered && c.Kind.IsWrite() }

// outcome says what is known after a call without an answer.
func (c *call) outcome() string {
	if c.inDoubt() {
		return "the outcome is unknown, because the pager may have acted on the write"
	}
	return "nothing was changed"
}

// poll serves PagerPoll. It returns the calls after the pager's cursor, and waits for one if there is none.
func (n *namespace) poll(q *paging.Request) (paging.Reply, error) {
	if err := n.verify(q.Token); err != nil { // only the holder of the namespace's lock may poll
		return paging.Reply{}, err
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	// q.Add lists the documents that an earlier broker has reported to the pager as watched. This one must take them over.
	if len(q.Add) > 0 {
		n.adoptWatched(q.Add)
	}

	after, known := n.seqOf(q.Cursor)
	r := paging.Reply{Reset: !known && q.Cursor != ""} // the cursor is from another broker
	// Wait only if there is nothing to report. A Reset is reported at once, because the pager must then send q.Add.
	hasNewCalls := len(n.calls) > 0 && n.calls[len(n.calls)-1].seq > after
	if !r.Reset && q.Wait > 0 && !hasNewCalls {
		n.await(n.posted, min(q.Wait, paging.MaxWait))
		var err error
		n.unlocked(func() { err = n.verify(q.Token) }) // the pager may have lost its lock during the wait
		if err != nil {
			return r, err
		}
	}

	// Return the calls after the cursor, as many as fit into one reply.
	size := 0
	for _, c := range n.calls {
		if c.seq <= after {
			continue
		}
		x := c.Call
		size += callOverhead + len(x.Cached) + len(x.Proposed)
		if size > maxBatch {
			if len(r.Calls) > 0 {
				break
			}
			// The call is too large even alone, so the pager fetches the cached document with PagerCached.
			x.Cached = nil
			x.Partial = true
		}
		x.Left = time.Until(c.deadline)
		c.delivered = true
		after = c.seq
		r.Calls = append(r.Calls, x)
	}
	r.Cursor = n.position(after)
	r.Options = n.options
	return r, nil
}

// open returns the open call with a handle. It returns nil and no error if the call has been answered.
func (n *namespace) open(handle string) (*call, error) {
	seq, _ := n.seqOf(handle) // 0, which no call has, if the handle is not from this broker
	if i := slices.IndexFunc(n.calls, func(c *call) bool { return c.seq == seq }); i >= 0 {
		return n.calls[i], nil
	}
	if seq != 0 && n.answered[seq%answersKept] == seq {
		return nil, nil
	}
	// Explain a likely mistake: the pager has sent the call's ID in place of its handle.
	if i := slices.IndexFunc(n.calls, func(c *call) bool { return c.ID == handle }); i >= 0 {
		return nil, message.Errorf(message.InvalidArgument,
			"cannot answer %s: that is the call's id; the call is still open; use its handle, %s",
			message.Quote(handle), n.calls[i].Handle)
	}
	return nil, ended(handle)
}

// ended returns the error for a handle whose call is no longer open.
func ended(handle string) error {
	return message.Errorf(message.TooOld,
		"the answer was not stored: call %s has timed out, or was lost in a failover; if you have already applied a write, push the document",
		message.Quote(handle))
}

// cachedOfCall serves PagerCached, with which the pager fetches a call's cached document that did not fit into the poll's reply.
func (n *namespace) cachedOfCall(q *paging.Request) (paging.Reply, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if c, _ := n.open(q.Handle); c != nil {
		return paging.Reply{Body: c.Cached}, nil
	}
	return paging.Reply{}, ended(q.Handle)
}

// answer serves PagerAnswer: it finishes a call with the pager's answer. Repeating an answer succeeds, and has no effect.
func (n *namespace) answer(q *paging.Request) (r paging.Reply, err error) {
	if err := n.verify(q.Token); err != nil { // PAGERS3
		return r, err
	}

	n.mu.Lock()
	defer n.mu.Unlock()
	c, err := n.open(q.Handle)
	if c == nil {
		return r, err
	}

	// Compute the document's new content from the answer. If the answer is invalid, the call stays open.
	var next []byte
	n.unlocked(func() { next, err = c.Call.Result(q.Verdict, q.Body) })
	if err != nil {
		return r, err
	}

	c, err = n.open(q.Handle) // it may have ended while n.mu was released
	if c == nil {
		return r, err
	}
	n.answered[c.seq%answersKept] = c.seq
	n.finish(c, next, n.refusal(c, q))
	return r, nil
}

// refusal returns the error that the client gets if the pager's answer q rejects or fails the call, and otherwise nil.
func (n *namespace) refusal(c *call, q *paging.Request) error {
	reason := cmp.Or(q.Reason, "it gave no reason")
	switch q.Verdict {
	case paging.Reject: // web pages show this text to their users, so the reason comes first
		return message.Errorf(message.Rejected, "%s (rejected by %s)", reason, paging.Describe(n.name, ""))
	case paging.Fail:
		if c.fault != nil { // the handler probably failed because of this, so report the cause
			return c.fault
		}
		return message.Errorf(message.PagerUnavailable, "%s: %s failed: %s; try again later", n.subject(c), n.describe(), reason)
	}
	return nil
}
