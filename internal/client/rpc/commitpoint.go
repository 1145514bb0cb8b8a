package rpc

import (
	"context"
	"math/rand/v2"

	"dmalloc/message"
)

// commitPoint sends the one directory message of a change that carries the request's key.
type commitPoint struct {
	op      message.Op
	client  message.ClientID // the same in all attempts
	attempt uint64           // random and not 0; it is sent as the token, which shows in the reply whose message was applied
}

// matches reports whether m commits the change. p may be nil. Of the RESTORE messages only RestoreApply does, because a
// RestoreCancel merely cancels earlier plans.
func (p *commitPoint) matches(m *message.Message) bool {
	if p == nil || m.Op != p.op {
		return false
	}
	return m.Op != message.RESTORE || m.Value == message.RestoreApply
}

// send sends m under the key. It fails if a concurrent attempt has committed, so that this attempt releases what it has prepared.
func (p *commitPoint) send(ctx context.Context, cl *Client, m *message.Message) error {
	// All attempts send the same client ID and request number, so the directory applies only the first. Its reply repeats the
	// token of that one.
	m.Client = p.client
	m.Seq = 1
	m.Low = 1 // the client's oldest unfinished request, so the reply is still needed
	m.Token = p.attempt

	a, err := cl.DoNumbered(ctx, DirectoryCompany, m)
	switch {
	case err != nil:
		return err
	case a.Status == message.Done && a.Token != p.attempt:
		return message.Errorf(message.Aborted, "another attempt with the same idempotency key has already made this change")
	}
	return a.Err()
}

// WithCommitPoint derives a Client for one try at a keyed change of the directory. It has no key and a random client ID. Only the
// message of op that it sends with ChangeDirectory has the client ID of the step with this label.
func (cl *Client) WithCommitPoint(op message.Op, label string) *Client {
	k := cl.derive(NewID())
	k.commitPoint = &commitPoint{op: op, client: cl.key.StepID(label), attempt: rand.Uint64() | 1}
	return k
}
