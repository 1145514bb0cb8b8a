package message

import (
	"errors"
	"fmt"
)

// Code classifies the outcome of a request. The numbers are part of the wire format, so only append to the list.
type Code uint8

const (
	Done Code = iota // success
	InvalidArgument
	NotAllocated
	AlreadyFree
	OutOfMemory
	OutOfBounds
	NoSuchNode
	AlreadyDead
	AlreadyAlive
	Unavailable // the request cannot be served at the moment, for example because no majority is reachable
	Timeout
	Unsupported
	NotLeader  // retry at node Final, or at another owner
	Stale      // the sender's directory is older than Epoch, and must be fetched again
	Retry      // this node does not know the outcome; resend with the same seq
	TooOld     // the seq is below the client's own low, or the stored reply may have been evicted
	Elsewhere  // redirect: the reply's Blocks say where the data is stored
	Leased     // the request conflicts with another holder's lease
	Busy       // a bounded queue was full; nothing was done
	Internal   // a bug in dmalloc
	Corrupt    // stored files are damaged
	Canceled   // the caller gave up
	Aborted    // the transaction had already been aborted
	Forbidden  // the caller lacks permission
	NotWritten // the register was never written, or this node does not have it
	NoSuchJob  // no job module has this name
	JobFailed  // the job's own code failed
	Broken     // a check found that a guarantee was violated
	Fenced     // the request's lease or term has ended
	Taken      // the name is already in use
	Missing    // nothing has this name
	Conflict   // data that the transaction read has changed since
	Lost       // the latest version of a mapped page was on a machine that is gone
	InUse      // programs have the allocation mapped
	Rejected   // a namespace's custom pager has refused the request

	PagerUnavailable // a namespace's custom pager is not running, or has failed

	codeEnd
)

// codes has each code's name and HTTP status.
var codes = [...]struct {
	name   string
	status int
}{
	Done:            {"ok", statusOK},
	InvalidArgument: {"invalid_argument", statusBadRequest},
	NotAllocated:    {"not_allocated", statusNotFound},
	AlreadyFree:     {"already_free", statusConflict},
	OutOfMemory:     {"out_of_memory", statusInsufficientStorage},
	OutOfBounds:     {"out_of_bounds", statusBadRequest},
	NoSuchNode:      {"no_such_node", statusNotFound},
	AlreadyDead:     {"already_dead", statusConflict},
	AlreadyAlive:    {"already_alive", statusConflict},
	Unavailable:     {"unavailable", statusServiceUnavailable},
	Timeout:         {"timeout", statusGatewayTimeout},
	Unsupported:     {"unsupported", statusNotImplemented},
	NotLeader:       {"not_leader", statusServiceUnavailable},
	Stale:           {"stale", statusServiceUnavailable},
	Retry:           {"retry", statusServiceUnavailable},
	TooOld:          {"too_old", statusConflict},
	Elsewhere:       {"elsewhere", statusServiceUnavailable},
	Leased:          {"leased", statusConflict},
	Busy:            {"busy", statusServiceUnavailable},
	Internal:        {"internal", statusInternalServerError},
	Corrupt:         {"corrupt", statusInternalServerError},
	Canceled:        {"canceled", 499}, // nginx's nonstandard status for a request that the client has closed
	Aborted:         {"aborted", statusConflict},
	Forbidden:       {"forbidden", statusForbidden},
	NotWritten:      {"not_written", statusNotFound},
	NoSuchJob:       {"no_such_job", statusNotFound},
	JobFailed:       {"job_failed", statusUnprocessableEntity},
	Broken:          {"broken", statusInternalServerError},
	Fenced:          {"fenced", statusConflict},
	Taken:           {"taken", statusConflict},
	Missing:         {"missing", statusNotFound},
	Conflict:        {"conflict", statusPreconditionFailed},
	Lost:            {"lost", statusConflict},
	InUse:           {"in_use", statusConflict},
	Rejected:        {"rejected", statusUnprocessableEntity},

	PagerUnavailable: {"pager_unavailable", statusServiceUnavailable},
}

// String returns the code's name, as it appears in JSON.
func (c Code) String() string {
	if c < codeEnd {
		return codes[c].name
	}
	return fmt.Sprintf("code_%d", uint8(c))
}

// HTTPStatus returns the HTTP status that corresponds to the code.
func (c Code) HTTPStatus() int {
	if c < codeEnd {
		return codes[c].status
	}
	return statusInternalServerError
}

// Valid reports whether this version of the protocol defines the code.
func (c Code) Valid() bool { return c < codeEnd }

// Codes returns all codes, for generated documentation and tests.
func Codes() []Code {
	all := make([]Code, codeEnd)
	for i := range all {
		all[i] = Code(i)
	}
	return all
}

// ParseCode returns the code with the given name.
func ParseCode(name string) (Code, bool) {
	for c := range codes {
		if codes[c].name == name {
			return Code(c), true
		}
	}
	return 0, false
}

// Error is an error with a Code. A reply carries it in Status and Text.
type Error struct {
	Op   string // the failed operation, such as "block.Free"; may be empty
	Code Code
	Text string // says what was requested, why it failed, and what to do next
	Err  error  // the cause, or nil; not a field of the reply
}

func (e *Error) Error() string {
	s := e.Text
	if s == "" {
		s = e.Code.String()
	}
	if e.Op != "" {
		s = e.Op + ": " + s
	}
	if e.Err != nil {
		s += ": " + e.Err.Error()
	}
	return s
}

func (e *Error) Unwrap() error { return e.Err }

// Is makes errors.Is(err, &Error{Code: c}) compare only the code. A target with an Op or a Text matches only itself.
func (e *Error) Is(target error) bool {
	t, ok := target.(*Error)
	return ok && t.Code == e.Code && t.Op == "" && t.Text == ""
}

// Errorf returns an Error with the code c and a formatted text.
func Errorf(c Code, format string, args ...any) *Error {
	return &Error{Code: c, Text: fmt.Sprintf(format, args...)}
}

// CodeOf returns the code of an error: Done for nil, and Internal if err wraps no Error.
func CodeOf(err error) Code {
	if err == nil {
		return Done
	}
	if e, ok := errors.AsType[*Error](err); ok {
		return e.Code
	}
	return Internal
}
