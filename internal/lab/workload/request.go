package workload

import (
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

// request is one call, in the forms that both kinds of clients need. It can be sent any number of times.
type request struct {
	name  string
	cells []*cell
	op    history.Op    // what it does to each cell; the reply completes it
	ttl   time.Duration // of what it writes; 0 if that does not expire

	viaGo   func(context.Context, *client.Heap) (reply, error)
	viaHTTP httpRequest
	// inSnapshot replaces viaGo for the plain read of a cell from a snapshot, which the context carries. It may be nil.
	inSnapshot func(context.Context, *client.Heap) (reply, error)

	// refusals are the errors that are answers. All others leave the outcome unknown.
	refusals map[message.Code]meaning

	shows  uint64 // if not 0, the value that its success shows its cell to hold
	chosen bool   // the cluster chooses the value that it writes, and the reply has it
	noCell bool   // it neither reads nor changes its cell. It is sent once, and may fail
	noKey  bool   // it takes no idempotency key
	step   bool   // of a script, which needs its outcome
	exempt bool   // from maxOpen, because it uses too many cells to find room in all
	upload bool   // it stores chunks, and fails with Conflict if a restore or a recovery may have removed some

	key      string // its idempotency key over HTTP; "" for a new one
	lookedUp bool   // the directory remembers its key, so not even a rollback lets a repeat take effect

	slow bool // it often goes through the slow client, which abandons some changes halfway
	once bool // it has no key, and is not retried

	// script runs instead of the request, and sends its steps with run.do. It may be nil.
	script func(*rand.Rand)
	// unrecorded marks a step that its script checks; its cell only names it. It ends when a rollback is announced, because its
	// addresses may be someone else's afterwards.
	unrecorded bool

	extraEffects int // how many more times it may take effect before it ends, because it is not atomic
}

// meaning is what a refusal says about the cells of a request.
type meaning int

const (
	nothing   meaning = iota + 1 // but that the request had no effect
	absent                       // the cell held 0
	present                      // the cell held the value in the reply
	unswapped                    // the cell did not hold op.Old
)

// reply is an answer. Both kinds of clients give the same.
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

// cancelable omits requests whose unknown outcome would explain almost any history.
func (q *request) cancelable() bool {
	return q.viaGo != nil && (q.changes() || q.noCell) && !q.exempt && !q.chosen && q.cells[0].kind != nameCell
}

// needsNoSpace reports whether q must succeed on a full heap, because it deletes something or replaces an existing key's number.
func (q *request) needsNoSpace() bool {
	h := q.viaHTTP
	return strings.HasPrefix(h.route, "DELETE ") && h.then == nil || strings.HasPrefix(h.route, "PUT /v1/tables/") && h.header[0] == "If-Match"
}

func (q *request) reserve(n int) {
	for _, c := range q.cells {
		c.open += n
	}
}

// caller says how a request is sent.
type caller struct {
	heap *client.Heap // nil: over HTTP
	key  string       // the idempotency key, or ""
	// first is when the first attempt began, if the attempts say how old they are. It is zero during that attempt.
	first *time.Time
	limit time.Duration // if not 0, the client cancels the request after this time
}

// attempt describes the next attempt.
func (c caller) attempt() (a client.Attempt) {
	switch a.Timed = c.first != nil; {
	case !a.Timed:
	case c.first.IsZero():
		*c.first = time.Now()
	default:
		a.Age = time.Since(*c.first) + 1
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
	return text
}

// newCaller returns an HTTP client or a random Go client for a request.
func (r *run) newCaller(q *request, overHTTP bool, dice *rand.Rand) (by caller) {
	if q.viaGo != nil && (!overHTTP || r.cfg.URLs == nil || q.viaHTTP.route == "") {
		by.heap = r.heaps[dice.IntN(len(r.heaps))]
	}
	noKey := q.noKey || q.once || r.clusterFormat.Load() < message.DedupFormat || r.settings.Signed && q.cells[0].kind == registerCell
	// The Go client deduplicates its own retries, so most programs use no key with it.
	if q.changes() && !noKey && (by.heap == nil || q.step || dice.IntN(2) == 0) {
		if by.key = crand.Text(); dice.IntN(2) == 0 {
			by.first = new(time.Time)
		}
		if by.heap == nil && q.key != "" {
			by.key = q.key
		}
	}
	return by
}

// perform sends a reserved request through a random client, or runs its script.
func (r *run) perform(q *request, dice *rand.Rand) {
	defer r.release(q)
	if q.script != nil {
		defer r.recorded(r.begin())
		q.script(dice)
		r.mu.Lock()
		defer r.mu.Unlock()
		r.tried[variant{name: q.name}] = true
		return
	}
	by := r.newCaller(q, dice.IntN(2) == 0, dice)
	if q.viaGo != nil && q.op.Arg != 0 && dice.IntN(4) == 0 {
		by = caller{heap: r.producer}
	} else if q.cancelable() && dice.IntN(10) == 0 {
		by = caller{heap: r.slow, limit: 1 + rand.N(longestPause/4<<dice.IntN(5))}
	}
	_, _ = r.sendAndRepeat(q, by, dice) // it reports a failure
}

func (r *run) release(q *request) {
	r.mu.Lock()
	defer r.mu.Unlock()
	q.reserve(-1)
}

// do sends a step of a script through a random client.
func (r *run) do(q *request, dice *rand.Rand) (reply, error) {
	step := *q // earlier repeats may be reading q
	step.step = true
	return r.sendAndRepeat(&step, r.newCaller(&step, dice.IntN(2) == 0, dice), dice)
}

// sendAndRepeat sends a request, and may repeat it later.
func (r *run) sendAndRepeat(q *request, by caller, dice *rand.Rand) (reply, error) {
	if q.slow && q.viaGo != nil && dice.IntN(2) == 0 {
		by = caller{heap: r.slow}
	}
	began := r.clock.Stamp()
	a, err := r.send(q, by, dice)
	if err == nil && by.key != "" {
		r.Set.requests.Go(func() { r.repeatLater(q, by, began, a, r.newDice()) })
	}
	return a, err
}

func (r *run) repeatLater(q *request, by caller, began int64, first reply, dice *rand.Rand) {
	for r.loading.Err() == nil && dice.IntN(5) < 3 {
		longest := time.Second
		if dice.IntN(4) == 0 {
			longest = r.cfg.Later // Finish cuts it short
		}
		// The logarithm of the delay is uniform, from 10 ms on.
		wait.Sleep(r.delaying, time.Duration(math.Pow(longest.Seconds()*100, dice.Float64())*float64(10*time.Millisecond)))
		r.repeat(q, by, began, first, dice)
	}
}

// send makes attempts until the request is answered or cannot be retried, and records it.
func (r *run) send(q *request, by caller, dice *rand.Rand) (reply, error) {
	op := q.op
	op.Call, op.Via = r.begin(), fmt.Sprintf("%s, %s", q.name, by)
	defer r.recorded(op.Call)
	retry := by.key != "" || !q.changes() && !q.noCell && !q.once
	ctx, cancel := r.lifetime(q)
	defer cancel()
	earlier := r.newestOf(q.cells[0])
	usual := max(r.cfg.Timeout, q.viaHTTP.timeout)
	timeout, ignore := usual, false
	switch {
	case by.heap == r.slow && q.changes() && by.limit == 0 && dice.IntN(4) == 0:
		timeout = time.Duration(1 + dice.Int64N(int64(300*time.Millisecond)))
	case !retry && by.heap != nil, by.heap == r.slow:
		timeout = r.cfg.Patience / 2
	case by.key != "" && dice.IntN(8) == 0: // the retry may overtake this attempt
		timeout = time.Duration(1 + dice.Int64N(int64(2*time.Millisecond)))
	case by.key != "" && dice.IntN(8) == 0:
		ignore = true
	}
	deadline := time.Now().Add(timeout)
	twin := r.sendTwin(ctx, q, by, dice)
	a, err := r.attempt(ctx, q, by, timeout, dice)
	attempts, previous := 1, err
	for ; retry && (ignore || transient(err)) && ctx.Err() == nil; attempts++ {
		if attempts > 1 {
			wait.Sleep(ctx, retryPause*time.Duration(min(attempts-1, 5)))
		}
		previous = err
		a, err = r.attempt(ctx, q, by, max(timeout, usual), dice)
		ignore = false
	}
	if twin != nil {
		attempts++
		if other, ok := <-twin; ok && err == nil && other != a && !r.forgotten(q, op.Call) {
			r.find(history.Repeated, "%s of %s (%s) was sent twice at once, and returned both %+v and %+v", q.name, q.cells[0].name, by, a, other)
		}
	}
	op.Return = r.clock.Stamp()
	switch {
	case err != nil:
		r.tally(q.name+": "+message.CodeOf(err).String(), 1)
	case a.code != message.Done:
		r.tally(q.name+": "+a.code.String(), 1)
	default:
		r.tally(q.name, 1)
	}
	switch code := message.CodeOf(err); {
	case err == nil:
		r.count(q, by, a, attempts)
		r.checkVersion(q, op, a, earlier)
	case q.unrecorded && r.rolledBack(op.Call) && code != message.Internal:
	case q.noCell && code != message.Internal:
	case transient(err):
		if retry {
			r.find(history.Stuck, "%s of %s (%s) was not answered although the faults are over: %v; before that: %v", q.name, q.cells[0].name, by, err, previous)
		}
	case code == message.OutOfMemory && !r.mayBeFull(op.Call):
		r.find(history.Defect, "%s of %s (%s) was refused although the heap has free space: %v", q.name, q.cells[0].name, by, err)
	case code == message.OutOfMemory && q.needsNoSpace() && !message.IsDiskFull(err):
		r.find(history.Defect, "%s of %s (%s) was refused although it needs no space: %v", q.name, q.cells[0].name, by, err)
	case code == message.OutOfMemory && q.cells[0].kind == lockCell && !strings.Contains(err.Error(), "`upgrade`"):
		r.find(history.Defect, "%s of %s (%s) was refused although locks have a reserve: %v", q.name, q.cells[0].name, by, err)
	case code == message.OutOfMemory && len(q.cells) == 1 && attempts == 1 && q.extraEffects == 0,
		(code == message.Conflict || code == message.Aborted) && !retry && !time.Now().Before(deadline): // hindered until its deadline
		return a, err // it had no effect
	case code == message.OutOfMemory, code == message.TooOld && (r.forgotten(q, op.Call) || r.justRecovered(op)), r.evicted(err):
	case code == message.Conflict && q.upload && r.forgotten(q, op.Call): // see "Commands of many steps" in docs/design/snapshots.md
	default:
		r.find(history.Defect, "%s of %s (%s) failed with %s after %.1f s, which no fault explains: %v",
			q.name, q.cells[0].name, by, code, time.Duration(op.Return-op.Call).Seconds(), err)
	}
	op.Raced = attempts > 1 && q.chosen && q.cells[0].kind == lockCell && a.code == message.Taken
	r.record(q, op, a, err)
	return a, err
}

// lifetime returns the context of all attempts of a request.
func (r *run) lifetime(q *request) (context.Context, context.CancelFunc) {
	if !q.unrecorded {
		return r.serving, func() {}
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	ctx, cancel := context.WithCancel(r.serving)
	stop := context.AfterFunc(r.era, cancel)
	return ctx, func() { stop(); cancel() }
}

// sendTwin sometimes begins an attempt that races with the first one, and otherwise returns nil. The channel is closed after its
// answer, if it gets one. Only atomic requests promise equal answers to both.
func (r *run) sendTwin(ctx context.Context, q *request, by caller, dice *rand.Rand) <-chan reply {
	if by.key == "" || by.first != nil || q.extraEffects > 0 || q.slow || dice.IntN(8) > 0 {
		return nil
	}
	answer := make(chan reply, 1)
	r.Set.requests.Go(func() {
		defer close(answer)
		if a, err := r.attempt(ctx, q, by, r.cfg.Timeout, r.newDice()); err == nil {
			answer <- a
		}
	})
	return answer
}

// attempt sends a request once. A refusal that is an answer is in the reply, and not an error.
func (r *run) attempt(ctx context.Context, q *request, by caller, timeout time.Duration, dice *rand.Rand) (a reply, err error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	if by.limit != 0 {
		defer time.AfterFunc(by.limit, cancel).Stop()
	}
	switch {
	case by.heap == nil:
		a, err = r.call(ctx, q.viaHTTP, by, dice)
	case by.key != "":
		a, err = q.viaGo(ctx, by.heap.IdempotentAttempt(message.ClientID([]byte(by.key)), by.attempt()))
	default:
		a, err = q.viaGo(ctx, by.heap)
	}
	_, batch := errors.AsType[*batches.Error](err)
	switch code := message.CodeOf(err); {
	case code == message.Internal && ctx.Err() != nil && errors.Is(err, ctx.Err()),
		by.limit != 0 && ctx.Err() != nil && (code == message.Conflict || code == message.Aborted): // hindered until then
		return reply{}, message.Errorf(message.Timeout, "%v", err)
	case q.refusals[code] != 0 && !batch:
		return reply{code: code}, nil
	case err == nil && q.shows != 0:
		return one(q.shows), nil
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
	default:
		return code.HTTPStatus() == message.Unavailable.HTTPStatus()
	}
}

// evicted reports whether a retry was refused by a cluster that keeps so few outcomes that this load can evict one.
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

// repeat sends an answered request again (WORKLOAD2). It is not recorded, so any effect that it has breaks WORKLOAD1.
func (r *run) repeat(q *request, by caller, began int64, first reply, dice *rand.Rand) {
	ctx, cancel := r.lifetime(q)
	defer cancel()
	since := began
	if q.lookedUp {
		since = r.clock.Stamp()
	}
	if r.forgotten(q, since) || r.Now()-time.Duration(began) > longestRepeat {
		return
	}
	if by.heap != nil {
		by.heap = r.heaps[dice.IntN(len(r.heaps))]
	}
	op := q.op
	op.Call, op.Via = r.begin(), fmt.Sprintf("%s repeated, %s", q.name, by)
	defer r.recorded(op.Call)
	again, err := r.attempt(ctx, q, by, r.cfg.Timeout, dice)
	switch {
	case r.forgotten(q, since): // meanwhile, so it may have been taken for a new request
		r.record(q, op, reply{}, message.Errorf(message.Retry, "the outcome is unknown"))
	case transient(err), r.evicted(err), message.CodeOf(err) == message.TooOld && r.forgotten(q, began):
	case err != nil || again != first:
		r.find(history.Repeated, "%s of %s (%s) began at %.6f and returned %+v, but its repetition returned %+v, error %v",
			q.name, q.cells[0].name, by, time.Duration(began).Seconds(), first, again, err)
	default:
		r.mu.Lock()
		defer r.mu.Unlock()
		r.counts.Repeats++
	}
}
