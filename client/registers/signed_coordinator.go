package registers

import (
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"dmalloc/internal/client/rpc"
	"dmalloc/internal/client/scope"
	"dmalloc/internal/core/backoff"
	"dmalloc/internal/core/registers/signed"
	"dmalloc/internal/sys/stall"
	"dmalloc/message"
)

// refusalBackoff is the wait before a round is resent after a refusal.
var refusalBackoff = backoff.Exponential{First: 5 * time.Millisecond, Max: maxResendInterval}

// signedCoordinator runs one operation on a signed register. Each round goes to all replicas, because any of them may lie. One
// timer repeats the round for the replicas that have not given a valid reply:
//
//   - If they are merely silent, it fires after the delay in the field backoff, but no sooner than minResendInterval.
//   - If one has refused, it fires after that delay alone, which starts at a few milliseconds. This is an early retry.
//
// A refusal is not signed, so it proves nothing and never ends the operation. It may mean that the client's directory is out of
// date, so resend looks for a newer one.
type signedCoordinator struct {
	rc         RegisterClient
	op         *signed.Operation
	writes     bool // op needs this client's key to be listed in the directory
	begin      time.Time
	roundStart time.Time // when the current round began
	trace      func(rpc.Event)

	replies    chan signedReply                    // a reply that does not fit is dropped, and its request resent
	cancels    []func()                            // of the requests that have been sent, oldest first
	timer      *time.Timer                         // fires when the round is to be resent
	backoff    time.Duration                       // see above; newRound resets it, and each resend increases it
	earlyRetry bool                                // a refusal has shortened the timer to backoff; handleReply sets it, and send clears it
	refused    map[message.NodeID]message.Code     // refusals since the round was last sent, which resend counts
	refusals   map[message.NodeID]*message.Message // each node's last refusal in the whole round, for the error text
}

// signedReply is a replica's reply a. round is the value of op.Rounds when its request was sent.
type signedReply struct {
	from  message.NodeID
	round int
	a     *message.Message
}

// runAndAccuse runs op until it is done or ctx ends, and reports the liars that it finds in the background.
func (rc RegisterClient) runAndAccuse(ctx context.Context, op *signed.Operation, writes bool) (signed.Record, error) {
	err := rc.runSigned(ctx, op, writes)
	if due := rc.shared.signer.throttleAccusations(op.Evidence()); len(due) > 0 {
		rc.rpc.Background(func(ctx context.Context) { rc.accuse(ctx, due) })
	}
	if err != nil {
		return signed.Record{}, err
	}
	return op.Result()
}

// runSigned runs op until it is done or ctx ends. writes says whether op needs this client's key to be listed in the directory.
func (rc RegisterClient) runSigned(ctx context.Context, op *signed.Operation, writes bool) error {
	if err := scope.Refuse(ctx); err != nil {
		return err
	}

	r := &signedCoordinator{
		rc:       rc,
		op:       op,
		writes:   writes,
		begin:    time.Now(),
		trace:    rc.rpc.Tracer(),
		replies:  make(chan signedReply, 4*signed.MaxReplicas),
		timer:    time.NewTimer(minResendInterval),
		refused:  map[message.NodeID]message.Code{},
		refusals: map[message.NodeID]*message.Message{},
	}
	defer r.cancelOldest(0) // cancels all requests
	defer r.timer.Stop()

	// Replies can be verified only with the keys of their replicas. If one of those is unknown, look for a newer directory.
	t := rc.trust()
	if slices.ContainsFunc(op.Waiting(), func(m message.Member) bool { return !t.Knows(m) }) {
		rc.rpc.Refresh(ctx)
	}
	op.Follow(rc.trust()) // adopts a newer configuration, if there is one

	r.newRound()
	for !op.Done() && stall.CallerWaiting(ctx) { // stop sending once the caller has given up
		select {
		case got := <-r.replies:
			r.handleReply(got)
		case <-r.timer.C:
			if err := r.resend(ctx); err != nil {
				return err
			}
		case <-ctx.Done():
			return r.contextError(ctx)
		}
	}
	if !op.Done() {
		return r.contextError(ctx)
	}
	return nil
}

// cancelOldest cancels all requests except for the newest keep.
func (r *signedCoordinator) cancelOldest(keep int) {
	for len(r.cancels) > keep {
		r.cancels[0]()
		r.cancels = r.cancels[1:]
	}
}

// newRound resets the backoff, and sends the request of the operation's current round.
func (r *signedCoordinator) newRound() {
	r.backoff = refusalBackoff.First
	r.roundStart = time.Now()
	clear(r.refusals)
	r.send()
}

// send sends the round's request to the replicas that have not given a valid reply.
func (r *signedCoordinator) send() {
	waiting := r.op.Waiting()
	if len(waiting) == 0 {
		return
	}

	clear(r.refused)
	r.earlyRetry = false
	r.timer.Reset(max(r.backoff, minResendInterval))
	r.cancelOldest(maxInFlight * signed.MaxReplicas) // silent replicas leave requests open; keep about maxInFlight for each

	template := r.op.Request().Message()
	round := r.op.Rounds()                  // the number of rounds so far identifies the current one
	template.Epoch = r.rc.trust().Directory // the epoch of the client's directory
	for _, to := range waiting {
		m := *template
		m.Target = to.Node
		m.Final = to.Node
		if m.Op == message.REGSHOW { // the query of a signed register
			oneRound, twoRounds := TakeReadCounts(r.rc) // for the node's statistics
			m.SetReadCounts(oneRound, twoRounds)
		}
		if r.trace != nil {
			m.Flags |= message.Traced
			r.traceMessage(&m)
		}

		cancel := r.rc.rpc.Start(to.Node, &m, func(a *message.Message, err error) {
			if err != nil {
				return // the request is resent
			}
			select {
			case r.replies <- signedReply{from: to.Node, round: round, a: a}:
			default:
			}
		})
		r.cancels = append(r.cancels, cancel)
	}
}

// handleReply passes a reply of the current round to the operation. A refusal only shortens the wait before the next resend.
func (r *signedCoordinator) handleReply(got signedReply) {
	r.traceMessage(got.a)
	if got.round != r.op.Rounds() {
		return // a late reply
	}

	if got.a.Status != message.Done {
		r.refused[got.from] = got.a.Status
		r.refusals[got.from] = got.a
		if !r.earlyRetry {
			r.earlyRetry = true
			r.timer.Reset(r.backoff)
		}
		return
	}

	a, err := signed.ParseReply(got.a.Data)
	if err != nil {
		return // a malformed reply counts as none
	}
	if roundEnded := r.op.Step(a); roundEnded {
		r.newRound()
	}
}

// resend repeats the round. It first refreshes the directory if more replicas have refused than can be liars, or after a
// long wait.
func (r *signedCoordinator) resend(ctx context.Context) error {
	rc := r.rc
	rejections := 0 // the refusals other than Busy, which is the node's own delay and no sign of an outdated directory here
	for _, code := range r.refused {
		if code != message.Busy {
			rejections++
		}
	}

	// The longer the round has taken, the harder the client looks for a newer configuration: Refresh asks one node, and
	// LearnNewestDirectory asks all. r.backoff serves as the measure, so first set it to the wait that has just ended.
	if !r.earlyRetry { // send has set the timer to at least minResendInterval
		r.backoff = max(r.backoff, minResendInterval)
	}
	if r.backoff >= maxResendInterval {
		rc.rpc.LearnNewestDirectory(ctx)
	} else if r.backoff >= minResendInterval || rejections > signed.MaxFaulty(rc.trust().Registers.Replicas) {
		rc.rpc.Refresh(ctx)
	}
	r.backoff = refusalBackoff.Next(r.backoff)

	// The replicas permit a write only if the directory lists the writer's key, and the key may have been removed meanwhile.
	if r.writes && r.op.Request().Op == message.REGPERMIT {
		if err := ListKey(ctx, rc); err != nil {
			return err
		}
	}

	if r.op.Follow(rc.trust()) { // the operation has restarted in a newer configuration
		r.newRound()
	} else if len(r.replies) == 0 {
		r.send()
	} else {
		r.timer.Reset(refusalBackoff.First) // the queued replies may be enough
	}
	return nil
}

// contextError returns the error of an operation whose context has ended, and names the replicas that it lacks.
func (r *signedCoordinator) contextError(ctx context.Context) error {
	q := r.op.Request()
	var all, silent []message.NodeID
	for _, m := range r.rc.trust().Groups(q.Register).Members() {
		all = append(all, m.Node)
	}

	why := "" // the first refusal of a replica that is lacking
	overdue := false
	for _, m := range r.op.Waiting() {
		overdue = overdue || time.Since(r.roundStart) > r.rc.rpc.NodeTimeout(m.Node)
		silent = append(silent, m.Node)
		if a := r.refusals[m.Node]; a != nil && why == "" {
			cause, _, _ := strings.Cut(a.Text, ";") // the rest, such as "nothing was changed", is true only of that node
			why = " (node " + m.Node.String() + " reports " + message.Quote(cause) + ")"
		}
	}
	onlySlow := why == "" && !overdue
	if onlySlow && !errors.Is(ctx.Err(), context.Canceled) { // the caller adds what is known of the outcome
		return message.Errorf(message.Timeout, "timed out while waiting for the replicas of %s; %s", registerName(q.Register), rpc.AllowMoreTime)
	}

	all = slices.Compact(slices.Sorted(slices.Values(all)))
	slices.Sort(silent)
	silent = slices.Compact(silent)
	quorum := signed.Quorum(r.rc.trust().Registers.Replicas)
	advice := r.rc.rpc.Remedy(ctx, all, "run `status` to check those nodes")
	return canceledOrUnavailable(ctx, "%s has no quorum: it needs %d of its replicas on nodes %s (unreachable or lying: %s)%s; %s",
		registerName(q.Register), quorum, rpc.NodeList(all), rpc.NodeList(silent), why, advice)
}

func (r *signedCoordinator) traceMessage(m *message.Message) {
	if r.trace != nil {
		c := *m
		r.trace(rpc.Event{After: time.Since(r.begin), Message: &c})
	}
}
