package caller

import "context"

// Caller is the origin of a request. Any goroutine may call its methods.
type Caller interface {
	// Account names the access token whose share of a limit the request uses, or is "" if there is none. The name is not secret, and
	// nodes with the same tokens agree on it.
	Account() string
	// Identity returns the message.Caller that decides whether the request may access protected memory, which is the memory of a
	// program that runs with --threads. 0 is message.AnyCaller, who may not.
	Identity() uint64
	// PagerCall returns the handle of the pager call whose handler makes the request, or "".
	PagerCall() string
	// AdmitWaiter is called before the request waits for another program. It returns true if the caller has its own limit on waiting
	// requests, and this one fits within it. It returns an error if that limit has been reached, and false without an error if the
	// caller has no such limit.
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

// Job is the Caller for the requests of a job, which a node runs on behalf of a user.
type Job struct {
	Handler        // empty; it only supplies the other methods
	For     uint64 // the Identity of the user who started the job
}

// Identity implements Caller.
func (j Job) Identity() uint64 { return j.For }

// Handler is the Caller for the requests of a pager's handler. Its value is the handle of the pager call that is being handled. The
// empty Handler stands for the program itself.
type Handler string

// Account implements Caller.
func (Handler) Account() string { return "" }

// Identity implements Caller.
func (Handler) Identity() uint64 { return 0 }

// PagerCall implements Caller.
func (h Handler) PagerCall() string { return string(h) }

// AdmitWaiter implements Caller.
func (Handler) AdmitWaiter() (bool, error) { return false, nil }
