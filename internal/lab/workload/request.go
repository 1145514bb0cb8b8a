package workload

import (
	"cmp"
	"context"
	crand "crypto/rand"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"dmalloc/client"
	"dmalloc/client/batches"
	"dmalloc/internal/lab/history"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

// This file sends requests. Each function calls the one below it:
//
//	perform        chooses a caller, or runs a script, whose steps enter at do
//	sendAndRepeat  may make the caller hasty, and after an answer starts repeatLater, which sends the request again
//	send           records the result in the history; judgeFailure decides whether an error is a finding
//	deliver        makes attempts until one is answered
//	attempt        sends the request once
//
// To test deduplication, deliver sometimes abandons the first attempt early, ignores its reply, or races it with an identical
// one, called a twin. The cluster must give all of them the outcome that it has stored for the idempotency key. A rollback or an
// announced loss may erase that outcome, and forgotten reports whether one has occurred since a given stamp.

// request is one call, in the forms that both kinds of clients need. It can be sent any number of times.
type request struct {
	name  string
	cells []*cell
	op    history.Op    // what it does to each cell; the result is filled in from the reply
	ttl   time.Duration // of what it writes; 0 if that does not expire

	viaGo   func(context.Context, *client.Heap) (reply, error)
	viaHTTP httpRequest
	// inSnapshot replaces viaGo for the plain read of a cell from a snapshot, which the context carries. It may be nil.
	inSnapshot func(context.Context, *client.Heap) (reply, error)

	// refusals are the errors that are answers. All others leave the outcome unknown, unless they deny any effect (claims.go).
	refusals map[message.Code]meaning

	shows  uint64 // if not 0, a success proves that its cell holds this value
	chosen bool   // the cluster chooses the value that it writes, and the reply has that value
	noCell bool   // it neither reads nor changes its cell, and is not recorded; it is sent once, and may fail
	noKey  bool   // it takes no idempotency key, so it is retried only if it is a read
	step   bool   // it is a step of a script, which needs its outcome; set by run.do
	exempt bool   // maxOpen does not apply, because it uses so many cells that one is always busy
	waits  bool   // it waits for a lock
	upload bool   // it stores chunks, and fails with Conflict if a restore or a recovery may have removed some

	key      string // its idempotency key over HTTP; "" for a new one
	lookedUp bool   // the directory remembers its idempotency key, so not even a rollback lets a repeat take effect

	slow bool // it often goes through the slow client, which abandons some changes halfway
	once bool // it takes no idempotency key, and is not retried even if it is a read

	// script runs instead of the request, and sends its steps with run.do. It may be nil.
	script func(*rand.Rand)
	// unrecorded marks a step that its script checks itself. It is in no history, and its cell only gives it a name in findings.
	// Its attempts stop when a rollback is announced, because its addresses may belong to someone else afterwards.
	unrecorded bool

	extraEffects int // how many more times it may take effect before it ends, because it is not atomic
}

// meaning is what a refusal says about the cells of a request.
type meaning int

const (
	noEffect meaning = iota + 1 // the request had no effect, and nothing more is known
	absent                      // the cell held 0
	present                     // the cell held the value in the reply
	mismatch                    // the cell did not hold op.Old
)

// reply is the answer to a request. It is the same through both kinds of clients.
type reply struct {
	code    message.Code
	values  [3]uint64 // by cell
	version uint64    // of a key
	text    string    // for scripts
	receipt string    // its ID, if the request asked for one
	torn    string    // what a read found, if no request can have written that
}

// acknowledged is the reply to a call whose result says nothing about its cell.
func acknowledged[T any](_ T, err error) (reply, error) { return reply{}, err }

func (q *request) changes() bool { return q.op.Do != history.Read && !q.noCell }

// abandonable reports whether a client may abandon q. It excludes requests whose unknown outcome would explain almost any
// history: those on very many cells, those that write a value that only the reply would reveal, and those on names.
func (q *request) abandonable() bool {
	return !q.exempt && !q.chosen && q.cells[0].kind != nameCell
}

// cancelable reports whether q is a change that a Go client may abandon.
func (q *request) cancelable() bool {
	return q.viaGo != nil && (q.changes() || q.noCell) && q.abandonable()
}

// needsOutcome reports whether a script ends if the request fails.
func (q *request) needsOutcome() bool { return q.step || q.unrecorded }

// retriedBy reports whether a caller can safely send the request again: either it has an idempotency key, or it is a plain
// read.
func (q *request) retriedBy(by caller) bool {
	plainRead := !q.changes() && !q.noCell && !q.once
	return by.key != "" || plainRead
}

// needsNoSpace reports whether q must succeed on a full heap, because it deletes something or replaces an existing key's number.
func (q *request) needsNoSpace() bool {
	h := q.viaHTTP // the HTTP form is the easiest to classify, whichever client sends the request
	deletes := strings.HasPrefix(h.route, "DELETE ") && h.then == nil
	overwrites := strings.HasPrefix(h.route, "PUT /v1/tables/") && h.header[0] == "If-Match" // the key must already exist
	return deletes || overwrites
}

// reserve adds n to the number of requests in progress on each of q's cells, which maxOpen limits. A request is reserved
// before perform sends it, and release ends the reservation. Set.mu is held.
func (q *request) reserve(n int) {
	for _, c := range q.cells {
		c.open += n
	}
}

// caller says how a request is sent.
type caller struct {
	heap *client.Heap // nil: over HTTP
	key  string       // the idempotency key, or ""
	// first is when the first attempt began. It is nil if the attempts do not tell the cluster their age, and points to the zero
	// time until the first attempt.
	first *time.Time
	bases bases // nil unless its calls over HTTP carry a basis, which requires first
	haste       // if hurried, the caller gives up its first attempt at the time limit (haste.go)
}

// attempt returns the age of the attempt that is about to begin. The first call records the start time.
func (c caller) attempt() (a client.Attempt) {
	if c.first == nil {
		return a
	}
	a.Timed = true
	if c.first.IsZero() {
		*c.first = time.Now()
	} else {
		a.Age = time.Since(*c.first) + 1 // only the first attempt has the age 0
	}
	return a
}

func (c caller) String() string {
	text := "Go"
	if c.heap == nil {
		text = "HTTP"
	}
	if c.key != "" {
		text += " with key " + c.key[:6]
	}
	if c.hurried() {
		text += fmt.Sprintf(", giving up after %v", c.limit.Round(time.Microsecond))
	}
	return text
}

// newCaller returns an HTTP client or a random Go client for a request. overHTTP is only a preference, because the request may
// lack one of its two forms.
func (r *run) newCaller(q *request, overHTTP bool, rng *rand.Rand) (by caller) {
	canUseHTTP := r.cfg.URLs != nil && q.viaHTTP.route != ""
	if q.viaGo != nil && (!overHTTP || !canUseHTTP) {
		by.heap = r.heaps[rng.IntN(len(r.heaps))]
	}
	if !r.takesKey(q) {
		return by
	}

	// The Go client deduplicates its own retries, so most programs use no key with it.
	needsKey := by.heap == nil || q.step
	if needsKey || rng.IntN(2) == 0 {
		by.key = crand.Text()
		// Half of the callers with a key also report the age of their attempts.
		if rng.IntN(2) == 0 {
			by.first = new(time.Time)
			if rng.IntN(4) > 0 {
				by.bases = bases{}
			}
		}
		if by.heap == nil && q.key != "" {
			by.key = q.key
			by.bases = nil // other callers use that key too, and would not send the same basis
		}
	}
	return by
}

// takesKey reports whether a request may have an idempotency key.
func (r *run) takesKey(q *request) bool {
	if q.noKey || q.once {
		return false
	}
	signedRegister := r.settings.Signed && q.cells[0].kind == registerCell
	return q.changes() && !signedRegister
}

// perform sends a reserved request through a random client, or runs its script.
func (r *run) perform(q *request, rng *rand.Rand) {
	defer r.release(q)
	if q.script != nil {
		began := r.begin()
		// Between begin and recorded, Settle keeps the part of the histories that this script may still overlap.
		defer r.recorded(began)
		q.script(rng)
		r.mu.Lock()
		defer r.mu.Unlock()
		r.tried[variant{name: q.name}] = true
		return
	}

	// Most requests use a random client. A quarter of those that write a value use the producer instead, whose caches may be stale.
	// Some other changes use the slow client, which pauses for up to longestPause at a message, and are canceled halfway.
	by := r.newCaller(q, rng.IntN(2) == 0, rng)
	if q.viaGo != nil && q.op.Arg != 0 && rng.IntN(4) == 0 {
		by = caller{heap: r.producer}
	} else if q.cancelable() && rng.IntN(10) == 0 {
		longest := longestPause / 4 << rng.IntN(5) // from a quarter of longestPause to four times that
		by = caller{heap: r.slow, haste: haste{limit: 1 + rand.N(longest), cancels: true}}
	}
	_, _ = r.sendAndRepeat(q, by, rng) // send has reported an unexplained error as a finding
}

// release ends the reservation of a request's cells.
func (r *run) release(q *request) {
	r.mu.Lock()
	defer r.mu.Unlock()
	q.reserve(-1)
}

// do sends a step of a script through a random client.
func (r *run) do(q *request, rng *rand.Rand) (reply, error) {
	step := *q // earlier repeats may be reading q
	step.step = true
	return r.sendAndRepeat(&step, r.newCaller(&step, rng.IntN(2) == 0, rng), rng)
}

// sendAndRepeat sends a request, and may repeat it later.
func (r *run) sendAndRepeat(q *request, by caller, rng *rand.Rand) (reply, error) {
	if q.slow && q.viaGo != nil && rng.IntN(2) == 0 {
		by = caller{heap: r.slow}
	}
	hasty := r.hurries.Load() > 0 || rng.IntN(3) == 0 // hurries is positive during HurryAll
	if hasty && !by.hurried() {
		by = r.hurry(q, by, rng)
	}

	began := r.clock.Stamp()
	a, err := r.send(q, by, rng)
	// A hasty caller was told that nothing was changed, but the script needs the step. So send it as a new request. If the claim
	// was false, the script sees its effect twice.
	if q.needsOutcome() && errors.As(err, new(givenUpError)) {
		by = by.anew()
		began = r.clock.Stamp()
		a, err = r.send(q, by, rng)
	}

	// Only a request with an idempotency key can be repeated. Its repeats are patient.
	if err == nil && by.key != "" {
		by.haste = haste{}
		r.Set.requests.Go(func() { r.repeatLater(q, by, began, a, r.newRNG()) })
	}
	return a, err
}

// repeatLater repeats an answered request a random number of times, after random delays.
func (r *run) repeatLater(q *request, by caller, began int64, first reply, rng *rand.Rand) {
	for r.loading.Err() == nil && rng.IntN(5) < 3 {
		longest := time.Second
		if rng.IntN(4) == 0 {
			longest = r.cfg.Later // Finish cuts it short, by ending the context r.delaying
		}
		// The delay is between 10 ms and longest, and its logarithm is uniform. factor is the delay in units of 10 ms.
		factor := math.Pow(longest.Seconds()*100, rng.Float64())
		wait.Sleep(r.delaying, time.Duration(factor*float64(10*time.Millisecond)))
		r.repeat(q, by, began, first, rng)
	}
}

// givenUpError is the error of a hasty caller that could have retried, but was told that nothing was changed.
type givenUpError struct{ error }

func (e givenUpError) Unwrap() error { return e.error }

// send makes attempts until the request is answered or cannot be retried, and records it.
func (r *run) send(q *request, by caller, rng *rand.Rand) (reply, error) {
	op := q.op
	op.Call = r.begin()
	op.Via = fmt.Sprintf("%s, %s", q.name, by)
	defer r.recorded(op.Call)
	earlier := r.newestOf(q.cells[0]) // the highest version seen so far, for checkVersion

	x := r.deliver(q, by, op.Call, rng)
	op.Return = r.clock.Stamp()

	switch {
	case x.err != nil:
		r.tally(q.name+": "+message.CodeOf(x.err).String(), 1)
	case x.reply.code != message.Done:
		r.tally(q.name+": "+x.reply.code.String(), 1)
	default:
		r.tally(q.name, 1)
	}
	if x.err == nil {
		r.count(q, by, x.reply, len(x.attempts))
		r.checkVersion(q, op, x.reply, earlier)
	} else {
		r.judgeFailure(q, by, op, x)
	}

	// A retry may be refused a lock while an earlier attempt is still in progress, and may yet win it. Raced makes record allow
	// for that.
	refusedLock := q.chosen && q.cells[0].kind == lockCell && x.reply.code == message.Taken
	op.Raced = refusedLock && len(x.attempts) > 1
	r.record(q, op, x)
	return x.reply, x.err
}

// delivery is the result of all attempts at a request.
type delivery struct {
	reply    reply
	err      error
	attempts attempts
	overdue  bool // the first attempt has used up its time
}

// deliver makes the attempts at a request that began at a stamp.
func (r *run) deliver(q *request, by caller, began int64, rng *rand.Rand) (x delivery) {
	ctx, cancel := r.lifetime(q)
	defer cancel()
	usual := max(r.cfg.Timeout, q.viaHTTP.timeout)
	timeout, ignore := r.planFirstAttempt(q, by, usual, rng)
	deadline := time.Now().Add(cmp.Or(by.limit, timeout)) // a hasty caller has its own limit

	twin := r.sendTwin(ctx, q, by, rng)
	x.reply, x.err = r.attempt(ctx, q, by, timeout, rng)
	x.attempts = attempts{x.err}
	x.overdue = !time.Now().Before(deadline)

	// A hasty caller that is told that nothing was changed does not retry, because a retry would hide a false claim.
	retries := q.retriedBy(by)
	wouldRetry := retries && transient(x.err)
	believesDenial := by.hurried() && q.changes() && DeniesEffect(x.err)
	if wouldRetry && believesDenial {
		x.err = givenUpError{x.err}
		return x
	}

	// Retry patiently, until there is an answer that is not to be ignored.
	by.haste = haste{}
	for retries && (ignore || transient(x.err)) && ctx.Err() == nil {
		if n := len(x.attempts); n > 1 { // the first retry follows at once, and later ones back off
			wait.Sleep(ctx, retryPause*time.Duration(min(n-1, 5)))
		}
		x.reply, x.err = r.attempt(ctx, q, by, max(timeout, usual), rng)
		x.attempts = append(x.attempts, x.err)
		ignore = false
	}

	// The twin must have got the same answer, unless a fault may have made the cluster forget the stored outcome.
	if twin != nil {
		other := <-twin
		x.attempts = slices.Insert(x.attempts, 0, other.err)
		bothAnswered := x.err == nil && other.err == nil
		if bothAnswered && other.reply != x.reply && !r.forgotten(q, began) {
			r.addFinding(history.Repeated, "%s of %s (%s) was sent twice at once, and returned both %+v and %+v",
				q.name, q.cells[0].name, by, x.reply, other.reply)
		}
	}
	return x
}

// planFirstAttempt chooses the timeout of the first attempt, and whether its reply is ignored.
func (r *run) planFirstAttempt(
	q *request,
	by caller,
	usual time.Duration,
	rng *rand.Rand,
) (timeout time.Duration, ignore bool) {
	mayRace := by.key != "" && !by.hurried() // with a key, the first attempt may safely overlap its retry
	switch {
	case by.heap == r.slow && q.changes() && !by.hurried() && rng.IntN(4) == 0: // abandon the change halfway
		return upTo(rng, 300*time.Millisecond), false
	case !q.retriedBy(by) && by.heap != nil, by.heap == r.slow: // the only attempt, or a slow one, gets plenty of time
		return r.cfg.Patience / 2, false
	case mayRace && rng.IntN(8) == 0: // the retry may overtake this attempt
		return upTo(rng, 2*time.Millisecond), false
	}
	return usual, mayRace && rng.IntN(8) == 0
}

// judgeFailure reports the error of a request as a finding, unless a fault or the caller's impatience explains it. The cases
// without a body are the errors that are accepted. The order matters, because the first case that applies decides. For example,
// OutOfMemory is accepted only after three cases have found no reason why the request had to succeed.
func (r *run) judgeFailure(q *request, by caller, op history.Op, x delivery) {
	err, code := x.err, message.CodeOf(x.err)
	what := fmt.Sprintf("%s of %s (%s)", q.name, q.cells[0].name, by)
	retries := q.retriedBy(by)

	switch {
	case q.unrecorded && r.rolledBack(op.Call) && code != message.Internal: // a rollback has ended its script
	case q.noCell && code != message.Internal: // it may fail
	case errors.As(err, new(givenUpError)): // its caller was impatient
	case transient(err): // deliver retries such an error until the end of the run, if the request may be retried
		if retries {
			previous := x.attempts[max(0, len(x.attempts)-2)]
			r.addFinding(history.Stuck, "%s was not answered although the faults are over: %v; before that: %v",
				what, err, previous)
		}
	case code == message.OutOfMemory && !r.mayBeFull(op.Call):
		r.addFinding(history.Defect, "%s was refused although the heap has free space: %v", what, err)
	case code == message.OutOfMemory && q.needsNoSpace() && !message.IsDiskFull(err):
		r.addFinding(history.Defect, "%s was refused although it needs no space: %v", what, err)
	case code == message.OutOfMemory && q.cells[0].kind == lockCell:
		r.addFinding(history.Defect, "%s was refused although locks have a reserve: %v", what, err)
	case hindered(code) && !retries && x.overdue: // it ran out of time while other transactions blocked it
	case code == message.OutOfMemory: // the heap may be full
	case code == message.TooOld && (r.forgotten(q, op.Call) || r.justRecovered(op)): // its stored outcome may be lost
	case code == message.TooOld && r.basisPredatesRollback(by): // only a first attempt can replace such a basis
	case r.evicted(err): // the cluster was configured to store very few outcomes
	case code == message.Conflict && q.upload && r.forgotten(q, op.Call):
		// A rollback may have removed the upload's chunks. See "Commands of many steps" in docs/design/snapshots.md.
	default:
		r.addFinding(history.Defect, "%s failed with %s after %.1f s, which no fault explains: %v",
			what, code, time.Duration(op.Return-op.Call).Seconds(), err)
	}
}

// hindered reports whether a request may fail with a code because other transactions were in its way until it gave up.
func hindered(code message.Code) bool { return code == message.Conflict || code == message.Aborted }

// lifetime returns the context of all attempts of a request. For an unrecorded step, it ends when a rollback is announced.
func (r *run) lifetime(q *request) (context.Context, context.CancelFunc) {
	if !q.unrecorded {
		return r.serving, func() {}
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	ctx, cancel := context.WithCancel(r.serving)
	stop := context.AfterFunc(r.era, cancel) // r.era ends at the next announcement of a rollback
	return ctx, func() {
		stop()
		cancel()
	}
}

// sendTwin sometimes begins an attempt that races with the first one, and otherwise returns nil. Only atomic requests promise equal
// answers to both.
func (r *run) sendTwin(ctx context.Context, q *request, by caller, rng *rand.Rand) <-chan delivery {
	mayRace := by.key != "" && by.first == nil && !by.hurried() // two goroutines must not share by.first
	if !mayRace || q.extraEffects > 0 || q.slow || rng.IntN(8) > 0 {
		return nil
	}
	result := make(chan delivery, 1)
	r.Set.requests.Go(func() {
		a, err := r.attempt(ctx, q, by, r.cfg.Timeout, r.newRNG())
		result <- delivery{reply: a, err: err}
	})
	return result
}

// attempt sends a request once. A refusal that is an answer is in the reply, and not an error.
func (r *run) attempt(
	ctx context.Context,
	q *request,
	by caller,
	timeout time.Duration,
	rng *rand.Rand,
) (a reply, err error) {
	began := time.Now()
	ctx, cancel := by.attemptContext(ctx, timeout)
	defer cancel()

	switch {
	case by.heap == nil:
		a, err = r.call(ctx, q.viaHTTP, by, rng)
	case by.key != "":
		h := by.heap.IdempotentAttempt(message.ClientID([]byte(by.key)), by.attempt())
		a, err = q.viaGo(ctx, h)
	default:
		a, err = q.viaGo(ctx, by.heap)
	}
	r.countGivenUp(ctx, q, by, err)

	// Translate the result. The error of a batch has a code for each element, so it is left as it is.
	gaveUp := by.hurried() && time.Since(began) >= by.limit
	_, batch := errors.AsType[*batches.Error](err)
	switch code := message.CodeOf(err); {
	case code == message.Internal && ctx.Err() != nil && errors.Is(err, ctx.Err()): // a bare context error has no code of its own
		return reply{}, message.Errorf(message.Timeout, "%v", err)
	case gaveUp && hindered(code) && !batch:
		// The caller gave up while other transactions were in its way. That is a timeout and not an answer, but the code still
		// claims that nothing was changed, so the new text keeps that claim.
		return reply{}, message.Errorf(message.Timeout, "%s, so nothing was changed: %v", code, err)
	case q.refusals[code] != 0 && !batch:
		return reply{code: code}, nil
	case err == nil && q.shows != 0:
		return valueReply(q.shows), nil
	}
	return a, err
}

// transient reports whether a retry may get an answer where an attempt got this error.
func transient(err error) bool {
	if batch, ok := errors.AsType[*batches.Error](err); ok {
		return slices.ContainsFunc(batch.Errors, transient)
	}
	switch code := message.CodeOf(err); code {
	case message.Timeout, message.Canceled, message.Leased:
		return true
	default: // any code that HTTP reports with the same status as Unavailable
		return code.HTTPStatus() == message.Unavailable.HTTPStatus()
	}
}

// evicted reports whether a retry was refused by a cluster that keeps so few outcomes that this load can evict one. RetryRecords
// limits the stored outcomes, and is 0 unless a test has lowered it.
func (s *Set) evicted(err error) bool {
	return s.settings.Thresholds.RetryRecords != 0 && message.CodeOf(err) == message.TooOld
}

// count notes an answered request.
func (r *run) count(q *request, by caller, a reply, attempts int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.tried[variant{q.name, by.heap == nil}] = true
	r.counts.Retries += attempts - 1
	if by.heap == nil {
		r.counts.HTTP++
	} else {
		r.counts.Go++
	}
	if q.changes() && a.code == message.Done {
		r.counts.Changes++
	}
}

// repeat sends an answered request again, and checks that the answer equals first (WORKLOAD2). began is the stamp at which the
// original request began. The repeat is not recorded, so any effect that it has violates WORKLOAD1.
func (r *run) repeat(q *request, by caller, began int64, first reply, rng *rand.Rand) {
	ctx, cancel := r.lifetime(q)
	defer cancel()

	// A repeat is safe only while the cluster still has the stored outcome, so skip it after a rollback or a loss. For a request
	// that the directory remembers, only those from now on count.
	since := began
	if q.lookedUp {
		since = r.clock.Stamp()
	}
	if r.forgotten(q, since) || r.Now()-time.Duration(began) > longestRepeat {
		return
	}

	if by.heap != nil { // the key must work through any Go client
		by.heap = r.heaps[rng.IntN(len(r.heaps))]
	}
	op := q.op
	op.Call = r.begin()
	op.Via = fmt.Sprintf("%s repeated, %s", q.name, by)
	defer r.recorded(op.Call)
	again, err := r.attempt(ctx, q, by, r.cfg.Timeout, rng)

	switch {
	case r.forgotten(q, since): // the outcome was lost meanwhile, so the repeat may have been executed as a new request
		r.record(q, op, delivery{err: message.Errorf(message.Retry, "the outcome is unknown")})
	case transient(err), r.evicted(err): // no answer
	case message.CodeOf(err) == message.TooOld && r.forgotten(q, began): // the outcome was lost earlier, and the refusal is correct
	case message.CodeOf(err) == message.TooOld && r.basisPredatesRollback(by): // any recovery ends a basis, not only that of its cell
	case err != nil || again != first:
		r.addFinding(history.Repeated, "%s of %s (%s) began at %.6f and returned %+v, but its repetition returned %+v, error %v",
			q.name, q.cells[0].name, by, time.Duration(began).Seconds(), first, again, err)
	default:
		r.mu.Lock()
		defer r.mu.Unlock()
		r.counts.Repeats++
	}
}
