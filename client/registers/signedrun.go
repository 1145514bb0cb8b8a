package registers

import (
	"context"
	"errors"
	"slices"
	"time"

	"dmalloc/client/internal/rpc"
	"dmalloc/client/internal/scope"
	"dmalloc/internal/core/signed"
	"dmalloc/internal/sys/stall"
	"dmalloc/message"
)

// refusedLeast is the first pause after a refusal.
const refusedLeast = 5 * time.Millisecond

// signedRun drives one operation on a signed register. Each round goes to all replicas, because any of them may lie. A refusal is not
// signed, so it only makes the run look at the directory and ask again sooner.
type signedRun struct {
	h      RegisterClient
	op     *signed.Operation
	writes bool
	begin  time.Time
	round  time.Time // when the current round began
	trace  func(rpc.Event)

	answers chan signedAnswer // what does not fit is lost, and asked for again
	cancels []func()
	timer   *time.Timer
	pause   time.Duration                       // before the round is repeated
	hurried bool                                // by a refusal
	refused map[message.NodeID]message.Code     // since the round was last sent
	said    map[message.NodeID]*message.Message // the last refusals, for the error
}

type signedAnswer struct {
	from  message.NodeID
	round int
	a     *message.Message
}

// drive runs an operation to its end or the context's, and has the liars accused that it finds.
func (h RegisterClient) drive(ctx context.Context, op *signed.Operation, writes bool) (signed.Record, error) {
	err := h.runSigned(ctx, op, writes)
	if due := h.regs.signs.due(op.Evidence()); len(due) > 0 {
		h.backend.Background(func(ctx context.Context) { h.accuse(ctx, due) })
	}
	if err != nil {
		return signed.Record{}, err
	}
	return op.Result()
}

func (h RegisterClient) runSigned(ctx context.Context, op *signed.Operation, writes bool) error {
	if err := scope.Refuse(ctx); err != nil {
		return err
	}
	r := &signedRun{h: h, op: op, writes: writes, begin: time.Now(), trace: h.backend.Tracer(), answers: make(chan signedAnswer, 4*signed.MostReplicas),
		timer: time.NewTimer(resendAfter), refused: map[message.NodeID]message.Code{}, said: map[message.NodeID]*message.Message{}}
	defer r.forget(0)
	defer r.timer.Stop()
	if t := h.trust(); slices.ContainsFunc(op.Waiting(), func(m message.Member) bool { return !t.Knows(m) }) {
		h.backend.Refresh(ctx)
	}
	op.Follow(h.trust())
	r.newRound()
	for !op.Done() && stall.Waited(ctx) {
		select {
		case got := <-r.answers:
			r.take(got)
		case <-r.timer.C:
			if err := r.again(ctx); err != nil {
				return err
			}
		case <-ctx.Done():
			return r.giveUp(ctx)
		}
	}
	if !op.Done() {
		return r.giveUp(ctx)
	}
	return nil
}

// forget gives up all requests but the newest.
func (r *signedRun) forget(keep int) {
	for ; len(r.cancels) > keep; r.cancels = r.cancels[1:] {
		r.cancels[0]()
	}
}

func (r *signedRun) newRound() {
	r.pause, r.round = refusedLeast, time.Now()
	clear(r.said)
	r.send()
}

// send asks those of which no answer has counted.
func (r *signedRun) send() {
	waiting := r.op.Waiting()
	if len(waiting) == 0 {
		return
	}
	clear(r.refused)
	r.hurried = false
	r.timer.Reset(max(r.pause, resendAfter))
	r.forget(mostSent * signed.MostReplicas)
	asked, round := r.op.Request().Message(), r.op.Rounds()
	asked.Epoch = r.h.trust().Directory
	for _, to := range waiting {
		m := *asked
		if m.Target, m.Final = to.Node, to.Node; m.Op == message.REGSHOW {
			m.Seq, m.Low = r.h.regs.one.Swap(0), r.h.regs.two.Swap(0) // the node counts them
		}
		if r.trace != nil {
			m.Flags |= message.Traced
			r.event(&m)
		}
		r.cancels = append(r.cancels, r.h.backend.Start(to.Node, &m, func(a *message.Message, err error) {
			if err != nil {
				return // it is asked again
			}
			select {
			case r.answers <- signedAnswer{to.Node, round, a}:
			default:
			}
		}))
	}
}

func (r *signedRun) take(got signedAnswer) {
	r.event(got.a)
	switch {
	case got.round != r.op.Rounds():
	case got.a.Status != message.Done:
		if r.refused[got.from], r.said[got.from] = got.a.Status, got.a; !r.hurried {
			r.hurried = true
			r.timer.Reset(r.pause)
		}
	default:
		if a, err := signed.ParseReply(got.a.Data); err == nil && r.op.Step(a) {
			r.newRound()
		}
	}
}

// again repeats the round, with a newer directory if more replicas ask for one than can lie, or if it has waited long.
func (r *signedRun) again(ctx context.Context) error {
	h, doubts := r.h, 0
	for _, code := range r.refused {
		if code != message.Busy {
			doubts++
		}
	}
	if !r.hurried {
		r.pause = max(r.pause, resendAfter)
	}
	if r.pause >= resendMost {
		rpc.LearnNewestDirectory(ctx, h.backend)
	} else if r.pause >= resendAfter || doubts > signed.Liars(h.trust().Registers.Replicas) {
		h.backend.Refresh(ctx)
	}
	r.pause = min(2*r.pause, resendMost)
	if r.writes && r.op.Request().Op == message.REGPERMIT {
		if err := ListKey(ctx, h); err != nil {
			return err
		}
	}
	if r.op.Follow(h.trust()) {
		r.newRound()
	} else if len(r.answers) == 0 {
		r.send()
	} else {
		r.timer.Reset(refusedLeast) // what has come meanwhile may be enough
	}
	return nil
}

// giveUp says who is missing.
func (r *signedRun) giveUp(ctx context.Context) error {
	q := r.op.Request()
	var all, silent []message.NodeID
	for _, m := range r.h.trust().Groups(q.Register).Members() {
		all = append(all, m.Node)
	}
	why, overdue := "", false
	for _, m := range r.op.Waiting() {
		overdue = overdue || time.Since(r.round) > r.h.backend.NodeTimeout(m.Node)
		silent = append(silent, m.Node)
		if a := r.said[m.Node]; a != nil && why == "" {
			why = " (node " + m.Node.String() + " says " + message.Quote(a.Text) + ")"
		}
	}
	if why == "" && !overdue && !errors.Is(ctx.Err(), context.Canceled) { // the caller adds what is known of the outcome
		return message.Errorf(message.Timeout, "timed out while waiting for the replicas of %s; %s", registerName(q.Register), rpc.AllowMoreTime)
	}
	slices.Sort(all)
	slices.Sort(silent)
	return gaveUp(ctx, "%s has no quorum: it needs %d of its replicas %s, and %s do not answer or lie%s; revive a dead node, resume a frozen one, or heal a liar",
		registerName(q.Register), signed.Quorum(r.h.trust().Registers.Replicas), rpc.NodeList(slices.Compact(all)), rpc.NodeList(slices.Compact(silent)), why)
}

func (r *signedRun) event(m *message.Message) {
	if r.trace != nil {
		c := *m
		r.trace(rpc.Event{After: time.Since(r.begin), Message: &c})
	}
}
