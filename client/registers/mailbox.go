package registers

import (
	"sync"
	"time"

	"dmalloc/internal/core/register"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

// request is one request of a quorumRun to a replica, from when it is sent until what came of it was looked at. Then
// the run uses it again: one that is given up is not, for its answer may just be coming.
type request struct {
	r           *coordinator
	q           register.Request
	begin       time.Time
	sendsConfig bool // a configuration, before q is asked again
	inUse       bool
	abandoned   bool        // up: it is not waited for
	id          uint64      // what the Carrier forgets it by
	backoff     *time.Timer // behind which it is sent; nil without one
}

// reply is what came of one request.
type reply struct {
	q   register.Request
	a   *message.Message
	err error
	at  time.Time
}

// mailbox is what has arrived for a run. Its goroutine is woken when there may be enough, not for each.
type mailbox struct {
	wake chan struct{} // one token

	mu    sync.Mutex // guards what follows
	queue []delivery
	read  int // of arrived
	want  int // wakes the run when so many more are there
}

// delivery is an answer that nobody has looked at yet.
type delivery struct {
	request *request
	a       *message.Message
	err     error
	at      time.Time
}

// cancel has nothing come of it any more, or just now.
func (req *request) cancel() {
	if req.backoff != nil {
		req.backoff.Stop()
		return
	}
	req.r.rc.shared.cfg.Transport.Forget(req.id)
}

// Alive is told of signs of life, for which nobody asks.
func (*request) Alive(uint64) {}

// Done takes what came of an ask, on whatever goroutine has it.
func (req *request) Done(_ uint64, a *message.Message, err error) {
	box := &req.r.mailbox
	box.mu.Lock()
	box.queue = append(box.queue, delivery{req, a, err, time.Now()})
	box.want--
	wake := box.want <= 0 || err != nil || a.Status != message.Done || req.sendsConfig
	box.mu.Unlock()
	if wake {
		wait.Signal(box.wake) // it is being woken
	}
}

// nextReply is the oldest answer that was not looked at. Without one, the run is woken when there are as many as
// its round takes at least, or one that is no plain answer.
func (r *coordinator) nextReply() (reply, bool) {
	r.mu.Lock()
	if r.read == len(r.queue) {
		clear(r.queue)
		r.queue, r.read = r.queue[:0], 0
		r.want = r.op.Missing()
		if r.trace != nil {
			r.want = 1 // what is shown comes when it came
		}
		r.mu.Unlock()
		return reply{}, false
	}
	got := r.queue[r.read]
	r.read++
	r.mu.Unlock()

	req := got.request
	out := reply{q: req.q, a: got.a, err: got.err, at: got.at}
	if got.err == nil {
		r.rc.shared.observeReply(req.q.To.Node, got.at.Sub(req.begin), got.at, got.a.Status == message.Done)
		if req.sendsConfig && got.a.Status == message.Done {
			out.err = errRetry // now it is not behind
		}
	}
	req.inUse = false
	return out, true
}

// maxInFlight is how many requests to one replica are under way: the answer to an older one is not waited for. A pause before
// one is none of them: while it runs nobody else asks that replica again.
const maxInFlight = 4

// allocRequest is an ask that is free.
func (r *coordinator) allocRequest(q register.Request) *request {
	var free, oldest *request
	n := 0
	for _, req := range r.requests {
		switch {
		case !req.inUse:
			free = req
		case !req.abandoned && req.backoff == nil && req.q.To == q.To:
			if n++; oldest == nil || req.begin.Before(oldest.begin) {
				oldest = req
			}
		}
	}
	if n >= maxInFlight {
		oldest.cancel()
		oldest.abandoned = true
	}
	if free == nil {
		free = &request{r: r}
		r.requests = append(r.requests, free)
	}
	free.q, free.sendsConfig, free.inUse, free.abandoned, free.backoff = q, false, true, false, nil
	return free
}

// sendRequest sends one request of the operation.
func (r *coordinator) sendRequest(q register.Request, now time.Time) {
	m := &r.m
	*m = message.Message{Op: message.REGGET, Source: message.NoNode, Term: q.Epoch, Index: q.To.Incarnation}
	switch q.Kind {
	case register.GetTag:
		m.Op = message.REGTAG
	case register.Put:
		m.Op = message.REGPUT
		m.SetTag(q.Tag)
		m.Data = q.Value
	default:
		m.Size = min(q.Most, message.MaxData)
		m.Seq, m.Low = r.rc.shared.oneRoundReads.Swap(0), r.rc.shared.twoRoundReads.Swap(0) // the node counts them
	}
	m.SetRegister(q.Register)
	r.transmit(r.allocRequest(q), m, now)
}

func (r *coordinator) transmit(req *request, m *message.Message, now time.Time) {
	to := req.q.To.Node
	m.Target, m.Final = to, to
	if r.trace != nil {
		m.Flags |= message.Traced
		r.traceMessage(m)
	}
	req.begin = now
	req.id = r.rc.shared.cfg.Transport.Ask(to, m, req, 0)
}

// close gives up what is under way. A run of which nothing is goes back to the others.
func (r *coordinator) close() {
	r.timer.Stop()
	for _, ok := r.nextReply(); ok; _, ok = r.nextReply() { // they say who is well, even now
	}
	inFlight := false
	for _, req := range r.requests {
		if req.inUse {
			inFlight = true
			req.cancel()
		}
		req.q = register.Request{}
	}
	if inFlight {
		return // an answer may just be coming
	}
	select {
	case <-r.wake:
	default:
	}
	r.rc, r.op, r.place, r.trace, r.m = RegisterClient{}, nil, nil, nil, message.Message{}
	r.deferred, r.busy, r.configSent, r.failed, r.permanentErr = nil, nil, nil, nil, nil
	coordinatorPool.Put(r)
}
