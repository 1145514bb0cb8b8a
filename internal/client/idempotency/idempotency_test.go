package idempotency

import (
	"context"
	"errors"
	"testing"

	"dmalloc/internal/client/rpc"
	"dmalloc/internal/client/rpctest"
	"dmalloc/message"
)

// fakeDirectory keeps the first reply for each client ID.
type fakeDirectory map[message.ClientID]*message.Message

func newFake() *rpc.Client { return rpctest.New(rpctest.Directory(), fakeDirectory{}.answer) }

// attempt returns the client for one more attempt at the request whose key is 1.
func attempt(cl *rpc.Client) *rpc.Client { return cl.WithKey(message.ClientID{1}) }

func (replies fakeDirectory) answer(_ context.Context, _ message.NodeID, m *message.Message) (*message.Message, error) {
	if a := replies[m.Client]; a != nil {
		return a, nil
	}
	a := m.Answer(message.Done, "")
	switch {
	case m.Op == message.RECORD && m.Value == message.RecordQuery:
		a.Length = 1
		return a, nil
	case m.Op == message.RECORD && m.Value == message.RecordRefusal:
		a = m.Answer(message.Code(m.Size), string(m.Data))
	default:
		a.Data, a.Token = m.Data, m.Token
	}
	replies[m.Client] = a
	return a, nil
}

// Clusters store these IDs. If they changed, a retry from an upgraded client would be applied a second time.
func TestStepIDsAreStable(t *testing.T) {
	c := attempt(newFake())
	if got := c.Key().StepID("name x").String(); got != "152b5c21531a495c7ec3e6e36df6b4be" {
		t.Errorf("the ID of a lookup is %s", got)
	}
	first := c.Subkey("change").Key().ID
	if first.String() != "94c12b91367f5662795aab08bb1c504e" {
		t.Errorf("the first subkey is %s", first)
	}
	if c.Subkey("change").Key().ID == first {
		t.Error("two changes under one key share a subkey")
	}
}

func TestPinKeepsTheFirstFinalOutcome(t *testing.T) {
	f := newFake()
	pin := func(c *rpc.Client, label string, v int, err error) (int, error) {
		return Pin(t.Context(), c, label, Lookup[int]{Value: v, Err: err})
	}
	if _, err := pin(attempt(f), "a", 0, message.Errorf(message.Timeout, "late")); message.CodeOf(err) != message.Timeout {
		t.Fatalf("got %v, want the timeout", err)
	}
	for _, v := range []int{1, 2} {
		if got, err := pin(attempt(f), "a", v, nil); got != 1 || err != nil {
			t.Errorf("an attempt that found %d returned %d, %v; want 1", v, got, err)
		}
	}
	if got, _ := pin(f, "a", 3, nil); got != 3 {
		t.Errorf("a request without a key returned %d, want 3", got)
	}
	for _, found := range []error{message.Errorf(message.Missing, "none"), nil} {
		if _, err := pin(attempt(f), "b", 1, found); message.CodeOf(err) != message.Missing {
			t.Errorf("got %v, want the first refusal", err)
		}
	}
}

// An attempt that stops after its commit point is finished by the next one, which does not run the change again.
func TestDecideResumesAfterTheCommitPoint(t *testing.T) {
	f, runs, resumes := newFake(), 0, 0
	interrupted, cancel := context.WithCancel(t.Context())
	defer cancel()
	decide := func(ctx context.Context) (string, error) {
		return Decide(ctx, attempt(f), message.JOBADD, func(c *rpc.Client) (string, error) {
			runs++
			err := c.Change(ctx, message.JOBADD, 7)
			cancel()
			return "", errors.Join(err, message.Errorf(message.Canceled, "canceled"))
		}, func(_ *rpc.Client, data []byte) (string, error) {
			resumes++
			return string(data), nil
		})
	}
	if _, err := decide(interrupted); message.CodeOf(err) != message.Canceled {
		t.Fatalf("the first attempt returned %v", err)
	}
	for range 2 {
		if got, err := decide(t.Context()); got != "7" || err != nil {
			t.Errorf("a retry returned %q, %v", got, err)
		}
	}
	if runs != 1 || resumes != 1 {
		t.Errorf("the change ran %d times and resumed %d times, want once each", runs, resumes)
	}
}

func TestOnceKeepsARefusal(t *testing.T) {
	f := newFake()
	for _, outcome := range []error{message.Errorf(message.Taken, "taken"), nil} {
		err := Once(t.Context(), attempt(f), message.JOBDROP, func(*rpc.Client) error { return outcome })
		if message.CodeOf(err) != message.Taken {
			t.Errorf("got %v, want the first refusal", err)
		}
	}
}
