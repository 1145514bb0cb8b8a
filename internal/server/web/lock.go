package web

import (
	"cmp"
	"context"
	"errors"
	"net"
	"net/http"
	"strconv"
	"time"

	"dmalloc/client"
	"dmalloc/message"
)

// maxLockWait is how long one request may wait for a lock.
const maxLockWait = 5 * time.Minute

// Locks is what HTTP needs of locks.
type Locks interface {
	AcquireLock(ctx context.Context, name string, o client.LockOptions) (client.LockInfo, error)
	RenewLock(ctx context.Context, name string, token uint64, ttl time.Duration) error
	ReleaseLock(ctx context.Context, name string, token uint64) error
	GetLock(ctx context.Context, name string) (client.LockInfo, error)
	Locks(ctx context.Context, from string, limit int) (all []client.LockInfo, next string, err error)
}

// lockTerm is the answer to a renewal.
type lockTerm struct {
	Name   string `json:"name"`
	Token  uint64 `json:"token,string"`
	LeftMS int64  `json:"ms_left"` // the time left
}

// heldLock describes a lock.
type heldLock struct {
	lockTerm
	Holder string `json:"holder"`
}

// acquiredLock is the answer to an acquisition. The lock lasts at least until waited_ms + ms_left after the request was sent.
type acquiredLock struct {
	heldLock
	WaitedMS int64 `json:"waited_ms"`
}

type lockList struct {
	Locks []heldLock `json:"locks"`
	Next  string     `json:"next,omitempty"`
}

// lockHeldDetails is what the error of a refused acquisition adds to its code and message.
type lockHeldDetails struct {
	Holder string `json:"holder,omitempty"`
	LeftMS int64  `json:"ms_left,omitempty"`
}

func lockDetailsOf(err error) lockHeldDetails {
	if held, ok := errors.AsType[*client.LockHeldError](err); ok {
		return lockHeldDetails{held.Holder, max(held.Left.Milliseconds(), 1)}
	}
	return lockHeldDetails{}
}

func describeLock(l client.LockInfo) heldLock {
	return heldLock{lockTerm{l.Name, l.Token, l.Left.Milliseconds()}, l.Holder}
}

var (
	lockTTL    = field{name: "ttl", kind: Duration, about: "how long the lock lasts unless it is renewed, from 100ms to 24h (default 10s)"}
	lockWait   = field{name: "wait", kind: Duration, about: "how long to wait if the lock is held, up to 5m (default 0s). It is added to the request's timeout"}
	lockHolder = field{name: "holder", kind: Text, about: "who holds the lock, for people to read (default: the caller's IP address)"}
	lockToken  = field{name: "token", kind: Word, required: true, example: `"100"`, about: "the token that the acquisition returned"}
	// lockCondition is the condition of a transaction that requires a lock.
	lockCondition = []field{{name: "lock", kind: Text, about: "the name of a lock that must be held; use this with token instead of address"},
		{name: "token", kind: Word, about: "the token that must hold the lock"}}
)

func lockRoutes() []route {
	lost := []message.Code{message.Fenced, message.Unsupported}
	return []route{
		{method: "GET", path: "/v1/locks", name: "listLocks", scope: scopeFull, role: message.ReadOnly, about: "list the held locks in the order of their names",
			query:  []param{{"from", "the name to start at, such as the next field of the previous page"}, {"limit", "the maximum number of locks, up to 1000 (the default)"}},
			status: http.StatusOK, codes: []message.Code{message.Unsupported}, handler: handle(decodeLimit, listLocks)},
		{method: "GET", path: "/v1/locks/{lock}", name: "getLock", scope: scopeFull, role: message.ReadOnly, about: "show who holds a lock, and the time left",
			status: http.StatusOK, codes: []message.Code{message.Missing, message.Unsupported}, handler: handleSimple(getLock)},
		{method: "POST", path: "/v1/locks/{lock}", name: "acquireLock", scope: scopeFull, role: message.ReadWrite, keyed: true, about: "acquire a lock and get its fencing token. If the lock is held, the error has the fields holder and ms_left",
			body:   []field{lockTTL, lockWait, lockHolder},
			status: http.StatusOK, codes: []message.Code{message.Taken, message.OutOfMemory, message.Unsupported}, handler: handle(decodeAcquire, acquireLock)},
		{method: "PUT", path: "/v1/locks/{lock}", name: "renewLock", scope: scopeFull, role: message.ReadWrite, keyed: true, about: "renew a lock, so that it expires ttl from now",
			body:   []field{lockToken, lockTTL},
			status: http.StatusOK, codes: lost, handler: handle(decodeRenew, renewLock)},
		{method: "DELETE", path: "/v1/locks/{lock}", name: "releaseLock", scope: scopeFull, role: message.ReadWrite, keyed: true, about: "release a lock",
			query:  []param{{"token", "the token that the acquisition returned; required"}},
			status: http.StatusNoContent, codes: lost, handler: handle(decodeToken, releaseLock)},
	}
}

func decodeLimit(d *decoder) int {
	return int(d.queryNumber("limit", client.MaxLockList, 1, client.MaxLockList))
}

func listLocks(ctx context.Context, c *call, h Heap, limit int) (lockList, error) {
	all, next, err := h.Locks(ctx, c.query.Get("from"), limit)
	out := lockList{make([]heldLock, len(all)), next}
	for i, l := range all {
		out.Locks[i] = describeLock(l)
	}
	return out, err
}

func getLock(ctx context.Context, c *call, h Heap) (heldLock, error) {
	l, err := h.GetLock(ctx, c.vars[0])
	return describeLock(l), err
}

func decodeAcquire(d *decoder) client.LockOptions {
	d.allowEmptyBody()
	o := client.LockOptions{TTL: d.duration("ttl", client.MinLockTTL, client.MaxLockTTL), Wait: d.duration("wait", 0, maxLockWait), Holder: d.text("holder")}
	d.bindKey(o.TTL, o.Wait, o.Holder)
	d.timeout += o.Wait
	return o
}

func acquireLock(ctx context.Context, c *call, h Heap, o client.LockOptions) (acquiredLock, error) {
	address, _, _ := net.SplitHostPort(c.r.RemoteAddr)
	o.Holder = cmp.Or(o.Holder, address, "http")
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	if o.Wait == 0 {
		o.Wait = client.NoWait
	} else { // it counts as a stream, or waiters could crowd out the request that releases their lock
		if !c.becomeStream() {
			return acquiredLock{}, message.Errorf(message.Busy, "this node has reached its limit of %d streams and waiting requests; nothing was changed; retry later or try another node", c.config().Limits.Streams)
		}
		defer context.AfterFunc(c.stopping(), cancel)()
	}
	l, err := h.AcquireLock(ctx, c.vars[0], o)
	if message.CodeOf(err) == message.Canceled && c.stopping().Err() != nil {
		err = errStopping
	}
	c.undo = func() {
		if key, _ := c.idempotencyKey(); key == "" { // the caller is gone, and has no way to learn the token
			cleanup, cancel := context.WithTimeout(context.WithoutCancel(ctx), time.Second)
			defer cancel()
			_ = h.ReleaseLock(cleanup, l.Name, l.Token) // otherwise it expires
		}
	}
	return acquiredLock{describeLock(l), l.Waited.Milliseconds()}, err
}

type renewRequest struct {
	token uint64
	ttl   time.Duration
}

func decodeRenew(d *decoder) renewRequest {
	in := renewRequest{d.uint("token"), cmp.Or(d.duration("ttl", client.MinLockTTL, client.MaxLockTTL), client.DefaultLockTTL)}
	d.bindKey(in.token, in.ttl)
	return in
}

func renewLock(ctx context.Context, c *call, h Heap, in renewRequest) (lockTerm, error) {
	return lockTerm{c.vars[0], in.token, in.ttl.Milliseconds()}, h.RenewLock(ctx, c.vars[0], in.token, in.ttl)
}

func decodeToken(d *decoder) uint64 {
	token, err := strconv.ParseUint(d.query.Get("token"), 10, 64)
	if err != nil {
		d.invalidf("missing or invalid parameter token: add ?token= and the token that the acquisition returned")
	}
	noBody(d)
	return token
}

func releaseLock(ctx context.Context, c *call, h Heap, token uint64) (none, error) {
	return none{}, h.ReleaseLock(ctx, c.vars[0], token)
}

// lockCheck reads a condition that requires a lock.
func lockCheck(got members) (x client.TxCheck, err error) {
	name, err := lockCondition[0].text(got)
	if err == nil && len(name) == 0 {
		err = message.Errorf(message.InvalidArgument, `"lock" is empty; give the name of the lock`)
	}
	if err == nil {
		x.Token, err = lockCondition[1].uint(got)
	}
	x.Lock = string(name)
	return x, err
}
