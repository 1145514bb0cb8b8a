package dispatch

import (
	"context"
	"math/rand/v2"
	"sync"

	"dmalloc/internal/server/service"
	"dmalloc/message"
)

// errand is a job on its way, and who waits for its answer. A job that has written nothing can be run again on another
// node. But nobody can ask a dead node whether its job has written. So a job stops before its first write and tells its
// asker; only when the asker has let it go on may it have written.
//
//	asker ── JOB, AskFirst ──▶ node ── JOBRUN, AskFirst ──▶ node that holds the data
//	      ◀─── AskFirst, token ─────────────────────────── stops before it writes
//	      ── JOB, token ──────────────────────────────────▶ goes on
//	      ◀─── the result ─────────────────────────────────
//
// An asker that does not send AskFirst takes the risk from the beginning. All fields belong to the task that runs the job.
type errand struct {
	s      *Dispatcher
	m      *message.Message
	reply  func(*message.Message)
	writes bool // it may have written
}

// answered is the reply of an errand whose asker has its answer.
func answered(*message.Message) {}

// ask comes before each write of a job that runs here.
func (e *errand) ask(ctx context.Context) error {
	if e.writes || e.m.Flags&message.AskFirst == 0 {
		e.writes = true
		return nil
	}
	token, leaves := e.s.halted.add()
	e.pass(token, e.s.host.ID())
	select {
	case l := <-leaves:
		e.m, e.reply, e.writes = l.m, l.reply, true
		return nil
	case <-ctx.Done():
	}
	if !e.s.halted.take(token, nil) { // leave has come this very moment
		l := <-leaves
		e.m, e.reply = l.m, l.reply
	}
	return context.Cause(ctx)
}

// pass tells the asker that the job has stopped before its first write, and where.
func (e *errand) pass(token uint64, at message.NodeID) {
	a := e.m.Answer(message.Done, "")
	a.Flags, a.Token, a.Final = message.AskFirst, token, at
	e.reply(a)
	e.reply = answered
}

// leave is the request that lets a job go on, and gets its result.
type leave struct {
	m     *message.Message
	reply service.Reply
}

// halted are the jobs that have stopped before their first write. Each has a place of the runner, and leaves when its
// time is over, so there are few.
type halted struct {
	mu  sync.Mutex
	all map[uint64]chan leave
}

func (h *halted) add() (token uint64, leaves <-chan leave) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.all == nil {
		h.all = map[uint64]chan leave{}
	}
	for token == 0 || h.all[token] != nil {
		token = rand.Uint64()
	}
	c := make(chan leave, 1)
	h.all[token] = c
	return token, c
}

// take ends a job's halt, with leave to go on or without, and says whether there was one.
func (h *halted) take(token uint64, l *leave) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	c := h.all[token]
	delete(h.all, token)
	if c != nil && l != nil {
		c <- *l
	}
	return c != nil
}

// goOn answers a JOB or JOBRUN with a token: the job that stopped here may write.
func (s *Dispatcher) goOn(m *message.Message, reply service.Reply) {
	if !s.halted.take(m.Token, &leave{m, reply}) {
		a := m.Answer(message.Unavailable, "the job does not wait here any more; it has written nothing; run it again")
		a.Value = message.JobNotBegun
		reply(a)
	}
}
