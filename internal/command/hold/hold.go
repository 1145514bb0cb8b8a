package hold

import (
	"context"
	"errors"
	"sync/atomic"

	"dmalloc/message"
)

// Obstacle is what keeps a held company from serving a request.
type Obstacle uint8

const (
	NeedsSteps Obstacle = iota // the leader cannot finish the request until some of its messages are delivered
	NoLeader                   // no owner that answers leads, and no timer runs that would start an election
	NotPending                 // the command would block the shell in which the user must deliver its messages
	Suspected                  // the request went elsewhere, but may need the held company too
)

// Explain says that a company is held, what that means for a request, and how to go on. outcome says what has become of the
// request, as in "nothing was read", and may be empty.
func Explain(company message.CompanyID, o Obstacle, outcome string) string {
	var effect string
	advice := "deliver its messages with `raft step`, or run `raft release`"
	switch o {
	case NeedsSteps:
		effect = "so its leader cannot finish the request yet"
	case NoLeader:
		effect = "and has no reachable leader"
		advice = "elect one with `raft timeout NODE` and `raft step`, or run `raft release`"
	case NotPending:
		effect = "and this command cannot wait for your steps"
		advice = "run `raft release` first"
	case Suspected:
		effect = "and the request may depend on it"
	}

	text := company.Name() + " is held, " + effect + "; "
	if outcome != "" {
		text += outcome + "; "
	}
	return text + advice
}

type refusal struct {
	error
	company message.CompanyID
}

func (r refusal) Unwrap() error { return r.error }

// Refuse returns the error for a request that ends because of a hold, and that no node has accepted.
func Refuse(code message.Code, company message.CompanyID, o Obstacle, outcome string) error {
	return refusal{message.Errorf(code, "%s", Explain(company, o, outcome)), company}
}

// IsRefusal reports whether err comes from [Refuse]. There is then nothing to clean up after the request.
func IsRefusal(err error) bool {
	_, ok := errors.AsType[refusal](err)
	return ok
}

// RefusedBy reports whether err comes from [Refuse] for the given company.
func RefusedBy(err error, company message.CompanyID) bool {
	r, ok := errors.AsType[refusal](err)
	return ok && r.company == company
}

// MayNeed reports whether the leader that gets m may have to change the company other before it replies. That is so for names,
// which are stored both in the directory and in the company of their allocation.
func MayNeed(m *message.Message, other message.CompanyID) bool {
	const directory = 0
	if other == directory {
		return m.Op == message.MALLOC && len(m.Data) > 0 // the data is the name
	}
	return m.Op == message.NAME
}

type impatientKey struct{}

// Impatient returns a context whose requests fail as soon as they find that a held company cannot accept them. It is for a caller
// that would have to take the steps itself. The effect lasts until the call of end, so that background work that inherits the
// context's values waits as usual.
func Impatient(ctx context.Context) (_ context.Context, end func()) {
	ended := new(atomic.Bool)
	return context.WithValue(ctx, impatientKey{}, ended), func() { ended.Store(true) }
}

// IsImpatient reports whether [Impatient] is in effect for a context.
func IsImpatient(ctx context.Context) bool {
	ended, ok := ctx.Value(impatientKey{}).(*atomic.Bool)
	return ok && !ended.Load()
}
