package pagers

import (
	"errors"
	"time"

	"dmalloc/internal/core/documents/paging"
	"dmalloc/message"
)

// A job is a client's read or write that needs the pager. It may take longer than the broker holds a request (paging.MaxWait).
// The client then gets the reply Pending, and repeats its request, which joins the same job. The jobs of a document run one at a
// time, in the order of their arrival.
//
//	unfinished   submit has queued it in its document, or runJob is running it; j.request is set
//	finished     j.request is nil, and j.reply and j.err have the result; it stays in the table until newer results displace it
//
// A request that finds a finished job gets its result if it only continues an earlier request (q.Continue), or if the result is
// final (see decided). Otherwise a new job replaces the finished one.
//
// A nested request comes from a handler of the pager, whose call (the parent) then waits for the job. n.graph records who waits
// for whom, to refuse deadlocks (nesting.go). A namespace embeds its jobTable, so n.jobs, n.admits and n.count are the table's.

const (
	// abandonedAfter is the time without a request from its client after which a job is not started.
	abandonedAfter = 3 * paging.MaxWait
	// Finished jobs are kept for clients that have missed the reply, up to maxResultBytes. Each counts as at least resultBytes.
	maxResultBytes = 4 << 20
	resultBytes    = 1 << 10
)

// jobKey identifies a job. All readers of a document share one job, whose key has a zero write.
type jobKey struct {
	document string
	write    message.ClientID // the write's ID, which is the same in all attempts at it
}

// job is a read or a write that needs the pager.
type job struct {
	key      jobKey
	document *docState       // nil once the job is done
	request  *paging.Request // nil once the job is done, which is how the code tests for that
	nested   bool            // a handler of the pager has requested it
	asked    time.Time       // when a client last asked for it
	done     chan struct{}   // closed by runJob, after it has set reply and err
	reply    paging.Reply
	err      error
}

func (j *job) isWrite() bool { return j.key.write != message.ClientID{} }

// pending reports whether the job is still going to finish. It is false for the jobs of a namespace that has ended.
func (j *job) pending() bool { return j.request != nil && j.document.ns.ctx.Err() == nil }

// decided reports whether a finished job's result also holds for a later attempt: it is a write that has succeeded or was
// rejected.
func (j *job) decided() bool {
	return j.isWrite() && (j.err == nil || message.CodeOf(j.err) == message.Rejected)
}

// jobTable holds the jobs of a namespace, and accounts for their size.
type jobTable struct {
	jobs            map[jobKey]*job  // unfinished and finished ones
	waiting, nested usage            // the unfinished jobs of clients, and those of the pager's handlers
	byAccount       map[string]usage // waiting, divided by the HTTP token on whose behalf the jobs were requested
	finished        []*job           // oldest first
	finishedBytes   int              // what finished counts toward maxResultBytes
}

// usage measures unfinished jobs.
type usage struct{ jobs, bytes int }

// plus returns u after adding a number of jobs, which may be negative, with the request q.
func (u usage) plus(jobs int, q *paging.Request) usage {
	return usage{u.jobs + jobs, u.bytes + jobs*len(q.Body)}
}

// within reports whether u is at most the given number of eighths of MaxJobs and MaxJobBytes.
func (u usage) within(eighths int) bool {
	return u.jobs <= MaxJobs/8*eighths && u.bytes <= MaxJobBytes/8*eighths
}

// admits reports whether there is space for another job. Any account (an HTTP token) may use the whole limit, 8 eighths. So that
// a busy account cannot lock out the others, 2 more eighths are available to accounts that use at most 1 eighth themselves. A
// node's HTTP server has the same rule. Nested jobs have a limit of their own, because the other jobs wait for them.
func (t *jobTable) admits(q *paging.Request, nested bool) bool {
	if nested {
		return t.nested.plus(1, q).within(8)
	}

	total := t.waiting.plus(1, q)
	if total.within(8) {
		return true
	}
	return total.within(10) && t.byAccount[q.Account].plus(1, q).within(1)
}

// count adds a job to the usage if by is 1, and removes it if by is -1.
func (t *jobTable) count(j *job, by int) {
	q := j.request
	if j.nested {
		t.nested = t.nested.plus(by, q)
		return
	}
	t.waiting = t.waiting.plus(by, q)
	t.byAccount[q.Account] = t.byAccount[q.Account].plus(by, q)
	if t.byAccount[q.Account].jobs == 0 {
		delete(t.byAccount, q.Account)
	}
}

func (n *namespace) submitRead(q *paging.Request) (paging.Reply, error) {
	return n.submit(jobKey{document: q.Document}, q)
}

func (n *namespace) submitWrite(q *paging.Request) (paging.Reply, error) {
	if q.ID == (message.ClientID{}) || !q.Kind.IsWrite() {
		return paging.Reply{}, message.Errorf(message.InvalidArgument, "a write for a pager needs an ID and a kind")
	}
	return n.submit(jobKey{q.Document, q.ID}, q)
}

// submit queues a job or joins it, and waits for its result.
func (n *namespace) submit(key jobKey, q *paging.Request) (_ paging.Reply, err error) {
	n.mu.Lock()
	defer n.mu.Unlock()

	j := n.jobs[key]
	parent := n.graph.byHandle[q.Parent] // for a nested request, the call whose handler has made it
	// The request needs a fresh job unless it can join an unfinished one, or take the result of a finished one.
	runAgain := j != nil && j.request == nil && !q.Continue && !j.decided()
	fresh := j == nil || runAgain

	// Refuse a nested request that would deadlock, or nest too deeply. The refusal is also saved in the parent call, which
	// reports it to the original client if its handler then fails.
	if parent != nil {
		defer func() {
			if errors.As(err, new(nestingError)) {
				parent.fault = err
			}
		}()
		// A write that is already queued will run anyway, so it must not get a refusal, which says that nothing was changed.
		if fresh || (j.pending() && !j.isWrite()) {
			if err := parent.checkNesting(n.documents[key.document]); err != nil {
				return paging.Reply{}, err
			}
		}
	}

	if fresh {
		if !n.admits(q, parent != nil) {
			return paging.Reply{}, message.Errorf(message.Busy,
				"%s is not keeping up: the limit of %d waiting requests or %s has been reached; nothing was changed; try again later",
				n.describe(), MaxJobs, message.SizeText(MaxJobBytes))
		}
		// First claims that no other attempt has had this ID, which lets the write skip the search for an earlier refusal. If a
		// job exists, a retry has overtaken this request, and the claim is false.
		q.First = q.First && j == nil
		d := n.document(key.document)
		j = &job{key: key, document: d, request: q, nested: parent != nil, done: make(chan struct{})}
		n.jobs[key] = j
		d.jobs = append(d.jobs, j)
		n.count(j, 1)
	}

	j.asked = time.Now() // runJob skips a job that nobody has asked for lately
	if j.pending() {
		if parent != nil {
			n.graph.addEdge(parent, j) // the parent waits for j, and may lend it its slot
		}
		n.schedule(j.document)
	}

	n.await(j.done, paging.MaxWait) // releases n.mu while it waits
	switch {
	case n.ctx.Err() != nil && (j.request != nil || j.err != nil): // the namespace has ended, and the job has not succeeded
		return paging.Reply{}, n.replaced(j)
	case j.request != nil: // not finished yet
		return paging.Reply{Pending: true, Holder: n.pager.holder}, nil
	}
	return j.reply, j.err
}

// replaced returns the error of a job whose namespace has ended. A write gets an error of its own, because it must not be
// repeated silently under the next pager, which would not recognize it.
func (n *namespace) replaced(j *job) error {
	if j.isWrite() {
		return paging.Replaced(n.name)
	}
	return paging.NotCustom(n.name)
}

// runJob is the task that runs a document's oldest job. The caller holds n.mu, which runJob releases during the work.
func (n *namespace) runJob(d *docState) {
	j := d.jobs[0]
	d.jobs[0] = nil
	d.jobs = d.jobs[1:]
	var reply paging.Reply
	var err error
	switch q := j.request; {
	case time.Since(j.asked) > abandonedAfter:
		delete(n.jobs, j.key) // if the client was only stalled, its next request starts over
		reply.Pending = true
	case j.isWrite():
		n.unlocked(func() { reply, err = n.write(q) })
	default:
		n.unlocked(func() { reply.Exists, err = n.load(d.id, paging.Read) })
	}

	n.count(j, -1)
	j.document = nil
	j.request = nil
	j.reply = reply
	j.err = err
	close(j.done)

	// Keep the result for a client that has missed the reply, and evict the oldest results.
	n.finished = append(n.finished, j)
	n.finishedBytes += resultBytes + len(reply.Body)
	for n.finishedBytes > maxResultBytes {
		old := n.finished[0]
		n.finished[0] = nil
		n.finished = n.finished[1:]
		n.finishedBytes -= resultBytes + len(old.reply.Body)
		if n.jobs[old.key] == old { // a newer job may have taken over the key
			delete(n.jobs, old.key)
		}
	}
}
