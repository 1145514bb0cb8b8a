package dispatch

import (
	"context"
	"math/rand/v2"
	"sync"

	"dmalloc/internal/server/service"
	"dmalloc/message"
)

// runningJob is a job on its way, and who waits for its answer. A job that has written nothing can be run again on another
// node. But nobody can ask a dead node whether its job has written. So a job stops before its first write and tells its
// asker; only when the asker has let it go on may it have written.
//
//	asker ── JOB, AskFirst ──▶ node ── JOBRUN, AskFirst ──▶ node that holds the data
//	      ◀─── AskFirst, token ─────────────────────────── stops before it writes
//	      ── JOB, token ──────────────────────────────────▶ goes on
//	      ◀─── the result ─────────────────────────────────
//
// An asker that does not send AskFirst takes the risk from the beginning. All fields belong to the task that runs the job.
type runningJob struct {
	s              *Dispatcher
	m              *message.Message
	reply          func(*message.Message)
	mayHaveWritten bool // it may have written
}

// discardReply is the reply of an errand whose asker has its answer.
func discardReply(*message.Message) {}

// awaitPermit comes before each write of a job that runs here.
func (j *runningJob) awaitPermit(ctx context.Context) error {
	if j.mayHaveWritten || j.m.Flags&message.AskFirst == 0 {
		j.mayHaveWritten = true
		return nil
	}
	token, permits := j.s.paused.add()
	j.reportPaused(token, j.s.host.ID())
	select {
	case p := <-permits:
		j.m, j.reply, j.mayHaveWritten = p.m, p.reply, true
		return nil
	case <-ctx.Done():
	}
	if !j.s.paused.remove(token, nil) { // leave has come this very moment
		p := <-permits
		j.m, j.reply = p.m, p.reply
	}
	return context.Cause(ctx)
}

// reportPaused tells the asker that the job has stopped before its first write, and where.
func (j *runningJob) reportPaused(token uint64, at message.NodeID) {
	a := j.m.Answer(message.Done, "")
	a.Flags, a.Token, a.Final = message.AskFirst, token, at
	j.reply(a)
	j.reply = discardReply
}

// permit is the request that lets a job go on, and gets its result.
type permit struct {
	m     *message.Message
	reply service.Reply
}

// pausedJobs are the jobs that have stopped before their first write. Each has a place of the runner, and permits when its
// time is over, so there are few.
type pausedJobs struct {
	mu  sync.Mutex
	all map[uint64]chan permit
}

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

// remove ends a job's halt, with leave to go on or without, and says whether there was one.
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

// resume answers a JOB or JOBRUN with a token: the job that stopped here may write.
func (s *Dispatcher) resume(m *message.Message, reply service.Reply) {
	if !s.paused.remove(m.Token, &permit{m, reply}) {
		a := m.Answer(message.Unavailable, "the job does not wait here any more; it has written nothing; run it again")
		a.Value = message.JobNotBegun
		reply(a)
	}
}
