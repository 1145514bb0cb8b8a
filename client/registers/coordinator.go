package registers

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"dmalloc/client/internal/rpc"
	"dmalloc/client/internal/scope"
	"dmalloc/internal/core/register"
	"dmalloc/internal/core/ring"
	"dmalloc/internal/sys/stall"
	"dmalloc/message"
)

// coordinator drives one operation on a register: it sends what the operation asks for, spares the replicas
// that a quorum does not need until the others are slow, and repeats what may have been lost.
//
//	first round   as many replicas as a quorum has, the well ones first; after a while (hedge), or when
//	              one fails, all the others
//	puts          to all at once: each replica is to have it
//
// Whom it spares is a guess and never changes what a quorum is.
//
// One goroutine owns it, that of the caller, and is woken once a round: answers wait in its mail until there
// are as many as the round needs.
type coordinator struct {
	rc       RegisterClient
	id       message.RegisterID
	number   uint64 // of the operation: a write's op, and where the order of replicas begins
	op       *register.Operation
	place    *ring.Placement
	writeAll bool // a quorum to put to is all replicas
	begin    time.Time
	trace    func(rpc.Event)

	mailbox
	requests []*request
	m        message.Message // that is being sent: a Carrier gives it back at once
	order    ranking
	values   []message.Member   // whom a read asks for a value of any size
	deferred []register.Request // of the running phase, not yet sent

	timer      *time.Timer
	roundStart time.Time // when the running phase began
	hedgeAt    time.Time // when those that are held back are asked; zero: they were
	resendAt   time.Time // when those that are silent are asked again

	// Of what seldom happens: nil until it does.
	busy         map[message.Member]int // how often in a row a replica had no room, while it is to be asked again
	configSent   map[message.NodeID]bool
	failed       map[message.NodeID]error
	permanentErr error // what a replica said that no repetition mends
}

// coordinatorPool are of operations that ended with nothing under way: nobody else knows them then.
var coordinatorPool = sync.Pool{New: func() any {
	r := &coordinator{timer: time.NewTimer(time.Hour)}
	r.mailbox.wake = make(chan struct{}, 1)
	return r
}}

func (rc RegisterClient) newCoordinator(id message.RegisterID) *coordinator {
	r := coordinatorPool.Get().(*coordinator)
	r.rc, r.id, r.number, r.place, r.begin, r.trace = rc, id, rc.shared.opCounter.Add(1), rc.placement(), time.Now(), rc.backend.Tracer()
	r.writeAll = rc.backend.Directory().Settings.Acks == "all"
	r.rank(r.begin)
	return r
}

// call describes the operation in the newest configuration.
func (r *coordinator) call() register.Call {
	return register.Call{ID: register.OpID{Client: r.rc.shared.writer, Seq: r.number}, Register: r.id, Epoch: r.place.Epoch,
		Groups: r.groups(), WriteAll: r.writeAll}
}

func (r *coordinator) groups() register.Groups { return r.place.Groups(ring.Shard(r.id)) }

// run runs the operation to its end or the context's.
func (r *coordinator) run(ctx context.Context, op *register.Operation) error {
	r.op = op
	if err := scope.Refuse(ctx); err != nil {
		return err
	}
	interval := max(minResendInterval, r.order.quorumRTT)
	r.roundStart, r.resendAt = r.begin, r.begin.Add(interval)
	r.scheduleHedge(r.begin)
	r.send(op.Start(), r.begin)
	for !op.Done() {
		if !stall.Waited(ctx) {
			return r.contextError(ctx)
		}
		if got, ok := r.nextReply(); ok {
			r.handleReply(got)
			continue
		}
		select {
		case <-r.wake:
		case <-r.timer.C:
			now := time.Now()
			if !r.hedgeAt.IsZero() && !now.Before(r.hedgeAt) {
				r.hedgeAt = time.Time{}
				r.suspectSilent()
				r.sendDeferred(now)
			}
			if !now.Before(r.resendAt) {
				interval = min(2*interval, max(maxResendInterval, r.order.quorumRTT))
				r.resendAt = now.Add(interval)
				clear(r.failed)
				clear(r.configSent)
				r.send(r.followConfig(ctx, interval >= maxResendInterval), now)
				r.resend(now)
			}
			r.resetTimer(now)
		case <-ctx.Done():
			return r.contextError(ctx)
		}
	}
	return op.Result().Err
}

// scheduleHedge sets when those that are held back are asked, too, for a round that begins now.
func (r *coordinator) scheduleHedge(now time.Time) {
	r.hedgeAt = now.Add(max(r.rc.shared.hedgeDelay(r.rc.shared.cfg.Hedge), r.order.quorumRTT))
	r.resetTimer(now)
}

// resetTimer sets the timer to what is due next.
func (r *coordinator) resetTimer(now time.Time) {
	due := r.resendAt
	if !r.hedgeAt.IsZero() && r.hedgeAt.Before(due) {
		due = r.hedgeAt
	}
	r.timer.Reset(due.Sub(now))
}

// handleReply takes one answer and sends what follows from it.
func (r *coordinator) handleReply(got reply) {
	next, newRound := r.step(got)
	now := got.at
	if newRound || r.op.Done() {
		now = time.Now()
		r.rc.shared.observeRound(now.Sub(r.roundStart))
		r.roundStart = now
		if !r.op.Done() {
			r.scheduleHedge(now)
		}
	}
	r.send(next, now)
	if len(r.failed) > 0 {
		r.sendDeferred(now) // somebody else has to make the quorum
	}
}

// step gives an answer to the operation. anew says that a round has begun.
func (r *coordinator) step(got reply) (next []register.Request, newRound bool) {
	q := got.q
	node := q.To.Node
	if errors.Is(got.err, errRetry) {
		if refusals, ok := r.busy[q.To]; ok {
			r.busy[q.To] = -refusals
		}
		if id, _ := r.op.Phase(); q.ID == id {
			r.sendRequest(q, got.at)
		}
		return nil, false
	}
	if got.err != nil {
		r.fail(node, got.err)
		r.rc.shared.suspect(node)
		r.traceNote("node %s: %v", node, got.err)
		return nil, false
	}
	r.traceMessage(got.a)
	switch got.a.Status {
	case message.Done:
		delete(r.busy, q.To)
	case message.Stale:
		return r.handleStale(got)
	case message.Busy:
		r.backOff(q)
		return nil, false
	default:
		r.fail(node, got.a.Err())
		if got.a.Status != message.Unavailable {
			r.permanentErr = got.a.Err()
		}
		return nil, false
	}
	before, _ := r.op.Phase()
	next = r.op.Step(register.Reply{From: q.To, ID: q.ID, Epoch: q.Epoch, Register: r.id, Tag: got.a.Tag(), Size: got.a.Size,
		Value: got.a.Data, HasValue: q.Kind == register.Get && got.a.Size == uint64(len(got.a.Data))})
	after, _ := r.op.Phase()
	return next, before != after
}

func (r *coordinator) fail(node message.NodeID, err error) {
	if r.failed == nil {
		r.failed = map[message.NodeID]error{}
	}
	r.failed[node] = err
}

// handleStale goes on in the newer configuration of who refused, or tells it of ours.
func (r *coordinator) handleStale(got reply) (next []register.Request, newRound bool) {
	if len(got.a.Data) > 0 {
		var c message.Registers
		if err := json.Unmarshal(got.a.Data, &c); err != nil {
			r.fail(got.q.To.Node, err)
			return nil, false
		}
		Learn(r.rc, c)
		next = r.followConfig(context.Background(), false)
		if len(next) > 0 {
			clear(r.failed)
		}
		return next, len(next) > 0
	}
	if got.q.Epoch != r.op.Epoch() || r.configSent[got.q.To.Node] {
		r.fail(got.q.To.Node, got.a.Err())
		return nil, false
	}
	if r.configSent == nil {
		r.configSent = map[message.NodeID]bool{}
	}
	r.configSent[got.q.To.Node] = true
	m := message.New(message.REGCONF)
	r.rc.shared.mu.Lock()
	m.Data = message.JSON(r.rc.shared.config)
	r.rc.shared.mu.Unlock()
	a := r.allocRequest(got.q)
	a.sendsConfig = true
	r.transmit(a, m, time.Now())
	return nil, false
}

// followConfig goes on in a newer configuration, if there is one: the replicas that are waited for may have been
// removed, and those that answered are not asked again. It asks the directory once the wait is long.
func (r *coordinator) followConfig(ctx context.Context, refresh bool) []register.Request {
	if refresh {
		r.rc.backend.Refresh(ctx)
	}
	place := r.rc.placement()
	if place.Epoch <= r.op.Epoch() {
		return nil
	}
	r.place, r.deferred = place, nil
	r.rank(time.Now())
	return r.op.Restart(place.Epoch, r.groups())
}

// backOff repeats a request that was refused because a queue was full, after a pause that grows. Only one
// such pause runs for a replica: busy counts down below zero while none does.
func (r *coordinator) backOff(q register.Request) {
	refusals := r.busy[q.To]
	if refusals > 0 {
		return
	}
	refusals = 1 - refusals
	if r.busy == nil {
		r.busy = map[message.Member]int{}
	}
	r.busy[q.To] = refusals
	interval := busyBackoff << min(refusals, 7)
	a := r.allocRequest(q)
	a.backoff = time.AfterFunc(interval/2+rand.N(interval), func() { a.Done(0, nil, errRetry) })
}

// busyBackoff is half of the first pause after a refusal for want of room.
const busyBackoff = time.Millisecond

var errRetry = errors.New("ask again")

// send sends requests, but of a round that only asks, no more than quorums need.
func (r *coordinator) send(all []register.Request, now time.Time) {
	if len(all) == 0 {
		return
	}
	r.deferred = all[:0] // ask copies what it is given
	for _, q := range all {
		if q.Kind == register.Put || r.order.inFirstQuorum(q.To, r.writeAll) {
			r.sendRequest(q, now)
		} else {
			r.deferred = append(r.deferred, q)
		}
	}
}

// sendDeferred sends what was held back.
func (r *coordinator) sendDeferred(now time.Time) {
	deferred := r.deferred
	r.deferred = nil
	for _, q := range deferred {
		r.sendRequest(q, now)
	}
}

// resend repeats the round to those that are silent.
func (r *coordinator) resend(now time.Time) {
	r.deferred = nil
	for _, q := range r.op.Resend() {
		if r.busy[q.To] <= 0 { // or it is asked again anyway
			r.sendRequest(q, now)
		}
	}
}

// suspectSilent notes who was asked and has not answered in time.
func (r *coordinator) suspectSilent() {
	deferred := map[message.NodeID]bool{}
	for _, q := range r.deferred {
		deferred[q.To.Node] = true
	}
	for _, m := range r.op.Waiting() {
		if !deferred[m.Node] {
			r.rc.shared.suspect(m.Node)
			r.traceNote("node %s is slow: the others are asked too", m.Node)
		}
	}
}

// contextError says what is known at the end.
func (r *coordinator) contextError(ctx context.Context) error {
	known := "nothing was read"
	if _, kind := r.op.Phase(); r.op.Chosen() {
		known = "whether it was written cannot be known yet: it may still appear"
	} else if kind == register.GetTag {
		known = "nothing was written"
	}
	if errors.Is(ctx.Err(), context.Canceled) {
		return message.Errorf(message.Canceled, "canceled; %s", known)
	}
	if r.permanentErr != nil {
		return message.Errorf(message.CodeOf(r.permanentErr), "%s: %v; %s", registerName(r.id), r.permanentErr, known)
	}
	var silent, all []message.NodeID
	waiting := r.op.Waiting()
	for _, m := range waiting {
		if r.failed[m.Node] != nil || time.Since(r.roundStart) > r.rc.backend.NodeTimeout(m.Node) {
			silent = append(silent, m.Node)
		}
	}
	if len(silent) == 0 || len(waiting)-len(silent) >= r.op.Missing() { // the others could still have made a quorum
		return rpc.Expired(ctx, "waiting for the replicas of "+registerName(r.id), known)
	}
	for _, g := range r.groups() {
		for _, m := range g {
			if !slices.Contains(all, m.Node) {
				all = append(all, m.Node)
			}
		}
	}
	return message.Errorf(message.Unavailable, "%s has no quorum: of its replicas %s, %s do not answer; %s; %s",
		registerName(r.id), rpc.NodeList(all), rpc.NodeList(silent), known, r.rc.backend.Remedy(ctx, all, "revive a dead node or resume a frozen one"))
}

// registerName names a register in an error. The registers that store job modules mean nothing to users.
func registerName(id message.RegisterID) string {
	if id.Space == message.JobSpace {
		return "the storage of job modules"
	}
	return id.String()
}

func (r *coordinator) traceMessage(m *message.Message) {
	if r.trace != nil {
		c := *m
		r.trace(rpc.Event{After: time.Since(r.begin), Message: &c})
	}
}

func (r *coordinator) traceNote(format string, args ...any) {
	if r.trace != nil {
		r.trace(rpc.Event{After: time.Since(r.begin), Note: fmt.Sprintf(format, args...)})
	}
}
