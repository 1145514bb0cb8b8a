package pagers

import (
	"time"

	"dmalloc/internal/core/paging"
	"dmalloc/message"
)

const (
	// abandonedAfter is the time without a request from its client after which a job is not started.
	abandonedAfter = 3 * paging.MaxHold
	// Finished jobs are kept for clients that have missed the reply, up to maxResultBytes. Each counts as at least resultBytes.
	maxResultBytes = 4 << 20
	resultBytes    = 1 << 10
)

// jobKey identifies a job. All readers of a document share one, whose write is zero.
type jobKey struct {
	document string
	write    message.ClientID
}

// job is a read or a write that needs the pager.
type job struct {
	key     jobKey
	request *paging.Request // nil once it is done
	asked   time.Time
	done    chan struct{}
	reply   paging.Reply
	err     error
}

func (j *job) isWrite() bool { return j.key.write != message.ClientID{} }

// decided reports whether a finished job's result also holds for a later attempt.
func (j *job) decided() bool {
	return j.isWrite() && (j.err == nil || message.CodeOf(j.err) == message.Rejected)
}

type jobTable struct {
	jobs              map[jobKey]*job
	waiting, jobBytes int
	finished          []*job // oldest first
	finishedBytes     int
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
func (n *namespace) submit(key jobKey, q *paging.Request) (paging.Reply, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	j := n.jobs[key]
	if j == nil || j.request == nil && !q.Continue && !j.decided() {
		if n.waiting >= MaxJobs || n.jobBytes+len(q.Body) > MaxJobBytes {
			return paging.Reply{}, message.Errorf(message.Busy, "%s is not keeping up: the limit of %d waiting requests or %s has been reached; nothing was changed; try again later",
				n.describe(), MaxJobs, message.SizeText(MaxJobBytes))
		}
		q.First = q.First && j == nil // its retry may have overtaken it
		j = &job{key: key, request: q, done: make(chan struct{})}
		n.jobs[key], n.waiting, n.jobBytes = j, n.waiting+1, n.jobBytes+len(q.Body)
		d := n.document(key.document)
		d.jobs = append(d.jobs, j)
		n.schedule(d)
	}
	j.asked = time.Now()
	n.await(j.done, paging.MaxHold)
	switch {
	case n.ctx.Err() != nil && (j.request != nil || j.err != nil):
		return paging.Reply{}, n.replaced(j)
	case j.request != nil:
		return paging.Reply{Pending: true, Holder: n.pager.holder}, nil
	}
	return j.reply, j.err
}

// replaced is the error of a job whose namespace has ended. A write must not be repeated silently under the next pager, which would
// not recognize it.
func (n *namespace) replaced(j *job) error {
	if j.isWrite() {
		return paging.Replaced(n.name)
	}
	return paging.NotCustom(n.name)
}

// runJob is the task that runs a document's oldest job.
func (n *namespace) runJob(d *docState) {
	j := d.jobs[0]
	d.jobs[0], d.jobs = nil, d.jobs[1:]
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
	n.waiting, n.jobBytes = n.waiting-1, n.jobBytes-len(j.request.Body)
	j.request, j.reply, j.err = nil, reply, err
	close(j.done)

	n.finished, n.finishedBytes = append(n.finished, j), n.finishedBytes+resultBytes+len(reply.Body)
	for n.finishedBytes > maxResultBytes {
		old := n.finished[0]
		n.finished[0], n.finished = nil, n.finished[1:]
		n.finishedBytes -= resultBytes + len(old.reply.Body)
		if n.jobs[old.key] == old {
			delete(n.jobs, old.key)
		}
	}
}
