package dispatch

import (
	"context"
	"math/rand/v2"
	"sync"

	"dmalloc/internal/server/service"
	"dmalloc/message"
)

// A job that may have written must not be started again on another node, and a node that has died cannot say whether its job
// wrote. So if the request has the flag AskFirst, the job pauses before its first write, and the node replies with a token. The
// client then sends a second request with that token, the permit, which resumes the job and gets its result. A client that has
// sent no permit knows that nothing was written.

// runningJob is a job in progress, with the request that waits for its result. Only the job's goroutine uses it.
type runningJob struct {
	s              *Dispatcher
	m              *message.Message
	reply          func(*message.Message)
	mayHaveWritten bool // set with the permit; forbids failover (DISPATCH1)
}

// discardReply replaces the reply function of a request that has been answered.
func discardReply(*message.Message) {}

// awaitPermit is called before each write of a local job. The first call pauses the job until its client permits writes.
func (j *runningJob) awaitPermit(ctx context.Context) error {
	if j.mayHaveWritten || j.m.Flags&message.AskFirst == 0 { // already permitted, or the client does not want to be asked
		j.mayHaveWritten = true
		return nil
	}

	token, permits := j.s.paused.add()
	j.reportPaused(token, j.s.host.ID())
	select {
	case p := <-permits: // the permit takes the place of the first request, which has its reply
		j.m = p.m
		j.reply = p.reply
		j.mayHaveWritten = true
		return nil
	case <-ctx.Done():
	}

	// The job has ended while it was paused.
	waiting := j.s.paused.remove(token, nil)
	if !waiting { // the permit arrived at the same moment, so it must get the error
		p := <-permits
		j.m = p.m
		j.reply = p.reply
	}
	return context.Cause(ctx)
}

// reportPaused tells the client that the job has paused before its first write, and on which node.
func (j *runningJob) reportPaused(token uint64, at message.NodeID) {
	a := j.m.Answer(message.Done, "")
	a.Flags = message.AskFirst
	a.Token = token
	a.Final = at // the node to which the client must send the permit
	j.reply(a)
	j.reply = discardReply
}

// permit is the request that resumes a paused job. It gets the job's result.
type permit struct {
	m     *message.Message
	reply service.Reply
}

// pausedJobs holds the jobs that wait for a permit, by token. It stays small, because each job occupies a slot of the runner
// and removes itself when it times out.
type pausedJobs struct {
	mu  sync.Mutex
	all map[uint64]chan permit
}

// add registers a paused job under a new random token.
func (h *pausedJobs) add() (token uint64, permits <-chan permit) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.all == nil {
		h.all = map[uint64]chan permit{}
	}
	for token == 0 || h.all[token] != nil {
		token = rand.Uint64()
	}
	c := make(chan permit, 1)
	h.all[token] = c
	return token, c
}

// remove takes a job out of the table, and resumes it if p is not nil. It reports whether the job was there.
func (h *pausedJobs) remove(token uint64, p *permit) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	c := h.all[token]
	delete(h.all, token)
	if c != nil && p != nil {
		c <- *p
	}
	return c != nil
}

// resume serves a JOB or JOBRUN with a token, which permits a paused job to write.
func (s *Dispatcher) resume(m *message.Message, reply service.Reply) {
	resumed := s.paused.remove(m.Token, &permit{m: m, reply: reply})
	if !resumed {
		a := m.Answer(message.Unavailable, "the job is no longer waiting on this node; nothing was changed; run it again")
		a.Value = message.JobNotStarted
		reply(a)
	}
}
