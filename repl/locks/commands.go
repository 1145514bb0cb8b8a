package locks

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
	"dmalloc/internal/client/api"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
	"dmalloc/repl"
	"dmalloc/repl/internal/format"
)

func lockVerbs() []repl.Verb {
	return []repl.Verb{
		{
			Name:           "lock",
			NoAbbreviation: true,
			Long:           true,
			Forms:          []string{"LOCK [--ttl TTL] [--wait DURATION] [--holder HOLDER]"},
			Run:            lock,
			Effects:        []repl.Effect{repl.NoChange},
			Does:           "acquire a lock, and hold it until `unlock`",
			More: "The shell renews the lock, and releases it on exit. If the shell dies, the lock expires after its TTL " +
				"(default 10s). Without --wait, the command fails if the lock is held. " +
				"Every transaction that the shell begins while it has a lock commits only if the lock is still held. " +
				"Any other change starts only after the cluster has confirmed the lock, and is stopped if the lock is lost. " +
				"A script that has failed to acquire a lock changes no data until its `unlock`. `lock ls` lists the locks; to acquire a lock named ls, " +
				"quote the name.",
			Examples: []string{"lock migration", "lock deploy --wait 1m --ttl 30s --holder alice"},
		},
		{
			Name:           "unlock",
			NoAbbreviation: true,
			Forms:          []string{"LOCK [--token TOKEN]"},
			Run:            unlock,
			Effects:        []repl.Effect{repl.NoChange},
			Does:           "release a lock",
			More: "To release a lock that another client holds, give the token that `locks` shows. That client finds out at " +
				"its next renewal or transaction.",
			Examples: []string{"unlock migration", "unlock deploy --token 812"},
		},
		{
			Name:           "locks",
			NoAbbreviation: true,
			Long:           true,
			Forms:          []string{"[LOCK]"},
			Run:            repl.Partial(listLocks),
			Effects:        []repl.Effect{repl.NoChange},
			Does:           "list the held locks, their holders and time left",
			Examples:       []string{"locks", "locks deploy"},
		},
	}
}

// heldLock is a lock that this shell has acquired and not yet unlocked. It may have been lost, for example because it could not
// be renewed in time. The lock's Context has ended then.
type heldLock struct {
	*client.Lock
	stopWarning func() bool // cancels the notice of its loss
	gone        bool        // the cluster has denied the lock, which its Context learns only at the next renewal
}

func (l *heldLock) isLost() bool { return l.gone || l.Context().Err() != nil }

// ownLocks are the locks of a shell, by name.
type ownLocks map[string]*heldLock

// lockOptions converts the options of `lock`.
func lockOptions(c *repl.Call) (o client.LockOptions, err error) {
	holder, _ := c.Option("--holder")
	o.Holder = holder.Text

	if w, given := c.Option("--ttl"); given {
		if o.TTL, err = parseLockDuration("--ttl", w.Text, client.MinLockTTL); err != nil {
			return o, err
		}
	}
	if w, given := c.Option("--wait"); given {
		if o.Wait, err = parseLockDuration("--wait", w.Text, 0); err != nil {
			return o, err
		}
	}
	o.Wait = cmp.Or(o.Wait, client.NoWait) // the shell waits only if --wait asks for it
	return o, nil
}

// parseLockDuration parses the value of an option, which must be between minimum and client.MaxLockTTL.
func parseLockDuration(option, value string, minimum time.Duration) (time.Duration, error) {
	d, err := message.ParseDuration(value)
	if err != nil || d < minimum || d > client.MaxLockTTL {
		return d, message.Errorf(message.InvalidArgument,
			"invalid %s %s: expected a duration from %v to %v, such as 30s",
			option, message.Quote(value), minimum, client.MaxLockTTL)
	}
	return d, nil
}

// tokenOption returns the value of --token, or 0 without one.
func tokenOption(c *repl.Call) (uint64, error) {
	w, given := c.Option("--token")
	token, err := strconv.ParseUint(w.Text, 10, 64)
	if given && (err != nil || token == 0) {
		return 0, message.Errorf(message.InvalidArgument,
			"invalid token %s: expected the number that `lock` or `locks` printed", message.Quote(w.Text))
	}
	return token, nil
}

// lock is the command `lock`.
func lock(s *repl.Shell, c *repl.Call) (repl.Result, error) {
	name := c.Args[0].Text
	o, err := lockOptions(c)
	old := repl.StateOf[ownLocks](s)[name] // from an earlier `lock` of this name
	switch {
	case err != nil:
		return repl.Result{}, err
	case s.Tx != nil:
		return repl.Result{}, repl.NotInTransaction("acquire a lock")
	case s.Watching: // the command runs under `watch`
		return repl.Result{}, message.Errorf(message.InvalidArgument,
			"`watch` cannot acquire a lock; use `lock --wait` to wait for one")
	case old != nil && !old.isLost():
		return repl.Result{}, message.Errorf(message.Taken,
			"this shell already holds lock %s, with token %d", message.Quote(name), old.Token())
	case old != nil: // the shell has lost this lock, but the cluster may not have expired it yet, so release it first
		old.stopWarning()
		ctx, cancel := c.RequestContext()
		_ = old.Unlock(ctx)
		cancel()
	}

	defer c.Progress.Resume()
	o.Waiting = func(held client.LockInfo) { // called if another client holds the lock
		c.Progress.Pause() // the note explains the wait
		s.Console.Say(format.Gray, fmt.Sprintf("note: %v; waiting", &client.LockHeldError{Info: held}))
	}
	ctx, cancel := context.WithTimeout(c.Ctx, max(o.Wait, 0)+s.Timeout) // NoWait is negative
	defer cancel()
	l, err := s.Options.Heap.Lock(ctx, name, o)
	if message.CodeOf(err) == message.Taken && o.Wait == client.NoWait {
		err = fmt.Errorf("%w; to wait for it, add --wait DURATION", err)
	}
	if err != nil {
		return repl.Result{}, err
	}

	forgetMissing(s, name)

	// Warn the user if the lock is lost later.
	stopWarning := context.AfterFunc(l.Context(), func() {
		s.Console.Say(format.Yellow, "warning: "+context.Cause(l.Context()).Error())
	})
	repl.StateOf[ownLocks](s)[name] = &heldLock{Lock: l, stopWarning: stopWarning}
	return repl.Result{
		Text:   fmt.Sprintf("locked %s with token %d\n", name, l.Token()),
		Fields: []repl.Field{{"name", name}, {"token", format.Plain(l.Token())}, {"ms_left", l.Left().Milliseconds()}},
	}, nil
}

// unlock is the command `unlock`. It releases a lock of this shell, or another client's lock if it is given that lock's token.
func unlock(s *repl.Shell, c *repl.Call) (repl.Result, error) {
	name := c.Args[0].Text
	token, err := tokenOption(c)
	own := repl.StateOf[ownLocks](s)[name]
	switch {
	case err != nil:
		return repl.Result{}, err
	case s.Tx != nil:
		return repl.Result{}, repl.NotInTransaction("release a lock")
	}

	forgetMissing(s, name)
	switch {
	case own != nil && (token == 0 || token == own.Token()):
		own.stopWarning()
		delete(repl.StateOf[ownLocks](s), name)
		token = own.Token()
		wasLost := own.isLost()
		err = own.Unlock(c.Ctx)
		if wasLost || err != nil { // a restore keeps the lock, under a new token
			err = cmp.Or(stillHeld(c.Ctx, s, name, token), err)
		}
	case token != 0:
		err = s.Options.Heap.ReleaseLock(c.Ctx, name, token)
	default: // find out who holds it, for the error
		var held client.LockInfo
		held, err = s.Options.Heap.GetLock(c.Ctx, name)
		if err == nil {
			err = message.Errorf(message.Taken,
				"lock %s is held by %s, not by this shell; to release it anyway, add --token %d",
				message.Quote(name), message.Quote(held.Holder), held.Token)
		}
	}

	return repl.Result{Text: "unlocked " + name + "\n", Fields: []repl.Field{{"name", name}, {"token", format.Plain(token)}}}, err
}

// stillHeld returns an error if a lock that this shell has lost is held with another token than its own.
func stillHeld(ctx context.Context, s *repl.Shell, name string, own uint64) error {
	held, err := s.Options.Heap.GetLock(ctx, name)
	if err != nil || held.Token == own {
		return nil
	}
	return message.Errorf(message.Conflict,
		"this shell has lost lock %s, which is now held by %s with another token; to release it anyway, add --token %d",
		message.Quote(name), message.Quote(held.Holder), held.Token)
}

// maxLocksListed bounds the memory of `locks` (REPL6).
const maxLocksListed = 100 * client.MaxLockList

// listLocks is the command `locks`.
func listLocks(s *repl.Shell, c *repl.Call) (repl.Result, error) {
	type row struct {
		Name   string `json:"name"`
		Token  uint64 `json:"token,string"`
		Holder string `json:"holder"`
		LeftMS int64  `json:"ms_left"`
	}

	all := []row{}
	r := repl.Result{
		Columns: []string{"name", "token", "holder", "ms_left"},
		Right:   []bool{false, true, false, true},
		Empty:   "no locks are held",
	}
	from := "" // the name at which the next page begins
	for {
		ctx, cancel := c.RequestContext()
		var err error
		page := make([]client.LockInfo, 1) // `locks LOCK` has one page, with that lock
		if len(c.Args) > 0 {
			page[0], err = s.Options.Heap.GetLock(ctx, c.Args[0].Text)
		} else {
			page, from, err = s.Options.Heap.Locks(ctx, from, 0) // a limit of 0 selects the largest page
		}
		cancel()
		if err != nil {
			return repl.Result{}, err
		}

		for _, l := range page {
			leftMS := l.Left.Milliseconds()
			all = append(all, row{l.Name, l.Token, l.Holder, leftMS})
			r.Rows = append(r.Rows, []string{l.Name, format.Plain(l.Token), l.Holder, format.Plain(uint64(leftMS))})
		}
		if from == "" {
			break
		}
		if len(all) >= maxLocksListed {
			r.Failure = message.Errorf(message.OutOfBounds,
				"only the first %d locks are shown; GET /v1/locks lists all of them", len(all))
			break
		}
	}

	r.Fields = []repl.Field{{"locks", all}}
	return r, nil
}

// lockNames lists names for completion. It omits those that would need quotes or escapes.
func lockNames(ctx context.Context, h api.Heap) ([]string, error) {
	all, _, err := h.Locks(ctx, "", 0) // only the first page
	simple := slices.DeleteFunc(all, func(l client.LockInfo) bool {
		return repl.QuoteWord(l.Name) != l.Name || format.Escape(l.Name, false) != l.Name
	})
	return format.Map(simple, func(l client.LockInfo) string { return l.Name }), err
}

// requireLocks is called by `begin`. It makes the new transaction depend on the shell's locks, and on the one that the options
// --lock and --token of `begin` name. If that fails, the transaction stays open but cannot commit, so that a script's next
// commands do not run without the lock.
func requireLocks(s *repl.Shell, c *repl.Call) (err error) {
	name, named := c.Option("--lock")
	if !named && len(repl.StateOf[ownLocks](s)) == 0 && !c.Flag("--token") {
		return nil
	}
	defer func() {
		if err != nil {
			s.Tx.Failed = "begin" // the command that has failed in the transaction
			s.Tx.Crashed = true   // makes `commit` abort without asking
			err = fmt.Errorf("%w; the transaction is open but cannot commit, so run `abort`", err)
		}
	}()

	token, err := tokenOption(c)
	tx, txErr := s.Tx.Transaction.Tx(c.Ctx) // the client's transaction, which is also a context
	err = cmp.Or(err, txErr)
	if err != nil {
		return err
	}

	// Require the lock that the options name, and then the shell's own locks.
	switch {
	case token != 0 && !named:
		err = message.Errorf(message.InvalidArgument, "--token requires --lock")
	case token != 0:
		err = s.Options.Heap.RequireLock(tx, name.Text, token)
	case named && repl.StateOf[ownLocks](s)[name.Text] == nil:
		err = message.Errorf(message.InvalidArgument,
			"this shell does not hold lock %s, and no --token was given", message.Quote(name.Text))
	}
	for _, own := range slices.Sorted(maps.Keys(repl.StateOf[ownLocks](s))) {
		if err == nil {
			err = s.Options.Heap.RequireLock(tx, own, repl.StateOf[ownLocks](s)[own].Token())
		}
	}
	return err
}

// unlockAll releases the locks of a shell that ends.
func unlockAll(s *repl.Shell) {
	ctx, cancel := context.WithTimeout(context.Background(), repl.CleanupTimeout)
	defer cancel()
	held := slices.Collect(maps.Values(repl.StateOf[ownLocks](s)))
	err := wait.Each(held, func(l *heldLock) error {
		l.stopWarning()
		if err := l.Unlock(ctx); !errors.Is(err, client.ErrLockLost) { // a lost lock needs no release
			return err
		}
		return nil
	})
	clear(repl.StateOf[ownLocks](s))
	if err != nil {
		s.Console.Say(format.Yellow, "warning: cannot release a lock, which will expire instead: "+err.Error())
	}
}
