package repl

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"time"

	"dmalloc/client"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
	"dmalloc/repl/internal/format"
)

// Locks is what the shell needs of locks. A Heap without it answers unsupported.
type Locks interface {
	Lock(ctx context.Context, name string, o client.LockOptions) (*client.Lock, error)
	ReleaseLock(ctx context.Context, name string, token uint64) error
	RequireLock(tx context.Context, name string, token uint64) error
	GetLock(ctx context.Context, name string) (client.LockInfo, error)
	Locks(ctx context.Context, from string, limit int) (all []client.LockInfo, next string, err error)
}

func lockVerbs() []verb {
	return []verb{
		{name: "lock", whole: true, yields: true, long: true, forms: []string{"LOCK [--ttl TTL] [--wait DURATION] [--holder HOLDER]"}, run: (*Shell).lock, effects: []effect{noChange},
			does: "acquire a lock, and hold it until `unlock`",
			more: "The shell renews the lock, and releases it on exit. If the shell dies, the lock expires after its TTL (default 10s). Without --wait, the command fails if the lock is held. " +
				"Every transaction that the shell begins while it has a lock commits only if the lock is still held. Changes outside transactions are not checked.",
			examples: []string{"lock migration", "lock deploy --wait 1m --ttl 30s --holder alice"}},
		{name: "unlock", whole: true, yields: true, forms: []string{"LOCK [--token TOKEN]"}, run: (*Shell).unlock, effects: []effect{noChange},
			does:     "release a lock",
			more:     "To release a lock that another client holds, give the token that `locks` shows. That client finds out at its next renewal or transaction.",
			examples: []string{"unlock migration", "unlock deploy --token 812"}},
		{name: "locks", whole: true, yields: true, long: true, forms: []string{"[LOCK]"}, run: (*Shell).listLocks, effects: []effect{noChange},
			does:     "list the held locks, their holders and time left",
			examples: []string{"locks", "locks deploy"}},
	}
}

// heldLock is a lock that this shell has acquired and not yet unlocked. It may have been lost.
type heldLock struct {
	*client.Lock
	silence func() bool // cancels the notice of its loss
}

// ownLocks are the locks of a shell, by name.
type ownLocks map[string]*heldLock

func (s *Shell) lockService() (Locks, error) {
	if l, ok := s.opt.Heap.(Locks); ok {
		return l, nil
	}
	return nil, message.Errorf(message.Unsupported, "this shell does not support locks")
}

// lockOptions converts the options of `lock`.
func lockOptions(c *call) (o client.LockOptions, err error) {
	holder, _ := c.option("--holder")
	o.Holder = holder.text
	for _, x := range []struct {
		name  string
		to    *time.Duration
		least time.Duration
	}{{"--ttl", &o.TTL, client.MinLockTTL}, {"--wait", &o.Wait, 0}} {
		if w, given := c.option(x.name); given {
			if *x.to, err = time.ParseDuration(w.text); err != nil || *x.to < x.least || *x.to > client.MaxLockTTL {
				return o, message.Errorf(message.InvalidArgument, "invalid %s %s: expected a duration from %v to %v, such as 30s", x.name, message.Quote(w.text), x.least, client.MaxLockTTL)
			}
		}
	}
	if o.Wait == 0 {
		o.Wait = client.NoWait
	}
	return o, nil
}

// tokenOption returns the value of --token, or 0 without one.
func tokenOption(c *call) (uint64, error) {
	w, given := c.option("--token")
	token, err := strconv.ParseUint(w.text, 10, 64)
	if given && (err != nil || token == 0) {
		return 0, message.Errorf(message.InvalidArgument, "invalid token %s: expected the number that `lock` or `locks` printed", message.Quote(w.text))
	}
	return token, nil
}

func (s *Shell) lock(c *call) (result, error) {
	name := c.args[0].text
	service, unsupported := s.lockService()
	o, err := lockOptions(c)
	switch old := stateOf[ownLocks](s)[name]; {
	case err != nil || unsupported != nil:
		return result{}, cmp.Or(err, unsupported)
	case s.begun != nil:
		return result{}, apart("acquire a lock")
	case s.watching:
		return result{}, message.Errorf(message.InvalidArgument, "`watch` cannot acquire a lock; use `lock --wait` to wait for one")
	case old != nil && old.Context().Err() == nil:
		return result{}, message.Errorf(message.Taken, "this shell already holds lock %s, with token %d", message.Quote(name), old.Token())
	case old != nil: // it was given up for lost, but may not have expired yet
		ctx, cancel := c.once()
		_ = old.Unlock(ctx)
		cancel()
	}
	defer c.meter.resume()
	o.Waiting = func(held client.LockInfo) {
		c.meter.pause() // the note explains the wait
		s.con.say(format.Gray, fmt.Sprintf("note: %v; waiting", &client.LockHeldError{Info: held}))
	}
	ctx, cancel := context.WithTimeout(c.ctx, max(o.Wait, 0)+s.timeout)
	defer cancel()
	l, err := service.Lock(ctx, name, o)
	if message.CodeOf(err) == message.Taken && o.Wait == client.NoWait {
		err = fmt.Errorf("%w; to wait for it, add --wait DURATION", err)
	}
	if err != nil {
		return result{}, err
	}
	stateOf[ownLocks](s)[name] = &heldLock{l, context.AfterFunc(l.Context(), func() { s.con.say(format.Yellow, "warning: "+context.Cause(l.Context()).Error()) })}
	return result{text: fmt.Sprintf("locked %s with token %d\n", name, l.Token()),
		fields: []field{{"name", name}, {"token", format.Plain(l.Token())}, {"ms_left", l.Left().Milliseconds()}}}, nil
}

func (s *Shell) unlock(c *call) (result, error) {
	name := c.args[0].text
	service, unsupported := s.lockService()
	token, err := tokenOption(c)
	switch own := stateOf[ownLocks](s)[name]; {
	case err != nil || unsupported != nil:
		return result{}, cmp.Or(err, unsupported)
	case s.begun != nil:
		return result{}, apart("release a lock")
	case own != nil && (token == 0 || token == own.Token()):
		own.silence()
		delete(stateOf[ownLocks](s), name)
		token, err = own.Token(), own.Unlock(c.ctx)
	case token != 0:
		err = service.ReleaseLock(c.ctx, name, token)
	default:
		var held client.LockInfo
		if held, err = service.GetLock(c.ctx, name); err == nil {
			err = message.Errorf(message.Taken, "lock %s is held by %s, not by this shell; to release it anyway, add --token %d", message.Quote(name), message.Quote(held.Holder), held.Token)
		}
	}
	return result{text: "unlocked " + name + "\n", fields: []field{{"name", name}, {"token", format.Plain(token)}}}, err
}

// mostLocksListed bounds the memory of `locks` (REPL6).
const mostLocksListed = 100 * client.MaxLockList

func (s *Shell) listLocks(c *call) (result, error) {
	type row struct {
		Name   string `json:"name"`
		Token  uint64 `json:"token,string"`
		Holder string `json:"holder"`
		LeftMS int64  `json:"ms_left"`
	}
	service, err := s.lockService()
	if err != nil {
		return result{}, err
	}
	all := []row{}
	r := result{columns: []string{"name", "token", "holder", "ms_left"}, right: []bool{false, true, false, true}, empty: "no locks are held"}
	for from, more := "", true; more; more = from != "" && len(all) < mostLocksListed {
		ctx, cancel := c.once()
		page := make([]client.LockInfo, 1)
		if len(c.args) > 0 {
			page[0], err = service.GetLock(ctx, c.args[0].text)
		} else {
			page, from, err = service.Locks(ctx, from, 0)
		}
		if cancel(); err != nil {
			return result{}, err
		}
		for _, l := range page {
			all = append(all, row{l.Name, l.Token, l.Holder, l.Left.Milliseconds()})
			r.rows = append(r.rows, []string{l.Name, format.Plain(l.Token), l.Holder, format.Plain(uint64(l.Left.Milliseconds()))})
		}
		if r.bad = nil; from != "" {
			r.bad = message.Errorf(message.OutOfBounds, "only the first %d locks are shown; GET /v1/locks lists all of them", len(all))
		}
	}
	r.fields = []field{{"locks", all}}
	return r, nil
}

// lockNames lists names for completion.
func lockNames(ctx context.Context, h Heap) ([]string, error) {
	service, ok := h.(Locks)
	if !ok {
		return nil, nil
	}
	all, _, err := service.Locks(ctx, "", 0)
	simple := slices.DeleteFunc(all, func(l client.LockInfo) bool {
		return quoted(l.Name) != l.Name || format.Escape(l.Name, false) != l.Name
	})
	return format.Map(simple, func(l client.LockInfo) string { return l.Name }), err
}

// requireLocks makes the transaction that `begin` has opened depend on the shell's locks, and on the one in its options. If that
// fails, the transaction stays open and cannot commit. Otherwise a script's next commands would run without the lock.
func (s *Shell) requireLocks(c *call) (err error) {
	name, named := c.option("--lock")
	if !named && len(stateOf[ownLocks](s)) == 0 && !c.flag("--token") {
		return nil
	}
	defer func() {
		if err != nil {
			s.begun.failed, s.begun.crashed = "begin", true
			err = fmt.Errorf("%w; the transaction is open but cannot commit, so run `abort`", err)
		}
	}()
	service, unsupported := s.lockService()
	token, err := tokenOption(c)
	tx, ended := s.begun.tx.Tx(c.ctx)
	switch err = cmp.Or(err, unsupported, ended); {
	case err != nil:
	case token != 0 && !named:
		err = message.Errorf(message.InvalidArgument, "--token requires --lock")
	case token != 0:
		err = service.RequireLock(tx, name.text, token)
	case named && stateOf[ownLocks](s)[name.text] == nil:
		err = message.Errorf(message.InvalidArgument, "this shell does not hold lock %s, and no --token was given", message.Quote(name.text))
	}
	for _, own := range slices.Sorted(maps.Keys(stateOf[ownLocks](s))) {
		if err == nil {
			err = service.RequireLock(tx, own, stateOf[ownLocks](s)[own].Token())
		}
	}
	return err
}

// unlockAll releases the locks of a shell that ends.
func (s *Shell) unlockAll() {
	ctx, cancel := context.WithTimeout(context.Background(), abandonTime)
	defer cancel()
	err := wait.Each(slices.Collect(maps.Values(stateOf[ownLocks](s))), func(l *heldLock) error {
		l.silence()
		if err := l.Unlock(ctx); !errors.Is(err, client.ErrLockLost) {
			return err
		}
		return nil
	})
	if clear(stateOf[ownLocks](s)); err != nil {
		s.con.say(format.Yellow, "warning: cannot release a lock, which will expire instead: "+err.Error())
	}
}
