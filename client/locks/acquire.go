package locks

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"dmalloc/internal/client/idempotency"
	"dmalloc/internal/client/kv"
	"dmalloc/internal/client/rpc"
	"dmalloc/internal/client/scope"
	"dmalloc/internal/command/basis"
	"dmalloc/internal/command/hold"
	"dmalloc/message"
)

// An acquisition sends one kind of request: a CHANGE that sets the lock's key if that is absent. The value includes an ID of the
// acquisition, so a read of the lock shows whether a request without a reply has taken it. The functions form layers:
//
//	runKeyed         only with an idempotency key: makes sure that a retry gets the same outcome
//	run              waits for the lock, and makes one last try when the wait is over
//	wait (queue.go)  calls try whenever it is this caller's turn, and the lock may be free
//	try              sends the request and, if it is refused, reads who holds the lock
//
// An attempt is one of the calls of AcquireLock that have the same idempotency key. Each attempt numbers its requests from the
// same start, and the company answers a number that it has seen before with its stored reply. An attempt therefore first gets
// the replies to the earlier attempts again (replays), and only then sends requests that are new.
//
// There are two ways to give up. withdraw makes the other attempts fail as this one has. abandon cleans up in the background
// after a request that may still be queued at the leader, or may have taken a lock that no caller knows of.

const (
	maxCleanups    = 1024             // abandoned acquisitions that are being undone; further ones are left to expire
	cleanupTimeout = 10 * time.Second // for undoing an acquisition, and for all of Close; it outlasts an election
	// withdrawalCheck is the position of the check that fails in a withdrawal (see withdraw). An acquisition has only one check,
	// so a refusal with this position can only be the stored reply to a withdrawal.
	withdrawalCheck = 2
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

	ctx, leave, err := lc.shared.enter(ctx) // lets Close interrupt this call, and wait for it
	if err != nil {
		return Info{}, err
	}
	defer leave()

	o.TTL = cmp.Or(o.TTL, DefaultTTL)
	o.Holder = cmp.Or(o.Holder, defaultHolder())
	a := &acquisition{
		Options: o,
		shared:  lc.shared,
		store:   lc.store,
		name:    name,
		request: rand.Uint64(),
		begin:   begin,
	}
	if lc.store.Key() != nil { // the request has an idempotency key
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
	request uint64        // the acquisition's ID, which is stored in the lock; random, or taken from the idempotency key
	keyed   bool          // it has an idempotency key, so other attempts may run, on any node
	begin   time.Duration // the uptime at which AcquireLock was called
	since   uint64        // the log index at which try first read the lock, or 0; set by mayBeReplay
	heldBy  Info          // the last holder that try saw, for the stored outcome of a refusal
	// sawFree is set by wait when the change feed has reported a release. The next request then allows no delay, so that it goes
	// ahead of the requests that the leader has queued.
	sawFree bool
	// wonAtOnce is set by try if the request with the first number has got the lock.
	wonAtOnce bool
}

// run waits for the lock, unless the options say NoWait. If the wait is over, it makes a last attempt, whose error names the holder.
func (a *acquisition) run(ctx context.Context) (Info, error) {
	if a.Wait >= 0 {
		got, err := a.wait(ctx)
		if !errors.Is(err, errWaitOver) {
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

// runKeyed runs an acquisition that has an idempotency key, and gives all its attempts one outcome, which the directory stores.
// The company's stored replies cannot do that alone, because the number of requests that an attempt sends depends on when the
// lock is released, and because a restore discards them.
//
// Neither reason applies if the very first request wins the lock, and the acquisition has a basis, which no retry can use after a
// restore. Every attempt then gets that request's stored reply, so the directory is not needed.
func (a *acquisition) runKeyed(ctx context.Context) (Info, error) {
	a.store = a.store.Subkey("lock") // gives the requests below a sequence of numbers of their own
	a.keyed = true
	a.request = binary.LittleEndian.Uint64(a.store.Key().ID[:]) // the same in all attempts, so each recognizes the others' lock

	// An earlier attempt may have finished. Asking only saves time, because attempts may also run concurrently.
	based := basis.From(ctx)
	if based == nil || based.Retry {
		first, found, err := idempotency.EarlierResult[outcome](ctx, a.store.Client)
		if found || err != nil {
			return first.result(err)
		}
	}

	own, err := a.decide(ctx)
	if based != nil && a.wonAtOnce {
		return own.result(err)
	}

	// Store this attempt's outcome, unless another attempt has been faster. first is the one that is stored.
	first, err := idempotency.StoreResult(ctx, a.store.Client, func() (outcome, error) { return own, err })

	// If another attempt has stored a different outcome first, no caller knows of this attempt's lock, so release it.
	won := !own.Refused && own.Token != 0
	overruled := first.Refused || first.Token != own.Token
	if won && idempotency.IsCertain(err) && overruled { // after an uncertain error, this attempt's outcome may be the stored one
		const release = true
		a.abandon(release)
	}
	return first.result(err)
}

// decide runs one attempt at a keyed acquisition, until it has the lock or has made sure that no other attempt will take it.
func (a *acquisition) decide(ctx context.Context) (outcome, error) {
	got, err := a.run(ctx)
	if message.CodeOf(err) == message.Taken { // the lock is held, and the wait is over
		got, err = a.withdraw(ctx)
	}
	if errors.Is(err, errWithdrawn) {
		return outcome{Info: cmp.Or(a.heldBy, Info{Name: a.name}), Refused: true}, nil
	}
	return outcome{Info: got}, err
}

// result converts o, and the error that came with it, to the result of AcquireLock.
func (o outcome) result(err error) (Info, error) {
	switch {
	case err != nil:
		return Info{}, err
	case o.Refused:
		return Info{}, &HeldError{o.Info}
	}
	return o.Info, nil
}

// errWithdrawn means that some attempt at a keyed request has given up.
var errWithdrawn = errors.New("the request was withdrawn")

// withdraw keeps the other attempts from taking the lock after this one was refused. All attempts share their request numbers,
// and the company answers each number with its first reply. withdraw spends the next unused number on a change that always
// fails, so the other attempts get that refusal. It returns errWithdrawn, unless another attempt has already won the lock with
// that number.
func (a *acquisition) withdraw(ctx context.Context) (Info, error) {
	absent := keyOf("")                                                        // no lock has the empty name
	alwaysFails := message.Item{Kind: message.CheckKey, Key: absent, Value: 1} // the key does not exist, so it is not at version 1
	for {
		// The CHANGE has two checks: that the key is absent, which passes, and then alwaysFails, at position withdrawalCheck.
		reply, ok, err := change(ctx, a.store, absent, kv.NoVersion, alwaysFails)
		switch {
		case err != nil:
			return Info{}, err
		case ok: // the stored reply to another attempt, which has won
			return a.won(reply.ChangeReply().Version, a.begin), nil
		case reply.CheckFailure().Check == withdrawalCheck:
			return Info{}, errWithdrawn
		}
		// This number was used by another attempt, which found the lock held. Try the next one.
	}
}

// try acquires the lock or returns a *HeldError. It repeats its request until it gets the lock, or sees another holder.
// onRefusal, which may be nil, is called after each refusal, before try reads who holds the lock.
func (a *acquisition) try(ctx context.Context, onRefusal func()) (Info, error) {
	key := keyOf(a.name)
	set := message.Item{
		Kind:  message.SetKey,
		Key:   key,
		Value: 1, // the number of the value's type
		Data:  encode(a.request, a.Holder),
		TTL:   millis(a.TTL),
	}
	for {
		sent := a.shared.uptime.Exact()
		delay := a.allowedDelay(ctx, sent)
		a.sawFree = false
		reply, ok, err := changeWithin(ctx, a.store, delay, key, kv.NoVersion, set)
		if ok {
			a.wonAtOnce = a.keyed && a.store.RequestsIssued() == 1
			return a.won(reply.ChangeReply().Version, sent), nil
		}
		if err != nil {
			return a.handleFailure(ctx, reply, err, delay)
		}
		if reply.CheckFailure().Check == withdrawalCheck { // a replay: another attempt has used this number to withdraw
			return Info{}, errWithdrawn
		}

		// The lock was held. Find out by whom.
		if onRefusal != nil {
			onRefusal()
		}
		r, err := read(ctx, a.store, a.name)
		switch {
		case err != nil:
			return Info{}, err
		case r.Token == 0: // it was released meanwhile, so try again
		case r.request == a.request: // an earlier attempt at this request has taken it
			return a.won(r.Token, a.begin), nil
		case a.mayBeReplay(reply, r.index):
			// That attempt may have gone on, and won or withdrawn with a later request number. Send the next one to find out.
		default:
			a.heldBy = r.Info
			return Info{}, &HeldError{r.Info}
		}
	}
}

// handleFailure returns the result of try after its request has failed with err. reply is nil if the outcome is unknown. delay is how
// long the leader was allowed to queue the request.
func (a *acquisition) handleFailure(ctx context.Context, reply *message.Message, err error, delay time.Duration) (Info, error) {
	switch message.CodeOf(err) {
	case message.OutOfMemory:
		return Info{}, a.noSpace(err)
	case message.TooOld: // the company no longer has its reply to this request, but the lock shows whether the request holds it
		r, readErr := read(ctx, a.store, a.name)
		if readErr == nil && a.holds(r) {
			return a.won(r.Token, a.begin), nil
		}
		return Info{}, err
	}

	// Without a reply, the request may have taken the lock, or may still be queued at the leader and take it later. An unkeyed
	// acquisition must undo both. A keyed one leaves the lock for its retry, and only has to get out of the leader's queue.
	outcomeUnknown := reply == nil && !hold.IsRefusal(err)
	mayBeQueued := delay > 0
	if outcomeUnknown && (!a.keyed || mayBeQueued) {
		release := !a.keyed && !plantedKept // plantedKept is an injected bug for tests: see plant.go
		a.abandon(release)
	}
	if !a.keyed && errors.Is(ctx.Err(), context.Canceled) {
		err = a.expired(ctx)
	}
	return Info{}, err
}

// holds reports whether the stored lock r is held by this request.
func (a *acquisition) holds(r record) bool {
	return r.Token != 0 && r.request == a.request
}

// allowedDelay returns how long the leader may queue a request while the lock is held. The delay is at most a tenth of the TTL,
// because the caller counts the TTL from when the request was sent. It is also at most half of the remaining wait, so that a
// refusal arrives in time.
func (a *acquisition) allowedDelay(ctx context.Context, now time.Duration) time.Duration {
	if a.Waiting != nil || a.sawFree { // the caller wants to hear of the holder at once, or the lock was just released
		return 0
	}
	delay := a.TTL / marginShare // a tenth
	if a.Wait != 0 {
		waitLeft := a.Wait - (now - a.begin)
		delay = min(delay, waitLeft/2)
	}
	if deadline, ok := ctx.Deadline(); ok {
		delay = min(delay, time.Until(deadline)/2)
	}
	return max(delay, 0)
}

// expired returns the error for an acquisition whose context has ended.
func (a *acquisition) expired(ctx context.Context) error {
	if errors.Is(context.Cause(ctx), errClosed) {
		return errClosed
	}
	return rpc.Expired(ctx, "waiting for lock "+message.Quote(a.name), "the lock was not acquired")
}

// noSpace explains why the company has refused a lock for lack of space.
func (a *acquisition) noSpace(refusal error) error {
	reserve := fmt.Sprintf("the reserve of %d locks is exhausted until some are released", message.ReservedLocks)
	if !message.IsNodeFull(refusal) {
		refusal = fmt.Errorf("company %s, which stores the locks, is full; nothing was changed; "+
			"free some space in that company (`companies` shows its usage)", message.LockCompany)
	}
	return message.Errorf(message.OutOfMemory, "cannot acquire lock %s: %s, and %v", message.Quote(a.name), reserve, refusal)
}

// mayBeReplay reports whether a refusal may be the stored reply to an earlier attempt. readAt is the log index of the read that
// followed it. The first call records that index in a.since.
//
// refusal.Index is the log entry that first produced the refusal. It counts as new in two cases:
//
//   - It is above a.since, so the refusal was produced while this attempt was running.
//   - It has reached readAt. A repeated request takes a log entry of its own, so a replay is always older than the next read.
func (a *acquisition) mayBeReplay(refusal *message.Message, readAt uint64) bool {
	a.since = cmp.Or(a.since, readAt)
	return a.keyed && refusal.Index <= a.since && refusal.Index < readAt
}

// won returns the result of an acquisition that has got the lock. sent is a time at or before which its request was sent.
func (a *acquisition) won(token uint64, sent time.Duration) Info {
	got := Info{Name: a.name, Token: token, Holder: a.Holder, Left: a.TTL}
	if !a.keyed { // with a key, Waited stays 0, because an earlier attempt may have taken the lock before this call began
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
		a.undo(ctx, release)

		s.mu.Lock()
		defer s.mu.Unlock()
		s.cleanups--
	})
}

// undo does the work of abandon. It ignores errors, because a lock that is not released expires.
func (a *acquisition) undo(ctx context.Context, release bool) {
	store := a.shared.store
	key := keyOf(a.name)

	// Check whether the lock is free, with a CHANGE that changes nothing. A read could overtake the abandoned request, whereas
	// this check goes through the log, and so is ordered after it.
	_, free, err := change(ctx, store, key, kv.NoVersion)
	if err != nil || free || !release {
		return
	}
	r, err := read(ctx, store, a.name)
	if err == nil && a.holds(r) {
		_, _, _ = change(ctx, store, key, r.Token, message.Item{Kind: message.DropKey, Key: key})
	}
}
