package locks

import (
	"cmp"
	"context"
	"net"
	"net/http"
	"strconv"
	"time"

	"dmalloc/client"
	"dmalloc/internal/server/web"
	"dmalloc/internal/server/web/internal/input"
	"dmalloc/internal/server/web/internal/jsonschema"
	"dmalloc/message"
)

// Feature returns the package's routes and their schemas.
func Feature() web.Feature {
	return web.Feature{
		Routes: lockRoutes(),
		PathParams: map[string]web.PathParam{
			"{lock}": {
				Schema: jsonschema.Schema{"type": "string", "minLength": 1, "maxLength": client.MaxLockName},
				About:  "the lock's name: any text without control characters",
			},
		},
		TypeNames: map[string]string{
			"locks.heldLock":     "Lock",
			"locks.lockList":     "LockList",
			"locks.acquiredLock": "AcquireLockResult",
			"locks.lockTerm":     "RenewLockResult",
		},
	}
}

// maxLockWait is how long one request may wait for a lock.
const maxLockWait = 5 * time.Minute

// lockTerm is the response to a renewal.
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

// acquiredLock is the response to an acquisition. The lock lasts at least until waited_ms + ms_left after the request was sent.
type acquiredLock struct {
	heldLock
	WaitedMS int64 `json:"waited_ms"`
}

type lockList struct {
	Locks []heldLock `json:"locks"`
	Next  string     `json:"next,omitempty"`
}

func describeLock(l client.LockInfo) heldLock {
	term := lockTerm{Name: l.Name, Token: l.Token, LeftMS: l.Left.Milliseconds()}
	return heldLock{lockTerm: term, Holder: l.Holder}
}

var (
	lockTTL = input.Field{
		Name:  "ttl",
		Kind:  input.Duration,
		About: "how long the lock lasts unless it is renewed, from 100ms to 24h (default 10s)",
	}
	lockWait = input.Field{
		Name:  "wait",
		Kind:  input.Duration,
		About: "how long to wait if the lock is held, up to 5m (default 0s). It is added to the request's timeout",
	}
	lockHolder = input.Field{
		Name:  "holder",
		Kind:  input.Text,
		About: "who holds the lock, for people to read (default: the caller's IP address)",
	}
	lockToken = input.Field{
		Name:     "token",
		Kind:     input.Word,
		Required: true,
		Example:  `"100"`,
		About:    "the token that the acquisition returned",
	}
)

// lockRoutes returns the routes. With web.ScopeFull, a route needs an access token that has at least its Role and is not limited
// to scopes. Codes lists the errors that are particular to a route.
func lockRoutes() []web.Route {
	lost := []message.Code{message.Fenced, message.Unsupported} // Fenced: the token no longer holds the lock
	return []web.Route{
		{
			Method: "GET",
			Path:   "/v1/locks",
			Name:   "listLocks",
			About:  "list the held locks in the order of their names",
			Scope:  web.ScopeFull,
			Role:   message.ReadOnly,
			Query: []web.Param{
				{Name: "from", About: "the name to start at, such as the next field of the previous page"},
				{Name: "limit", About: "the maximum number of locks, up to 1000 (the default)"},
			},
			Status:  http.StatusOK,
			Codes:   []message.Code{message.Unsupported},
			Handler: web.Listing(web.Handle(decodeLimit, listLocks)),
		},
		{
			Method:  "GET",
			Path:    "/v1/locks/{lock}",
			Name:    "getLock",
			About:   "show who holds a lock, and the time left",
			Scope:   web.ScopeFull,
			Role:    message.ReadOnly,
			Status:  http.StatusOK,
			Codes:   []message.Code{message.Missing, message.Unsupported},
			Handler: web.HandleSimple(getLock),
		},
		{
			Method:  "POST",
			Path:    "/v1/locks/{lock}",
			Name:    "acquireLock",
			About:   "acquire a lock and get its fencing token. If the lock is held, the error has the fields holder and ms_left",
			Scope:   web.ScopeFull,
			Role:    message.ReadWrite,
			Keyed:   true,
			Basis:   true,
			Body:    []input.Field{lockTTL, lockWait, lockHolder},
			Status:  http.StatusOK,
			Codes:   []message.Code{message.Taken, message.OutOfMemory, message.Unsupported},
			Handler: web.Handle(decodeAcquire, acquireLock),
		},
		{
			Method:  "PUT",
			Path:    "/v1/locks/{lock}",
			Name:    "renewLock",
			About:   "renew a lock, so that it expires ttl from now",
			Scope:   web.ScopeFull,
			Role:    message.ReadWrite,
			Keyed:   true,
			Body:    []input.Field{lockToken, lockTTL},
			Status:  http.StatusOK,
			Codes:   lost,
			Handler: web.Handle(decodeRenew, renewLock),
		},
		{
			Method:  "DELETE",
			Path:    "/v1/locks/{lock}",
			Name:    "releaseLock",
			About:   "release a lock",
			Scope:   web.ScopeFull,
			Role:    message.ReadWrite,
			Keyed:   true,
			Query:   []web.Param{{Name: "token", About: "the token that the acquisition returned; required"}},
			Status:  http.StatusNoContent,
			Codes:   lost,
			Handler: web.Handle(decodeToken, releaseLock),
		},
	}
}

func decodeLimit(d *web.Decoder) int {
	return int(d.QueryNumber("limit", client.MaxLockList, 1, client.MaxLockList))
}

func listLocks(ctx context.Context, c *web.Call, h web.Heap, limit int) (lockList, error) {
	all, next, err := h.Locks(ctx, c.Query.Get("from"), limit)
	out := lockList{make([]heldLock, len(all)), next}
	for i, l := range all {
		out.Locks[i] = describeLock(l)
	}
	return out, err
}

func getLock(ctx context.Context, c *web.Call, h web.Heap) (heldLock, error) {
	l, err := h.GetLock(ctx, c.Vars[0])
	return describeLock(l), err
}

func decodeAcquire(d *web.Decoder) client.LockOptions {
	d.AllowEmptyBody()
	o := client.LockOptions{
		TTL:    d.Duration("ttl", client.MinLockTTL, client.MaxLockTTL),
		Wait:   d.Duration("wait", 0, maxLockWait),
		Holder: d.Text("holder"),
	}
	d.BindKey(o.TTL, o.Wait, o.Holder)
	d.Timeout += o.Wait // waiting for the lock does not count against the request's timeout
	return o
}

func acquireLock(ctx context.Context, c *web.Call, h web.Heap, o client.LockOptions) (acquiredLock, error) {
	address, _, _ := net.SplitHostPort(c.R.RemoteAddr)
	o.Holder = cmp.Or(o.Holder, address, "http")

	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	if o.Wait == 0 {
		o.Wait = client.NoWait // to the client, 0 means "until the context ends"
	} else {
		// A waiting request counts toward the limit of streams, and not that of requests. Otherwise waiters could crowd out the
		// request that releases their lock.
		if !c.BecomeStream() {
			return acquiredLock{}, message.Errorf(message.Busy,
				"this node has reached its limit of %d streams and waiting requests; nothing was changed; retry later or try another node",
				c.Config().Limits.Streams)
		}
		defer context.AfterFunc(c.Stopping(), cancel)() // ends the wait when the server shuts down
	}

	var l client.LockInfo
	err := c.OnBasis(ctx, nil, func(ctx context.Context) (err error) {
		l, err = h.AcquireLock(ctx, c.Vars[0], o)
		return err
	})
	if message.CodeOf(err) == message.Canceled && c.Stopping().Err() != nil {
		err = web.ErrStopping
	}

	// The server calls Undo if it cannot deliver the response. The caller can then learn the token only by retrying with an
	// Idempotency-Key. Without a key, nobody could release the lock, so Undo does.
	c.Undo = func() {
		if key, _ := c.IdempotencyKey(); key != "" {
			return
		}
		cleanup, cancel := context.WithTimeout(context.WithoutCancel(ctx), time.Second)
		defer cancel()
		_ = h.ReleaseLock(cleanup, l.Name, l.Token) // if that fails, the lock expires
	}
	return acquiredLock{describeLock(l), l.Waited.Milliseconds()}, err
}

type renewRequest struct {
	token uint64
	ttl   time.Duration
}

func decodeRenew(d *web.Decoder) renewRequest {
	token := d.Uint("token")
	ttl := d.Duration("ttl", client.MinLockTTL, client.MaxLockTTL)
	in := renewRequest{token, cmp.Or(ttl, client.DefaultLockTTL)}
	d.BindKey(in.token, in.ttl)
	return in
}

func renewLock(ctx context.Context, c *web.Call, h web.Heap, in renewRequest) (lockTerm, error) {
	term := lockTerm{Name: c.Vars[0], Token: in.token, LeftMS: in.ttl.Milliseconds()}
	return term, h.RenewLock(ctx, c.Vars[0], in.token, in.ttl)
}

func decodeToken(d *web.Decoder) uint64 {
	token, err := strconv.ParseUint(d.Query.Get("token"), 10, 64)
	if err != nil {
		d.Invalidf("missing or invalid parameter token: add ?token= and the token that the acquisition returned")
	}
	web.NoBody(d)
	return token
}

func releaseLock(ctx context.Context, c *web.Call, h web.Heap, token uint64) (web.None, error) {
	return web.None{}, h.ReleaseLock(ctx, c.Vars[0], token)
}
