package registers

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"dmalloc/internal/client/rpc"
	"dmalloc/internal/client/scope"
	"dmalloc/internal/core/backoff"
	"dmalloc/internal/core/cluster/ring"
	"dmalloc/internal/core/registers"
	"dmalloc/internal/sys/stall"
	"dmalloc/message"
)

// coordinator runs one operation on an unsigned register. The state machine op says which requests each round needs, and when a
// quorum has replied. The coordinator sends those requests, and deals with time and failures.
//
// Puts go to all replicas at once, because each should store the value. Queries at first go to only one quorum, healthy replicas
// first, and the others are deferred. Sending those too, because the first replicas are slow, is the hedge. The choice of
// replicas affects only latency, never what counts as a quorum. These events can follow:
//
//	a replica replies Done      op takes the reply, and may begin a new round (step)
//	a replica fails             the deferred queries are sent (handleReply)
//	a replica replies Busy      its request is repeated after a backoff (backOff)
//	a restore has paused writes the same, for the put of a write (step)
//	a replica replies Stale     the side with the older configuration gets the newer one (handleStale)
//	hedgeAt passes              the deferred queries are sent (run)
//	resendAt passes             the unanswered requests are repeated, unless a slow link still has them (run)
//
// The caller's goroutine owns the coordinator and is woken once per round: replies wait in the mailbox until there are enough to
// finish the round. When a single request is to be repeated, errRetry arrives through the mailbox in place of a reply.
type coordinator struct {
	rc       RegisterClient
	id       message.RegisterID
	number   uint64 // the operation's number: part of a write's tag, and the rotation of the replica order
	op       *registers.Operation
	place    *ring.Placement // the replicas of each shard, in the configuration that op uses
	writeAll bool            // a put needs all replicas, not a majority
	pause    uint64          // a read pauses writes on its replicas up to this directory epoch; 0 for none
	restores bool            // it is a write of a restore, which neither waits for a restore nor yields to one
	brief    bool            // a read ends with longValueError if a replica has a long value
	begin    time.Time       // when the operation began
	trace    func(rpc.Event) // nil unless the caller traces its requests

	mailbox                      // has the field wake, which signals that replies are waiting
	requests []*request          // all that this coordinator has allocated, for reuse
	m        message.Message     // reused for every request; the Transport does not retain it
	order    ranking             // the replicas in the order of asking, and the expected time of a round (quorumRTT)
	values   []message.Member    // the replicas that a read asks for a value of any size; the others omit a large one
	deferred []registers.Request // requests of the current round that wait for the hedge

	timer      *time.Timer // fires at hedgeAt or resendAt, whichever is first
	roundStart time.Time   // when the current round began
	hedgeAt    time.Time   // when the deferred requests are sent; zero once they have been
	resendAt   time.Time   // when unanswered requests are sent again

	// The remaining fields are rarely needed, and nil until they are.

	// busy holds two facts about each replica. The magnitude counts its consecutive Busy replies. The sign is positive while a
	// backoff timer runs for it, and negative once that has fired. So three refusals give 1, -1, 2, -2, 3. Done deletes the
	// entry.
	busy         map[message.Member]int
	configSent   map[message.NodeID]bool  // nodes that were sent this client's configuration since the last resend
	failed       map[message.NodeID]error // nodes that have failed since the last resend
	permanentErr error                    // a replica's refusal that retrying cannot fix; reported only if no quorum is reached
}

// newCoordinator returns a coordinator for one operation, from the pool if possible. The caller must call close.
func (rc RegisterClient) newCoordinator(id message.RegisterID) *coordinator {
	r, _ := rc.shared.coordinators.Get().(*coordinator)
	if r == nil {
		r = &coordinator{timer: time.NewTimer(time.Hour)} // any long time will do, because run resets the timer
		r.mailbox.wake = make(chan struct{}, 1)
	}

	r.rc = rc
	r.id = id
	r.number = rc.shared.opCounter.Add(1)
	r.place = rc.placement()
	r.pause = 0
	r.restores = false
	r.brief = false
	r.begin = time.Now()
	r.trace = rc.rpc.Tracer()
	r.writeAll = rc.rpc.Directory().Settings.Acks == "all"
	r.rank(r.begin) // fills in r.order
	return r
}

// call describes the operation in the newest configuration.
func (r *coordinator) call() registers.Call {
	return registers.Call{
		ID:       registers.OpID{Client: r.rc.shared.writer, Seq: r.number},
		Register: r.id,
		Epoch:    r.place.Epoch,
		Groups:   r.groups(),
		WriteAll: r.writeAll,
	}
}

// groups returns the replicas of the register: one group, or the old and the new one while the register moves to other nodes.
func (r *coordinator) groups() registers.Groups { return r.place.Groups(ring.Shard(r.id)) }

// run runs op until it is done or ctx ends.
func (r *coordinator) run(ctx context.Context, op *registers.Operation) error {
	r.op = op
	if err := scope.Refuse(ctx); err != nil {
		return err
	}

	// Send the first round. The loop below then handles replies, and two timeouts: the hedge, and the resend of unanswered
	// requests.
	interval := max(minResendInterval, r.order.quorumRTT)
	r.roundStart = r.begin
	r.resendAt = r.begin.Add(interval)
	r.scheduleHedge(r.begin)
	r.send(op.Start(), r.begin)

	for !op.Done() {
		if !stall.CallerWaiting(ctx) { // the caller has given up, so send nothing more
			return r.contextError(ctx)
		}
		if got, ok := r.nextReply(); ok {
			if got.err == nil {
				// Conflict means that a read-only client's write-back was refused. The function Read then starts a new
				// operation.
				final := got.a.Status == message.Forbidden || got.a.Status == message.Conflict
				if final {
					return got.a.Err() // resending cannot help
				}
				foundValue := got.a.Status == message.Done && got.q.Kind == registers.Get
				if r.brief && foundValue && got.a.Size > message.ShortData {
					return longValueError(got.a.Size)
				}
			}
			r.handleReply(got)
			continue
		}

		select {
		case <-r.wake:
		case <-r.timer.C:
			now := time.Now()
			hedgeDue := !r.hedgeAt.IsZero() && !now.Before(r.hedgeAt)
			if hedgeDue {
				r.hedgeAt = time.Time{}
				r.suspectSilent()
				r.sendDeferred(now)
			}
			if !now.Before(r.resendAt) {
				// Give failed nodes another chance, restart in a newer configuration if there is one, and repeat the open
				// requests.
				interval = min(2*interval, max(maxResendInterval, r.order.quorumRTT))
				r.resendAt = now.Add(interval)
				clear(r.failed)
				clear(r.configSent)
				longWait := interval >= maxResendInterval
				r.send(r.followConfig(ctx, longWait), now)
				r.resend(now)
			}
			r.resetTimer(now)
		case <-ctx.Done():
			return r.contextError(ctx)
		}
	}
	return op.Result().Err
}

// scheduleHedge sets the hedge time for a round that begins now.
func (r *coordinator) scheduleHedge(now time.Time) {
	delay := r.rc.shared.hedgeDelay(r.rc.shared.cfg.Hedge)
	r.hedgeAt = now.Add(max(delay, r.order.quorumRTT))
	r.resetTimer(now)
}

// resetTimer sets the timer to the hedge time or the resend time, whichever is first.
func (r *coordinator) resetTimer(now time.Time) {
	due := r.resendAt
	if !r.hedgeAt.IsZero() && r.hedgeAt.Before(due) {
		due = r.hedgeAt
	}
	r.timer.Reset(due.Sub(now))
}

// handleReply processes one reply and sends the requests that follow from it.
func (r *coordinator) handleReply(got reply) {
	next, newRound := r.step(got)
	now := got.at // when the reply arrived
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
		r.sendDeferred(now) // other replicas must complete the quorum
	}
}

// step passes a reply to the operation, unless it is a failure or a refusal, which step handles itself. next has the requests to
// send now, and newRound reports that a new round has begun.
func (r *coordinator) step(got reply) (next []registers.Request, newRound bool) {
	q := got.q
	node := q.To.Node
	if errors.Is(got.err, errRetry) { // not a reply: a backoff has ended, or the replica has received the configuration
		if refusals, ok := r.busy[q.To]; ok {
			r.busy[q.To] = -refusals // its backoff timer no longer runs
		}
		if round, _ := r.op.Phase(); q.ID == round { // a request's ID is that of its round, so this one is still current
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
		if q.Kind == registers.Put && got.a.RegisterPause() != 0 && r.op.Chosen() && !r.restores {
			r.permanentErr = errPaused
			r.backOff(q)
			return nil, false
		}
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

	var floor uint64
	if !r.restores {
		floor = got.a.RegisterFloor()
	}
	before, _ := r.op.Phase() // the ID of the current round
	next = r.op.Step(registers.Reply{
		From:     q.To,
		ID:       q.ID,
		Epoch:    q.Epoch,
		Register: r.id,
		Tag:      got.a.Tag(),
		Floor:    floor,
		Size:     got.a.Size,
		Value:    got.a.Data,
		HasValue: q.Kind == registers.Get && got.a.Size == uint64(len(got.a.Data)), // a reply omits a value that is too large
	})
	after, _ := r.op.Phase()
	return next, before != after
}

// fail records that a node cannot contribute to the quorum for now.
func (r *coordinator) fail(node message.NodeID, err error) {
	if r.failed == nil {
		r.failed = map[message.NodeID]error{}
	}
	r.failed[node] = err
}

// handleStale handles an epoch mismatch. It adopts the replica's configuration if that is newer, and otherwise sends the
// replica this client's.
func (r *coordinator) handleStale(got reply) (next []registers.Request, newRound bool) {
	if len(got.a.Data) > 0 { // the replica has sent its newer configuration
		var c message.Registers
		if err := json.Unmarshal(got.a.Data, &c); err != nil {
			r.fail(got.q.To.Node, err)
			return nil, false
		}
		r.rc.shared.learn(&c)
		const refresh = false // so the context is not used
		next = r.followConfig(context.Background(), refresh)
		if len(next) > 0 {
			clear(r.failed)
		}
		return next, len(next) > 0
	}

	// The replica is behind, or has another incarnation. Sending it the configuration is pointless if the request was from an
	// earlier epoch, or if that has just been tried.
	if got.q.Epoch != r.op.Epoch() || r.configSent[got.q.To.Node] {
		r.fail(got.q.To.Node, got.a.Err())
		return nil, false
	}

	// Send the configuration. When the replica has accepted it, nextReply reports errRetry, and step sends the request again.
	if r.configSent == nil {
		r.configSent = map[message.NodeID]bool{}
	}
	r.configSent[got.q.To.Node] = true
	m := message.New(message.REGCONF)
	r.rc.shared.mu.Lock()
	m.Data = message.JSON(r.rc.shared.config)
	r.rc.shared.mu.Unlock()
	req := r.allocRequest(got.q)
	req.sendsConfig = true
	r.transmit(req, m, time.Now())
	return nil, false
}

// followConfig restarts the operation if a newer configuration is known, and returns the requests of its new first round. Without
// the restart, the operation could wait forever: the silent replicas may have been removed, and those that answered are not asked
// again. If refresh is set, as it is after a long wait, followConfig first fetches the directory.
func (r *coordinator) followConfig(ctx context.Context, refresh bool) []registers.Request {
	if refresh {
		r.rc.rpc.Refresh(ctx)
	}
	place := r.rc.placement()
	if place.Epoch <= r.op.Epoch() {
		return nil
	}
	r.place = place
	r.deferred = nil
	r.rank(time.Now())
	return r.op.Restart(place.Epoch, r.groups())
}

// backOff schedules a retry of a request that was refused as Busy, with exponential backoff and jitter. Each replica has at
// most one such timer. The magnitude of its entry in r.busy counts its refusals, and the entry is positive while the timer runs.
func (r *coordinator) backOff(q registers.Request) {
	timerRuns := r.busy[q.To] > 0
	if timerRuns {
		return
	}
	refusals := -r.busy[q.To] + 1 // the entry is negative or 0 here

	if r.busy == nil {
		r.busy = map[message.Member]int{}
	}
	r.busy[q.To] = refusals
	interval := busyBackoff.Delay(refusals - 1) // the mean; the actual delay is between a half and one and a half times that
	req := r.allocRequest(q)
	// When the timer fires, it puts errRetry into the mailbox as if that were the reply to req.
	req.backoff = time.AfterFunc(interval/2+rand.N(interval), func() { req.Done(0, nil, errRetry) })
}

// busyBackoff is the mean delay after consecutive Busy replies from one replica.
var busyBackoff = backoff.Exponential{First: 2 * time.Millisecond, Max: 128 * time.Millisecond}

// errPaused explains a write whose time has run out after a restore has delayed it.
var errPaused = message.Errorf(message.Timeout, "a snapshot restore has paused writes")

// errRetry takes the place of a reply, and makes the coordinator send the request again.
var errRetry = errors.New("retry the request")

// send sends all puts, and as many queries as the quorums need. It defers the other queries.
func (r *coordinator) send(all []registers.Request, now time.Time) {
	if len(all) == 0 {
		return
	}
	r.deferred = all[:0] // reuses the array of all, which is safe because sendRequest copies q
	for _, q := range all {
		if q.Kind == registers.Put || r.order.inFirstQuorum(q.To, r.writeAll) {
			r.sendRequest(q, now)
		} else {
			r.deferred = append(r.deferred, q)
		}
	}
}

// sendDeferred sends the requests that were waiting for the hedge.
func (r *coordinator) sendDeferred(now time.Time) {
	deferred := r.deferred
	r.deferred = nil
	for _, q := range deferred {
		r.sendRequest(q, now)
	}
}

// resend repeats the round's requests to the replicas that have not answered.
func (r *coordinator) resend(now time.Time) {
	r.deferred = nil
	for _, q := range r.op.Resend() {
		backingOff := r.busy[q.To] > 0 // its timer resends it
		if !backingOff && !r.isQueued(q) {
			r.sendRequest(q, now)
		}
	}
}

// suspectSilent suspects the replicas that were asked and have not answered in time.
func (r *coordinator) suspectSilent() {
	deferred := map[message.NodeID]bool{}
	for _, q := range r.deferred {
		deferred[q.To.Node] = true
	}
	for _, m := range r.op.Waiting() {
		if !deferred[m.Node] {
			r.rc.shared.suspect(m.Node)
			r.traceNote("node %s is slow; sending the request to the other replicas too", m.Node)
		}
	}
}

// contextError returns the error of an operation whose context has ended: why it did not finish, and what is known of its
// outcome.
func (r *coordinator) contextError(ctx context.Context) error {
	outcome := "nothing was read"
	_, kind := r.op.Phase()
	if r.op.Chosen() { // a write has chosen its tag, and may have reached a replica
		outcome = "the outcome is unknown: the write may still take effect"
	} else if kind == registers.GetTag { // a write that is still in its first round
		outcome = "nothing was changed"
	}

	if errors.Is(ctx.Err(), context.Canceled) {
		return message.Errorf(message.Canceled, "canceled; %s", outcome)
	}
	if r.permanentErr != nil {
		return message.Errorf(message.CodeOf(r.permanentErr), "%s: %v; %s", registerName(r.id), r.permanentErr, outcome)
	}

	// Blame only the replicas that have failed or are overdue. op.Missing is the number of replies that the round still needs.
	var silent []message.NodeID
	waiting := r.op.Waiting()
	for _, m := range waiting {
		if r.failed[m.Node] != nil || time.Since(r.roundStart) > r.rc.rpc.NodeTimeout(m.Node) {
			silent = append(silent, m.Node)
		}
	}
	if len(silent) == 0 || len(waiting)-len(silent) >= r.op.Missing() { // the others could still have made a quorum
		return rpc.Expired(ctx, "waiting for the replicas of "+registerName(r.id), outcome)
	}

	var all []message.NodeID
	for _, g := range r.groups() {
		for _, m := range g {
			if !slices.Contains(all, m.Node) {
				all = append(all, m.Node)
			}
		}
	}
	advice := r.rc.rpc.Remedy(ctx, all, rpc.CheckNodes(silent))
	return message.Errorf(message.Unavailable, "%s has no quorum: its replicas are on nodes %s (unreachable: %s); %s; %s",
		registerName(r.id), rpc.NodeList(all), rpc.NodeList(silent), outcome, advice)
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
