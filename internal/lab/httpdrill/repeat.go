package httpdrill

import (
	"context"
	"crypto/rand"
	"math"
	"slices"
	"time"

	"dmalloc/message"
)

const (
	// longestDelay is well inside the time for which the cluster remembers a key, so that an outage may postpone a repeat.
	longestDelay = 5 * time.Minute
	// expired is the age at which a postponed repeat is given up, because the cluster may forget the key before it is answered.
	expired = 8 * time.Minute
	// maxDelayed bounds the repeats that a session has set aside. While it is reached, no more are added.
	maxDelayed = 256
	// maxDelayedBody keeps snapshot files out of that queue.
	maxDelayedBody = 4 << 10
)

// exchange is a keyed request and its first answer.
type exchange struct {
	request
	reply
	sent time.Time
	due  time.Time // of its delayed repeat
}

// newKey does not use the seed: a second drill with the same seed must not get the first one's answers.
func newKey() string { return rand.Text() }

// firstAnswer sends a new keyed request the way impatient clients and proxies do: some attempts are abandoned while the node
// works on them, and some go to two nodes at the same time.
func (s *session) firstAnswer(r request) reply {
	if s.err != nil {
		return reply{}
	}
	switch s.rng.IntN(8) {
	case 0:
		ctx, cancel := context.WithTimeout(s.ctx, time.Duration(s.rng.Int64N(int64(4*time.Millisecond))))
		defer cancel()
		a := s.w.send(ctx, s.anyNode(), r)
		if s.note(r, a); a.answered() {
			return a
		}
	case 1:
		other, done := s.anyNode(), make(chan reply)
		go func() { done <- s.w.send(s.ctx, other, r) }()
		a := s.w.send(s.ctx, s.anyNode(), r)
		b := <-done
		s.note(r, a)
		s.note(r, b)
		switch {
		case a.answered() && b.answered():
			s.w.count(func(f *Figures) { f.Repeats.Concurrent++ })
			s.compare(&exchange{request: r, reply: a, sent: time.Now()}, b)
			return a
		case a.answered():
			return a
		case b.answered():
			return b
		}
	}
	return s.sendUntilAnswered(r)
}

// repeat sends an answered request again. The outcome must be the first one (HTTPDRILL1).
func (s *session) repeat(x *exchange) {
	if s.err != nil || time.Since(x.sent) > expired {
		return
	}
	a := s.sendUntilAnswered(x.request)
	s.w.count(func(f *Figures) { f.Repeats.Soon++ })
	s.compare(x, a)
}

// compare reports a repeat whose outcome differs from the first. The round goes on, so that its model shows what was damaged.
func (s *session) compare(x *exchange, again reply) {
	if s.err != nil {
		return
	}
	age := time.Since(x.sent)
	s.w.count(func(f *Figures) {
		if f.Repeats.OldestMS = max(f.Repeats.OldestMS, age.Milliseconds()); again.node != x.node {
			f.Repeats.OtherNode++
		}
	})
	if again.outcome() != x.outcome() {
		s.w.report(x.route, Finding{Check: CheckRepeat, Scenario: s.scenario, Requests: slices.Clone(s.trail),
			Text: x.request.String() + " returned " + x.reply.String() + ", but a retry after " + age.Round(time.Millisecond).String() + " returned " + again.String()})
	}
}

// delay sets every fourth request aside, for one second to longestDelay. By then its objects are gone, or belong to another round.
func (s *session) delay(x *exchange) {
	if s.err != nil || s.w.cfg.Format < message.DedupFormat || len(s.delayed) >= maxDelayed || len(x.request.body) > maxDelayedBody || s.rng.IntN(4) != 0 {
		return
	}
	x.due = x.sent.Add(time.Duration(math.Pow(longestDelay.Seconds(), s.rng.Float64()) * float64(time.Second)))
	s.delayed = append(s.delayed, x)
}

// repeatDelayed repeats the requests that are due at the given time.
func (s *session) repeatDelayed(now time.Time) {
	s.delayed = slices.DeleteFunc(s.delayed, func(x *exchange) bool {
		if s.err != nil || x.due.After(now) {
			return false
		}
		if time.Since(x.sent) < expired {
			a := s.sendUntilAnswered(x.request)
			s.w.count(func(f *Figures) { f.Repeats.Later++ })
			s.compare(x, a)
		}
		return true
	})
}
