package rpc

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"dmalloc/internal/transport"
	"dmalloc/message"
)

// A request is reused only if all its attempts have ended and none has asked for an ALIVE.
func TestRequestReuseConditions(t *testing.T) {
	const none = 0
	for name, c := range map[string]struct {
		asked bool // for an ALIVE
		ends  int  // of two copies
		again bool
	}{
		"both have ended":               {false, 2, true},
		"one is in flight":              {false, 1, false},
		"both are in flight":            {false, none, false},
		"one requested ALIVE":           {true, 2, false},
		"requested ALIVE and in flight": {true, none, false},
	} {
		t.Run(name, func(t *testing.T) {
			f := new(manualCarrier)
			cl := New(Config{Carrier: f, Directory: threeNodes()})
			r := cl.request(t.Context(), 1, message.New(message.READ))
			r.send(0, c.asked)
			r.send(1, false)
			for _, s := range f.sent[:c.ends] {
				s.done(s.m.Answer(message.Done, ""), nil)
			}
			r.drainEvents(t.Context())
			r.drainEvents(t.Context())
			r.close()
			if again := r.client == nil; again != c.again {
				t.Errorf("the request was reused: %v, want %v", again, c.again)
			}
		})
	}
}

// manualCarrier keeps the requests, so that a test can answer them. Its nodes were just heard from.
type manualCarrier struct{ sent []sentCopy }

type sentCopy struct {
	m    message.Message
	done func(*message.Message, error)
}

func (c *manualCarrier) Ask(_ message.NodeID, m *message.Message, s transport.Sink, tag uint64) uint64 {
	c.sent = append(c.sent, sentCopy{*m, func(a *message.Message, err error) { s.Done(tag, a, err) }})
	return uint64(len(c.sent))
}

func (*manualCarrier) Forget(uint64)                   {}
func (*manualCarrier) Heard(message.NodeID) time.Time  { return time.Now() }
func (*manualCarrier) SetDirectory(*message.Directory) {}

// Each attempt names its own target, asks for an ALIVE only when it should, and leaves the caller's message unchanged.
func TestCopiesNameTheirNodes(t *testing.T) {
	f := new(manualCarrier)
	cl := New(Config{Carrier: f, Directory: threeNodes()})
	m := message.New(message.READ)
	r := cl.request(t.Context(), 1, m)
	defer r.close()
	was := *m
	for to := range message.NodeID(3) {
		r.send(to, to == 1)
		if s := f.sent[to].m; s.Target != to || s.Final != to || (s.Flags&message.NeedCallback != 0) != (to == 1) {
			t.Errorf("to node %s: target %s, final %s, flags %b", to, s.Target, s.Final, s.Flags)
		}
		if !m.Equal(&was) {
			t.Errorf("the message changed from %v to %v after it was sent to node %s", &was, m, to)
		}
	}
}

// The deadline would interrupt an attempt that begins at that very moment, and make a definite refusal an unknown outcome.
func TestLeasedRequestIsNotRetriedAtItsDeadline(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		cl := New(Config{Carrier: new(manualCarrier), Directory: threeNodes()})
		r := cl.request(ctx, 1, message.New(message.WRITE))
		defer r.close()
		r.outcome.leased = true
		for delay, want := range map[time.Duration]bool{time.Second - time.Millisecond: false, time.Second: true} {
			if got := r.tooLateToRetry(ctx, delay); got != want {
				t.Errorf("a second before the deadline, a retry after %v is too late: %v, want %v", delay, got, want)
			}
		}
	})
}
