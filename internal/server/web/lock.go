package web

import (
	"cmp"
	"context"
	"encoding/json"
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

// lockObstacle is what the error of a refused acquisition adds to its code and message.
type lockObstacle struct {
	Holder string `json:"holder,omitempty"`
	LeftMS int64  `json:"ms_left,omitempty"`
}

func obstacleOf(err error) lockObstacle {
	if held, ok := errors.AsType[*client.LockHeldError](err); ok {
		return lockObstacle{held.Holder, max(held.Left.Milliseconds(), 1)}
	}
	return lockObstacle{}
}

func describeLock(l client.LockInfo) heldLock {
	return heldLock{lockTerm{l.Name, l.Token, l.Left.Milliseconds()}, l.Holder}
}

var (
	lockTTL    = field{"ttl", duration, may, "how long the lock lasts unless it is renewed, from 100ms to 24h (default 10s)"}
	lockWait   = field{"wait", duration, may, "how long to wait if the lock is held, up to 5m (default 0s). It is added to the request's timeout"}
	lockHolder = field{"holder", text, may, "who holds the lock, for people to read (default: the caller's IP address)"}
	lockToken  = field{"token", word, must, "the token that the acquisition returned"}
	// lockCondition is the condition of a transaction that requires a lock.
	lockCondition = []field{{"lock", text, may, "the name of a lock that must be held; use this with token instead of address"}, {"token", word, may, "the token that must hold the lock"}}
)

func lockRoutes() []route {
	lost := []message.Code{message.Fenced, message.Unsupported}
	return []route{
		{method: "GET", path: "/v1/locks", name: "listLocks", scope: full, about: "list the held locks in the order of their names",
			query:  []param{{"from", "the name to start at, such as the next field of the previous page"}, {"limit", "the maximum number of locks, up to 1000 (the default)"}},
			status: http.StatusOK, answer: lockList{}, codes: []message.Code{message.Unsupported}, handle: (*call).listLocks},
		{method: "GET", path: "/v1/locks/{lock}", name: "getLock", scope: full, about: "show who holds a lock, and the time left",
			status: http.StatusOK, answer: heldLock{}, codes: []message.Code{message.Missing, message.Unsupported}, handle: (*call).getLock},
		{method: "POST", path: "/v1/locks/{lock}", name: "acquireLock", scope: full, keyed: true, about: "acquire a lock and get its fencing token. If the lock is held, the error has the fields holder and ms_left",
			body:   []field{lockTTL, lockWait, lockHolder},
			status: http.StatusOK, answer: acquiredLock{}, codes: []message.Code{message.Taken, message.OutOfMemory, message.Unsupported}, handle: (*call).acquireLock},
		{method: "PUT", path: "/v1/locks/{lock}", name: "renewLock", scope: full, keyed: true, about: "renew a lock, so that it expires ttl from now",
			body:   []field{lockToken, lockTTL},
			status: http.StatusOK, answer: lockTerm{}, codes: lost, handle: (*call).renewLock},
		{method: "DELETE", path: "/v1/locks/{lock}", name: "releaseLock", scope: full, keyed: true, about: "release a lock",
			query:  []param{{"token", "the token that the acquisition returned; required"}},
			status: http.StatusNoContent, codes: lost, handle: (*call).releaseLock},
	}
}

func (c *call) listLocks() error {
	limit, err := c.number("limit", client.MaxLockList, 1, client.MaxLockList)
	if err != nil {
		return err
	}
	ctx, cancel := c.context()
	defer cancel()
	all, next, err := c.s.cfg.Heap.Locks(ctx, c.query.Get("from"), int(limit))
	if err != nil {
		return err
	}
	out := lockList{make([]heldLock, len(all)), next}
	for i, l := range all {
		out.Locks[i] = describeLock(l)
	}
	return c.json(http.StatusOK, out)
}

func (c *call) getLock() error {
	ctx, cancel := c.context()
	defer cancel()
	l, err := c.s.cfg.Heap.GetLock(ctx, c.vars[0])
	if err != nil {
		return err
	}
	return c.json(http.StatusOK, describeLock(l))
}

// duration is the value of a duration field between least and most, or absent if the field is not there.
func (f *field) duration(got members, absent, least, most time.Duration) (time.Duration, error) {
	v := got[f.name]
	if v == nil {
		return absent, nil
	}
	var s string
	_ = json.Unmarshal(v, &s) // other values leave it empty
	d, err := message.ParseDuration(s)
	if err != nil {
		return 0, f.wrong(v)
	}
	if d < least || d > most {
		return 0, message.Errorf(message.InvalidArgument, "%q must be from %v to %v, not %s", f.name, least, most, shown(v))
	}
	return d, nil
}

// lockOptions reads the body of an acquisition, which may be empty.
func (c *call) lockOptions() (o client.LockOptions, err error) {
	if c.r.ContentLength == 0 {
		return o, nil
	}
	got, release, err := c.members()
	if err != nil {
		return o, err
	}
	defer release()
	if o.TTL, err = lockTTL.duration(got, 0, client.MinLockTTL, client.MaxLockTTL); err != nil {
		return o, err
	}
	if o.Wait, err = lockWait.duration(got, 0, 0, maxLockWait); err != nil || got[lockHolder.name] == nil {
		return o, err
	}
	holder, err := lockHolder.string(got)
	o.Holder = string(holder)
	return o, err
}

func (c *call) acquireLock() error {
	o, err := c.lockOptions()
	if err != nil {
		return err
	}
	heap, err := c.heap(o.TTL, o.Wait, o.Holder)
	if err != nil {
		return err
	}
	address, _, _ := net.SplitHostPort(c.r.RemoteAddr)
	o.Holder = cmp.Or(o.Holder, address, "http")
	c.timeout += o.Wait
	ctx, cancel := c.context()
	defer cancel()
	if o.Wait == 0 {
		o.Wait = client.NoWait
	} else { // it counts as a stream, or waiters could crowd out the request that releases their lock
		end, ok := c.becomeStream(c.s.streams.places)
		if !ok {
			return message.Errorf(message.Busy, "this node has reached its limit of %d streams and waiting requests; nothing was changed; retry later or try another node", c.s.streams.places.limit)
		}
		defer end()
		defer context.AfterFunc(c.s.streams.ctx, cancel)()
	}
	l, err := heap.AcquireLock(ctx, c.vars[0], o)
	if message.CodeOf(err) == message.Canceled && c.s.streams.ctx.Err() != nil {
		return errStopping
	}
	if err != nil {
		return err
	}
	if err = c.r.Context().Err(); err == nil {
		err = c.json(http.StatusOK, acquiredLock{describeLock(l), l.Waited.Milliseconds()})
	}
	if err != nil && c.keyed == nil { // the caller is gone, and has no way to learn the token
		cleanup, cancel := context.WithTimeout(context.WithoutCancel(ctx), time.Second)
		defer cancel()
		_ = heap.ReleaseLock(cleanup, l.Name, l.Token) // otherwise it expires
	}
	return err
}

func (c *call) renewLock() error {
	got, release, err := c.members()
	if err != nil {
		return err
	}
	defer release()
	token, err := lockToken.bits(got)
	if err != nil {
		return err
	}
	ttl, err := lockTTL.duration(got, client.DefaultLockTTL, client.MinLockTTL, client.MaxLockTTL)
	if err != nil {
		return err
	}
	heap, err := c.heap(token, ttl)
	if err != nil {
		return err
	}
	ctx, cancel := c.context()
	defer cancel()
	if err := heap.RenewLock(ctx, c.vars[0], token, ttl); err != nil {
		return err
	}
	return c.json(http.StatusOK, lockTerm{c.vars[0], token, ttl.Milliseconds()})
}

func (c *call) releaseLock() error {
	token, err := strconv.ParseUint(c.query.Get("token"), 10, 64)
	if err != nil {
		return message.Errorf(message.InvalidArgument, "missing or invalid parameter token: add ?token= and the token that the acquisition returned")
	}
	if _, err := c.object(); err != nil {
		return err
	}
	heap, err := c.heap(token)
	if err != nil {
		return err
	}
	ctx, cancel := c.context()
	defer cancel()
	if err := heap.ReleaseLock(ctx, c.vars[0], token); err != nil {
		return err
	}
	c.answer.WriteHeader(http.StatusNoContent)
	return nil
}

// lockCheck reads a condition that requires a lock.
func lockCheck(got members) (x client.TxCheck, err error) {
	name, err := lockCondition[0].string(got)
	if err == nil && len(name) == 0 {
		err = message.Errorf(message.InvalidArgument, `"lock" is empty; give the name of the lock`)
	}
	if err == nil {
		x.Token, err = lockCondition[1].bits(got)
	}
	x.Lock = string(name)
	return x, err
}
