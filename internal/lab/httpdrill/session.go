package httpdrill

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"slices"
	"sync"
	"time"
)

const (
	retryPause = 50 * time.Millisecond
	maxTrail   = 16 // requests that a finding shows
)

// Reasons for which a round ends early.
var (
	errFailed  = errors.New("a check failed")
	errSkipped = errors.New("the cluster correctly rejected a step, so the remaining steps do not apply")
)

// session is one client. It runs one round of a scenario at a time.
//
// Its error is sticky: after a step has failed, the remaining steps of the round do nothing and return empty replies. Scenarios
// therefore read as plain sequences.
type session struct {
	w     *Workload
	ctx   context.Context
	name  string // of the objects that it makes; the same in every round, so that a stray repeat hits a live object
	rng   *rand.Rand
	pause time.Duration // between requests

	scenario string
	err      error
	model    func()   // compares the cluster with what the round expects; nil if it expects nothing yet
	cleanups []func() // run in reverse order at the end of the round
	trail    []string // the last requests of the round, with their replies

	delayed  []*exchange // to be repeated much later
	counter  uint64      // makes values unique
	durable  durableState
	register uint64 // in use; 0 if none is
}

// play runs one round, and reports whether it reached its end.
func (s *session) play(name string, steps func(*session)) bool {
	s.scenario, s.err, s.model, s.trail = name, nil, nil, nil
	steps(s)
	s.verify()
	complete := s.err == nil
	s.cleanUp()
	return complete
}

func (s *session) cleanUp() {
	s.model = nil
	for _, f := range slices.Backward(s.cleanups) {
		s.err = nil
		f()
	}
	s.cleanups = nil
}

// atEnd registers a step that runs even if the round ends early.
func (s *session) atEnd(f func()) {
	if s.err == nil {
		s.cleanups = append(s.cleanups, f)
	}
}

// fail reports a finding and ends the round.
func (s *session) fail(check, format string, args ...any) {
	if s.err == nil {
		s.err = errFailed
		about := s.scenario
		if check == CheckStuck {
			about = check // once the workload has given up, every later request fails too
		}
		s.w.report(about, Finding{Check: check, Scenario: s.scenario, Text: fmt.Sprintf(format, args...), Requests: slices.Clone(s.trail)})
	}
}

// expect fails the round unless the condition holds.
func (s *session) expect(ok bool, format string, args ...any) {
	if !ok {
		s.fail(CheckResult, format, args...)
	}
}

// verify compares the cluster with the round's model. Delayed repeats that are due go first, so that it sees any damage they do.
func (s *session) verify() {
	s.repeatDelayed(time.Now())
	if s.err == nil && s.model != nil {
		s.model()
	}
}

// unique returns a text that this session has not used before.
func (s *session) unique() string {
	s.counter++
	return fmt.Sprintf("%s-%08d", s.name, s.counter)
}

func (s *session) anyNode() Node {
	nodes := s.w.currentNodes()
	return nodes[s.rng.IntN(len(nodes))]
}

func (s *session) note(r request, a reply) {
	s.w.count(func(f *Figures) {
		if f.Requests++; !a.answered() {
			f.Unanswered++
		} else if r.method != http.MethodGet {
			f.Routes[r.route]++
		}
	})
	if len(s.trail) == maxTrail {
		s.trail = slices.Delete(s.trail, 0, 1)
	}
	s.trail = append(s.trail, fmt.Sprintf("%s %s -> %s", time.Now().Format("15:04:05.000"), r, a))
}

// attempt sends a request once.
func (s *session) attempt(n Node, r request) reply {
	if s.err != nil {
		return reply{err: s.err}
	}
	s.w.sleep(s.pause)
	a := s.w.send(s.ctx, n, r)
	s.note(r, a)
	return a
}

// sendUntilAnswered sends a request to random nodes until one answers.
func (s *session) sendUntilAnswered(r request) reply {
	var last reply
	for s.err == nil {
		a := s.attempt(s.anyNode(), r)
		if a.answered() {
			return a
		}
		if s.ctx.Err() == nil || last.status == 0 && last.err == nil { // a canceled attempt explains nothing
			last = a
		}
		select {
		case <-time.After(retryPause):
		case <-s.ctx.Done():
			s.fail(CheckStuck, "%s did not complete although no fault is active; last attempt: %s", r, last)
		}
	}
	return reply{}
}

// call sends a request without a key until it is answered. It must be a read, or a change that is harmless to do twice.
func (s *session) call(r request, statuses ...int) reply {
	a := s.sendUntilAnswered(r)
	s.expectStatus(r, a, statuses)
	return a
}

func (s *session) expectStatus(r request, a reply, statuses []int) {
	s.expect(slices.Contains(statuses, a.status), "%s returned %s; expected status %v", r, a, statuses)
}

// get reads a JSON reply into v.
func (s *session) get(r request, v any) reply {
	a := s.call(r, http.StatusOK)
	s.expect(json.Unmarshal(a.body, v) == nil, "%s returned %s, which is not the expected JSON", r, a)
	return a
}

// change sends a request under a new key until it is answered, and checks the status. Some changes are repeated at once, and some
// are set aside to be repeated much later. If the heap is full, change checks that nothing happened and ends the round.
func (s *session) change(r request, statuses ...int) *exchange {
	r.key = newKey()
	x := &exchange{request: r, sent: time.Now()}
	if x.reply = s.firstAnswer(r); s.err != nil {
		return x
	}
	s.w.count(func(f *Figures) { f.Changes++ })
	if x.status == http.StatusInsufficientStorage && r.method != http.MethodDelete && !r.sameSize { // those must work on a full heap
		if !slices.Contains(statuses, x.status) {
			s.w.count(func(f *Figures) { f.OutOfMemory++ })
			s.verify()
			s.skip()
		}
		return x
	}
	s.expectStatus(r, x.reply, statuses)
	if s.rng.IntN(3) == 0 {
		s.repeat(x)
	}
	s.delay(x)
	return x
}

// skip ends the round without a finding.
func (s *session) skip() {
	if s.err == nil {
		s.err = errSkipped
	}
}

// concurrently runs each function in a session of its own, without pauses so that their requests collide, and waits for all.
func (s *session) concurrently(steps ...func(*session)) {
	if s.err != nil {
		return
	}
	var wg sync.WaitGroup
	children := make([]*session, len(steps))
	for i, f := range steps {
		children[i] = &session{w: s.w, ctx: s.ctx, name: s.name, scenario: s.scenario, rng: rand.New(rand.NewPCG(s.rng.Uint64(), 0))}
		wg.Go(func() { f(children[i]) })
	}
	wg.Wait()
	for _, c := range children {
		if errors.Is(c.err, errFailed) {
			s.err = c.err
		}
		s.delayed = append(s.delayed, c.delayed[:min(len(c.delayed), maxDelayed-len(s.delayed))]...)
	}
}
