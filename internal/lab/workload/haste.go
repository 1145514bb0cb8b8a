package workload

import (
	"context"
	crand "crypto/rand"
	"errors"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"time"

	"dmalloc/client"
	"dmalloc/message"
)

// The time limits of hasty clients range from the latency of one message to the duration of an election.
const (
	shortestLimit = 200 * time.Microsecond
	longestLimit  = 400 * time.Millisecond
)

// haste makes a client give up its first attempt early. The zero value is a patient client.
//
// If the error says that nothing was changed, a hasty client believes it, and does not retry with the same idempotency key. A
// retry would hide a false claim, because it would return the stored outcome of the first attempt.
type haste struct {
	limit time.Duration
	// cancels makes a Go client cancel its context, and an HTTP client close its connection. Otherwise the limit is the deadline of
	// the context, or the parameter `timeout`.
	cancels bool
}

func (h haste) hurried() bool { return h.limit != 0 }

// drawHaste chooses a limit whose logarithm is uniform.
func drawHaste(rng *rand.Rand) haste {
	factor := math.Pow(float64(longestLimit/shortestLimit), rng.Float64())
	return haste{limit: time.Duration(factor * float64(shortestLimit)), cancels: rng.IntN(2) == 0}
}

// HurryAll makes all callers hasty, where their requests allow it, until end is called.
func (s *Set) HurryAll() (end func()) {
	s.hurries.Add(1)
	return sync.OnceFunc(func() { s.hurries.Add(-1) })
}

// hurry returns a hasty caller in place of by, unless the request needs an outcome and cannot be retried.
func (r *run) hurry(q *request, by caller, rng *rand.Rand) caller {
	// A hasty caller may never learn the outcome. That is acceptable if the history tolerates it and no script waits for it.
	mayStayUnknown := q.abandonable() && !q.needsOutcome()
	if !mayStayUnknown && !q.retriedBy(by) {
		return by
	}
	by.haste = drawHaste(rng)

	overHTTP := by.heap == nil
	if overHTTP && !by.cancels { // the node gets whole milliseconds, and its reply is judged by the same limit
		by.limit = max(by.limit, time.Millisecond).Round(time.Millisecond)
	}
	if overHTTP && mayStayUnknown && rng.IntN(2) == 0 { // also cover HTTP requests without an idempotency key
		by.key = ""
		by.first = nil // nor do its attempts report their age
	}
	if slices.Contains(r.heaps[:], by.heap) { // replace only an ordinary client; a special one was chosen on purpose
		by.heap = oneOf(rng, by.heap, r.slow, r.relayed, r.relayed)
	}
	return by
}

// anew returns a patient caller whose request is not a retry of c's. It has the same client, but a new idempotency key, and the
// age of its attempts (first) starts again.
func (c caller) anew() caller {
	fresh := caller{heap: c.heap}
	if c.key != "" {
		fresh.key = crand.Text()
	}
	if c.first != nil {
		fresh.first = new(time.Time)
	}
	if c.bases != nil {
		fresh.bases = bases{}
	}
	return fresh
}

// attemptContext returns the context of one attempt, which ends after the timeout or at the limit of a hasty caller.
func (c caller) attemptContext(ctx context.Context, timeout time.Duration) (context.Context, context.CancelFunc) {
	if c.hurried() && !c.cancels && c.heap != nil { // an HTTP caller sends its limit to the node instead; see withTimeout
		timeout = c.limit
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	if !c.cancels {
		return ctx, cancel
	}
	timer := time.AfterFunc(c.limit, cancel)
	return ctx, func() {
		timer.Stop()
		cancel()
	}
}

// withTimeout adds the limit of a hasty caller to the path of an HTTP request.
func (c caller) withTimeout(path string) string {
	if !c.hurried() || c.cancels {
		return path
	}
	separator := "?"
	if strings.Contains(path, "?") {
		separator = "&"
	}
	return path + separator + "timeout=" + c.limit.String()
}

// countGivenUp counts an attempt that has failed because its client gave up.
func (r *run) countGivenUp(ctx context.Context, q *request, by caller, err error) {
	canceled := by.cancels && errors.Is(ctx.Err(), context.Canceled)
	timedOut := errors.Is(ctx.Err(), context.DeadlineExceeded) || message.CodeOf(err) == message.Timeout
	if err == nil || !q.changes() || (!canceled && !timedOut) {
		return
	}

	r.mu.Lock()
	defer r.mu.Unlock()
	if canceled {
		r.counts.Canceled++
	} else {
		r.counts.TimedOut++
	}
	if q.waits {
		r.counts.Waiters++
	}
}

// dialRelayed connects the client whose requests the nodes relay. If the Config has none, it returns an ordinary client.
func (s *Set) dialRelayed() *client.Heap {
	if s.cfg.DialRelayed == nil {
		return s.heaps[1]
	}
	return s.cfg.DialRelayed()
}
