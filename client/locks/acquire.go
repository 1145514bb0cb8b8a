package locks

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"dmalloc/client/internal/idempotency"
	"dmalloc/client/internal/kv"
	"dmalloc/client/internal/rpc"
	"dmalloc/client/internal/scope"
	"dmalloc/message"
)

const (
	maxCleanups     = 1024             // abandoned acquisitions that are being undone; further ones are left to expire
	cleanupTimeout  = 10 * time.Second // outlasts an election
	withdrawalCheck = 2                // the check that fails in a withdrawal; an acquisition has only one
)

// AcquireLock takes a lock and returns its token. The caller must renew it; Heap.Lock does that by itself.
//
// If the lock is still held when o.Wait is over, the error is a [*HeldError]. Busy means that MaxWaiters calls are waiting. If ctx
// ends while the outcome is unknown, the client finds it out in the background and releases the lock. Under an idempotency key it
// leaves the lock for the retry instead.
func (lc LockClient) AcquireLock(ctx context.Context, name string, o Options) (Info, error) {
	begin := lc.shared.uptime.Exact()
	if err := cmp.Or(scope.Refuse(ctx), o.Check(name)); err != nil {
		return Info{}, err
	}
	if err := lc.supported(ctx); err != nil {
		return Info{}, err
	}
	ctx, leave, err := lc.shared.enter(ctx)
	if err != nil {
		return Info{}, err
	}
	defer leave()
	o.TTL, o.Holder = cmp.Or(o.TTL, DefaultTTL), cmp.Or(o.Holder, defaultHolder())
	a := &acquisition{Options: o, shared: lc.shared, store: lc.store, name: name, request: rand.Uint64(), begin: begin}
	if lc.store.Key() != nil {
		return a.runKeyed(ctx)
	}
	return a.run(ctx)
}

// acquisition is one call of AcquireLock.
type acquisition struct {
	Options
	shared  *shared
	store   *kv.Store
	name    string
	request uint64
	keyed   bool          // other attempts at the same request may run, on any node
	begin   time.Duration // on the clock of package boottime
	since   uint64        // the log index of its first read; a reply from a later entry is not that of an earlier attempt
	heldBy  Info          // the last holder that it saw
	sawFree bool          // the feed has reported a release, so it goes ahead of the leader's queue (LOCKQUEUE3)
}

func (a *acquisition) run(ctx context.Context) (Info, error) {
	if a.Wait >= 0 {
		if got, err := a.wait(ctx); !errors.Is(err, errWaitOver) {
			return got, err
		}
	}
	return a.try(ctx, nil)
}

// outcome is what the directory stores for an acquisition with an idempotency key.
type outcome struct {
	Info
	Refused bool
}

// runKeyed gives all attempts one outcome. The company's stored replies cannot do that alone, because the number of requests that an
// attempt sends depends on when the lock is released.
func (a *acquisition) runKeyed(ctx context.Context) (Info, error) {
	a.store, a.keyed = idempotency.Subkey(a.store, "lock"), true
	a.request = binary.LittleEndian.Uint64(a.store.Key().ID[:])
	first, found, err := idempotency.Recall[outcome](ctx, a.store, idempotency.ResultLabel)
	if !found && err == nil {
		var won uint64
		first, err = idempotency.PinResult(ctx, a.store, func() (outcome, error) {
			got, err := a.run(ctx)
			if message.CodeOf(err) == message.Taken {
				got, err = a.withdraw(ctx)
			}
			if errors.Is(err, errWithdrawn) {
				return outcome{cmp.Or(a.heldBy, Info{Name: a.name}), true}, nil
			}
			won = got.Token
			return outcome{Info: got}, err
		})
		if won != 0 && idempotency.IsCertain(err) && (first.Refused || first.Token != won) { // another attempt has answered otherwise
			a.abandon(true)
		}
	}
	switch {
	case err != nil:
		return Info{}, err
	case first.Refused:
		return Info{}, &HeldError{first.Info}
	}
	return first.Info, nil
}

// errWithdrawn means that some attempt at a keyed request has given up.
var errWithdrawn = errors.New("the request was withdrawn")

// withdraw keeps the other attempts from taking the lock after this one was refused. All attempts share their request numbers, so it
// spends the next unused one on a change that always fails, and they get that reply. It returns errWithdrawn unless one has won.
func (a *acquisition) withdraw(ctx context.Context) (Info, error) {
	for absent := keyOf(""); ; {
		switch reply, ok, err := change(ctx, a.store, absent, 0, message.Item{Kind: message.CheckKey, Key: absent, Value: 1}); {
		case err != nil:
			return Info{}, err
		case ok:
			return a.won(reply.ChangeReply().Version, a.begin), nil
		case reply.CheckFailure().Check == withdrawalCheck:
			return Info{}, errWithdrawn
		}
	}
}

// try acquires the lock or returns a *HeldError. refused, which may be nil, is called before it reads who holds the lock.
func (a *acquisition) try(ctx context.Context, refused func()) (Info, error) {
	key := keyOf(a.name)
	set := message.Item{Kind: message.SetKey, Key: key, Value: 1, Data: encode(a.request, a.Holder), TTL: millis(a.TTL)}
	for {
		sent := a.shared.uptime.Exact()
		delay := a.allowedDelay(ctx, sent)
		a.sawFree = false
		reply, ok, err := changeWithin(ctx, a.store, delay, key, 0, set)
		switch {
		case ok:
			return a.won(reply.ChangeReply().Version, sent), nil
		case message.CodeOf(err) == message.OutOfMemory:
			return Info{}, a.noSpace(ctx, err)
		case message.CodeOf(err) == message.TooOld: // the reply is gone, but the lock shows whether this request holds it
			if r, failed := read(ctx, a.store, a.name); failed == nil && r.Token != 0 && r.request == a.request {
				return a.won(r.Token, a.begin), nil
			}
			return Info{}, err
		case err != nil:
			if reply == nil && (!a.keyed || delay > 0) {
				a.abandon(!a.keyed && !plantedKept)
			}
			if !a.keyed && errors.Is(ctx.Err(), context.Canceled) {
				err = a.expired(ctx)
			}
			return Info{}, err
		case reply.CheckFailure().Check == withdrawalCheck:
			return Info{}, errWithdrawn
		case refused != nil:
			refused()
		}
		switch r, err := read(ctx, a.store, a.name); {
		case err != nil:
			return Info{}, err
		case r.Token == 0: // it was released meanwhile
		case r.request == a.request:
			return a.won(r.Token, a.begin), nil
		case a.mayBeReplay(reply, r.index): // the earlier attempt may have gone on and won, so the next step must be sent too
		default:
			a.heldBy = r.Info
			return Info{}, &HeldError{r.Info}
		}
	}
}

// allowedDelay returns how long the leader may queue a request. The caller counts the TTL from when the request was sent, and needs
// time to receive a refusal.
func (a *acquisition) allowedDelay(ctx context.Context, now time.Duration) time.Duration {
	if a.Waiting != nil || a.sawFree {
		return 0
	}
	delay := a.TTL / marginShare
	if a.Wait != 0 {
		delay = min(delay, (a.Wait-(now-a.begin))/2)
	}
	if deadline, ok := ctx.Deadline(); ok {
		delay = min(delay, time.Until(deadline)/2)
	}
	return max(delay, 0)
}

func (a *acquisition) expired(ctx context.Context) error {
	if errors.Is(context.Cause(ctx), errClosed) {
		return errClosed
	}
	return rpc.Expired(ctx, "waiting for lock "+message.Quote(a.name), "the lock was not acquired")
}

// noSpace explains why the company has refused a lock for lack of space.
func (a *acquisition) noSpace(ctx context.Context, refusal error) error {
	reserve := fmt.Sprintf("the reserve of %d locks is exhausted until some are released", message.ReservedLocks)
	if rpc.LearnNewestDirectory(ctx, a.store); a.store.Directory().Format() < message.LockReserveFormat {
		reserve = "locks have no reserve until you run `upgrade`"
	}
	if !message.IsDiskFull(refusal) {
		refusal = fmt.Errorf("company %s, which stores the locks, is full; nothing was changed; free some space in that company (`companies` shows its usage)", message.LockCompany)
	}
	return message.Errorf(message.OutOfMemory, "cannot acquire lock %s: %s, and %v", message.Quote(a.name), reserve, refusal)
}

// mayBeReplay reports whether a refusal may be the stored reply to an earlier attempt. readAt is the index of the read that followed.
// A replay takes a log entry of its own, so a refusal from the last entry is new.
func (a *acquisition) mayBeReplay(refusal *message.Message, readAt uint64) bool {
	a.since = cmp.Or(a.since, readAt)
	return a.keyed && refusal.Index <= a.since && refusal.Index < readAt
}

// won returns the result of a request that was sent at the given time.
func (a *acquisition) won(token uint64, sent time.Duration) Info {
	got := Info{Name: a.name, Token: token, Holder: a.Holder, Left: a.TTL}
	if !a.keyed { // an earlier attempt may have sent the request, at any time after the caller's first try
		got.Waited = sent - a.begin
	}
	return got
}

// abandon removes the request from the leader's queue in the background. With release, it frees the lock if the request has taken it.
func (a *acquisition) abandon(release bool) {
	s := a.shared
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.cleanups == maxCleanups {
		return
	}
	s.cleanups++
	s.workers.Go(func() {
		ctx, cancel := s.within(s.ctx, min(a.TTL, cleanupTimeout))
		defer cancel()
		// A read could overtake the abandoned request. A logged check is ordered after it.
		key := keyOf(a.name)
		if _, free, err := change(ctx, s.store, key, 0); err == nil && !free && release {
			if r, err := read(ctx, s.store, a.name); err == nil && r.Token != 0 && r.request == a.request {
				_, _, _ = change(ctx, s.store, key, r.Token, message.Item{Kind: message.DropKey, Key: key}) // otherwise it expires
			}
		}
		s.mu.Lock()
		defer s.mu.Unlock()
		s.cleanups--
	})
}
