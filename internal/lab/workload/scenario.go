package workload

import (
	"context"
	crand "crypto/rand"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"dmalloc/client"
	"dmalloc/internal/lab/history"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

// scenario is a sequence of HTTP requests on objects that nobody else uses, so each has only one correct answer. It checks what
// does not fit into a cell. It ends early if an outcome is unknown, the heap is full, or the cluster is rolled back.
type scenario struct {
	*run
	id         string // names its objects
	rng        *rand.Rand
	since      int64         // the stamp at which it began
	generation string        // the heap generation that its requests require; after a restore, its addresses may be someone else's
	check      string        // the kind of its findings
	timeout    time.Duration // of one attempt, if its requests need more than Config.Timeout
	over       bool          // it has ended, so further steps do nothing
	unsure     bool          // one of its HTTP requests may still take effect, so no later scenario may reuse its id
	key        string        // the idempotency key that its distinct requests share; see keyFor
	sent       sync.Map      // the requests that have had that key
}

// play returns a builder whose request runs steps as a new scenario.
func play(name string, steps func(*scenario)) builder {
	return onlyIf(hasHTTP, func(r *run, c *cell, _ *rand.Rand) *request {
		return &request{
			name:  name,
			cells: []*cell{c},
			script: func(rng *rand.Rand) {
				s := &scenario{
					run:   r,
					id:    fmt.Sprint(r.object, "-", r.value()),
					rng:   rng,
					since: r.clock.Stamp(),
					check: history.Unexpected,
					key:   crand.Text(),
				}

				// Read the heap's generation from the directory. If a fault prevents that, skip the scenario; another will follow.
				ctx, cancel := context.WithTimeout(r.serving, r.cfg.Timeout)
				defer cancel()
				if d, err := r.heaps[0].Decided(ctx); err == nil {
					s.generation = fmt.Sprint(d.Generations())
					steps(s)
				}
			},
		}
	})
}

// alone starts an expensive scenario only while its workload has no other in progress.
func alone(b builder) builder {
	allUnused := func(r *run, _ *cell) bool {
		return !slices.ContainsFunc(r.cells, func(c *cell) bool { return c.open > 0 })
	}
	return onlyIf(allUnused, b)
}

// build makes a request with the builder b, and sends it as a step. It and newRequest serve all scripts, not only scenarios.
func (r *run) build(b builder, c *cell, rng *rand.Rand) (reply, error) {
	return r.do(r.newRequest(b, c, rng), rng)
}

// newRequest calls a builder with Set.mu held, as all builders expect.
func (r *run) newRequest(b builder, c *cell, rng *rand.Rand) *request {
	r.mu.Lock()
	defer r.mu.Unlock()
	return b(r, c, rng)
}

// running reports whether the scenario can still predict its answers.
func (s *scenario) running() bool { return !s.over && !s.rolledBack(s.since) }

// expect ends the scenario with a finding unless ok is true. It reports nothing once the scenario has ended, or if registers may
// have been lost, because they store the modules of jobs.
func (s *scenario) expect(ok bool, format string, args ...any) {
	if !ok && s.running() && !s.announced(registerLoss, s.since) {
		s.over = true
		s.addFinding(s.check, "%s: %s", s.id, fmt.Sprintf(format, args...))
	}
}

// step sends a request, and checks that its code is one of outcomes, or Done if none are given. If the scenario has ended, step
// sends nothing and returns an empty response.
func (s *scenario) step(q httpRequest, outcomes ...message.Code) *response {
	if !s.running() {
		return new(response)
	}
	q.generation = s.generation
	x, code := s.exchange(q)
	expected := slices.Contains(outcomes, code) || (outcomes == nil && code == message.Done)
	s.expect(expected, "%s %.100q returned %s, expected %v: %.300s", q.route, q.body, code, outcomes, x.body)
	return x
}

// discard deletes the object at the formatted path if it exists, even if the scenario has ended.
func (s *scenario) discard(format string, args ...any) {
	s.exchange(newHTTP("DELETE "+format, args...))
}

// keyFor returns the idempotency key for a request. All distinct requests of a scenario get the same key, to check that the
// cluster does not mistake one for a retry of another. The result "" makes the sender choose a new key. That is necessary for a
// request that the scenario has sent before, which would count as a retry.
func (s *scenario) keyFor(q httpRequest) string {
	_, sentBefore := s.sent.LoadOrStore(fmt.Sprint(q.route, q.header, q.body), true)
	if sentBefore {
		return ""
	}
	return s.key
}

// exchange sends a request until it is answered, and returns the response and its code. If that fails, the scenario ends.
func (s *scenario) exchange(via httpRequest) (*response, message.Code) {
	// s.do returns only a reply, which is a summary of the response. So capture the whole response through the callback answered.
	// last is atomic, because later repeats of the request call the callback too. x.outcome is the part of the response on which
	// those repeats must agree.
	var last atomic.Pointer[response]
	last.Store(new(response))
	via.answered = last.Store
	via.timeout = s.timeout
	via.parse = func(x *response) reply { return reply{text: x.outcome()} }

	// The request is unrecorded, that is, in no history. It still needs a cell, whose name appears in findings, and an op, which
	// tells the sender whether it is a change and so needs an idempotency key. The refusals are answers for the caller to judge.
	q := &request{
		name:       "step",
		cells:      []*cell{{kind: keyCell, name: via.route}},
		op:         history.Op{Do: history.Write},
		unrecorded: true,
		viaHTTP:    via,
		key:        s.keyFor(via),
		refusals: map[message.Code]meaning{
			message.Missing:         noEffect,
			message.Conflict:        noEffect,
			message.Taken:           noEffect,
			message.Fenced:          noEffect,
			message.NotAllocated:    noEffect,
			message.AlreadyFree:     noEffect,
			message.InvalidArgument: noEffect,
			message.Lost:            noEffect,
			message.NoSuchJob:       noEffect,
		},
	}
	if strings.HasPrefix(via.route, "GET") || via.route == "POST /v1/jobs" { // the jobs here only read
		q.op.Do = history.Read
		// With once, the request is not retried. Every retry of the download of a large snapshot might time out again.
		q.once = strings.HasSuffix(via.route, "/file")
	}

	a, err := s.do(q, s.rng)
	if err != nil {
		s.over = true
		heapFull := message.CodeOf(err) == message.OutOfMemory && !message.IsDiskFull(err)
		if !heapFull { // only a full heap is known to have refused the request
			s.unsure = true
		}
		// A removal needs no space, but a full disk can still refuse it. After any failure of one, its object may remain. The flag
		// Set.lostStep then disables the final checks for leftover objects and leaked blocks.
		if q.needsNoSpace() {
			s.lostStep.Store(true)
		}
	}
	return last.Load(), a.code
}

// throughGo sends the step f through a Go client, and reports whether the scenario continues. An error ends the scenario. The step
// has no idempotency key (noKey), so it is never repeated later, and f may safely write to the caller's variables.
func (s *scenario) throughGo(do history.Action, name string, f func(context.Context, *client.Heap) error) bool {
	if s.running() {
		q := &request{
			name:       name,
			cells:      []*cell{{kind: keyCell, name: s.id}},
			op:         history.Op{Do: do},
			unrecorded: true,
			noKey:      true,
			viaGo:      func(ctx context.Context, h *client.Heap) (reply, error) { return reply{}, f(ctx, h) },
		}
		if _, err := s.do(q, s.rng); err != nil {
			s.over = true
		}
	}
	return s.running()
}

// linger gives faults and repeated requests time to damage something.
func (s *scenario) linger() { wait.Sleep(s.loading, time.Duration(s.rng.Int64N(int64(time.Second)))) }

// expectBody sends a request whose response must have the given body, apart from surrounding spaces.
func (s *scenario) expectBody(q httpRequest, want string) *response {
	x := s.step(q)
	same := strings.TrimSpace(string(x.body)) == strings.TrimSpace(want)
	s.expect(same, "%s returned %d bytes, %.100q, instead of %d bytes, %.100q", q.route, len(x.body), x.body, len(want), want)
	return x
}

// expectListed checks how often a listing has the scenario's name.
func (s *scenario) expectListed(path string, want int) {
	listing := s.step(newHTTP("GET %s", path)).body
	n := strings.Count(string(listing), `"`+s.id+`"`)
	s.expect(n == want, "%s lists it %d times instead of %d", path, n, want)
}
