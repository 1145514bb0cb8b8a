package caller

import "context"

// Caller is the origin of a request. Any goroutine may call its methods.
type Caller interface {
	// Account names the token whose share of a limit the request uses. It is not secret, and nodes with the same tokens agree on it.
	Account() string
	// Identity returns the message.Caller that decides whether the request may access protected memory.
	Identity() uint64
	// PagerCall returns the handle of the pager call whose handler makes the request, or "".
	PagerCall() string
	// AdmitWaiter is called before the request waits for another program. It returns false if the caller has no limit of its own on
	// such requests, and an error if that limit has been reached.
	AdmitWaiter() (admitted bool, err error)
}

type key struct{}

// With returns a context whose requests come from c.
func With(ctx context.Context, c Caller) context.Context { return context.WithValue(ctx, key{}, c) }

// From returns the caller of ctx. The default is the program itself, outside any handler.
func From(ctx context.Context) Caller {
	if c, ok := ctx.Value(key{}).(Caller); ok {
		return c
	}
	return Handler("")
}

// Job is a job that a node runs for the caller with this identity.
type Job struct {
	Handler
	For uint64
}

// Identity implements Caller.
func (j Job) Identity() uint64 { return j.For }

// Handler is the handler of the pager call with this handle.
type Handler string

// Account implements Caller.
func (Handler) Account() string { return "" }

// Identity implements Caller.
func (Handler) Identity() uint64 { return 0 }

// PagerCall implements Caller.
func (h Handler) PagerCall() string { return string(h) }

// AdmitWaiter implements Caller.
func (Handler) AdmitWaiter() (bool, error) { return false, nil }
