package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"strconv"
	"syscall"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/term"

	"dmalloc/client"
	"dmalloc/internal/sys/boottime"
	"dmalloc/internal/sys/watchdog"
	"dmalloc/message"
)

// `dmalloc lock` must stop its command before the lock expires, even if dmalloc itself is paused or killed. So the command runs
// under a watchdog: a separate process that stops it at a deadline. The client renews the lock in the background, and supervise
// moves the deadline to follow each renewal.

const (
	exitLockLost = 4
	exitSignal   = 128 // plus the signal's number, as in shells

	// minCommandTTL leaves time to start a command, and to stop it in two steps.
	minCommandTTL = time.Second

	lockUsage = "expected a lock name, then --, then a command; for example: dmalloc lock backup -- ./backup.sh"
)

// lockFlags are the flags of `dmalloc lock`.
type lockFlags struct {
	client.LockOptions
	where   target // --connect, --data and --certs
	noWait  bool
	timeout time.Duration
}

// lockCommand runs a command while it holds a lock.
func lockCommand() *cobra.Command {
	var f lockFlags
	cmd := &cobra.Command{
		Use:   "lock NAME [--wait DURATION | --no-wait] -- COMMAND [ARG...]",
		Short: "run a command while holding a cluster-wide lock",
		Long: `Wait for a lock, run a command while renewing the lock, and release it when the command ends. This is flock(1) for a cluster.

  dmalloc lock migrate -- ./migrate.sh             wait for as long as it takes
  dmalloc lock backup --no-wait -- ./backup.sh     fail at once if the lock is held
  dmalloc lock deploy --wait 1m -- make deploy     wait for at most a minute

The command gets the lock's name in DMALLOC_LOCK and its fencing token in DMALLOC_LOCK_TOKEN. Signals are forwarded to it.
If a signal ends it, the lock is renewed until its children have ended too, however long that takes. They get SIGTERM at
once if the signal killed the command, and after 10s if the command handled it.
If the lock cannot be renewed, the command and its children get SIGTERM when 30% of the TTL is left, and SIGKILL when 10%
is left. They are also killed if dmalloc lock is killed.

The exit status is the command's, or 128 plus the number of the signal that ended it. Otherwise it is 1 if the lock was
not acquired, 2 for a usage error, 3 if the cluster is unreachable, 4 if the command was stopped because of the lock, and
126 or 127 if the command cannot be run. See docs/locks.md.`,
		ValidArgsFunction: func(_ *cobra.Command, args []string, _ string) ([]string, cobra.ShellCompDirective) {
			if len(args) == 0 { // a lock's name is not a file
				return nil, cobra.ShellCompDirectiveNoFileComp
			}
			return nil, cobra.ShellCompDirectiveDefault
		},
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := f.check(cmd, args); err != nil {
				return err
			}
			return f.run(cmd.Context(), args[0], args[1:])
		},
	}

	fl := cmd.Flags()
	fl.DurationVar(&f.TTL, "ttl", client.DefaultLockTTL, "how long the lock outlives a holder that has died")
	fl.DurationVarP(&f.Wait, "wait", "w", 0, "give up after waiting this long for the lock (default: no limit)")
	fl.Lookup("wait").DefValue = "" // or the help would add "default 0s"
	fl.BoolVarP(&f.noWait, "no-wait", "n", false, "give up at once if the lock is held")
	fl.StringVar(&f.Holder, "holder", "", "the name that others see as the lock's holder (default: HOST:PID)")
	fl.DurationVar(&f.timeout, "timeout", 5*time.Second, "time limit for connecting and for releasing, and for an answer after --wait or --no-wait")
	f.where.add(fl, "$DMALLOC_CONNECT, or "+defaultAddress)
	cmd.SetFlagErrorFunc(func(cmd *cobra.Command, err error) error {
		if fl.NArg() > 1 { // the command has begun, so the flag is meant for it
			return usage(lockUsage)
		}
		return suggestFlag(cmd, err)
	})
	return cmd
}

// check validates the flags and the arguments, and sets Wait for --no-wait.
func (f *lockFlags) check(cmd *cobra.Command, args []string) error {
	limited := cmd.Flags().Changed("wait")
	switch {
	case cmd.ArgsLenAtDash() != 1 || len(args) < 2:
		return usage(lockUsage)
	case f.TTL < minCommandTTL || f.TTL > client.MaxLockTTL:
		return usage("invalid --ttl %v: expected %v to %.0fh", f.TTL, minCommandTTL, client.MaxLockTTL.Hours())
	case f.Wait < 0:
		return usage("invalid --wait %v: expected a duration such as 30s", f.Wait)
	case f.timeout < time.Millisecond:
		return usage("--timeout %v is too short; use at least 1ms, for example 5s", f.timeout)
	case limited && f.noWait:
		return usage("--wait cannot be combined with --no-wait; use one of them")
	}
	if f.noWait || (limited && f.Wait == 0) { // to the client, a Wait of 0 would mean no limit
		f.Wait = client.NoWait
	}

	if err := f.Check(args[0]); err != nil { // LockOptions.Check, for the options and the lock's name
		return exit{exitUsage, err}
	}
	return f.where.check(cmd, defaultAddress)
}

// run acquires the lock, runs the command, and releases the lock.
func (f *lockFlags) run(ctx context.Context, name string, argv []string) error {
	// Look for the command before the wait, which may be long.
	_, err := exec.LookPath(argv[0])
	if errors.Is(err, exec.ErrNotFound) || errors.Is(err, os.ErrNotExist) {
		return exit{exitNotFound, fmt.Errorf("command %s not found; give its path, or install it", message.Quote(argv[0]))}
	}
	if err != nil {
		return exit{exitCannotRun, fmt.Errorf("cannot run %s: %w", message.Quote(argv[0]), errors.Unwrap(err))}
	}

	c, _, _, err := f.where.attach(ctx, f.timeout)
	if err != nil {
		return err
	}
	defer c.Close()

	signals := make(chan os.Signal, 8)
	signal.Notify(signals, watchdog.Signals()...)
	defer signal.Stop(signals)
	lock, err := f.acquire(ctx, c.Heap, name, signals)
	if err != nil {
		return err
	}
	err = f.supervise(lock, argv, signals)

	release, cancel := context.WithTimeout(ctx, f.timeout)
	defer cancel()
	if unlockErr := lock.Unlock(release); unlockErr != nil {
		// If the command's exit has a message, such as that the lock was lost, a warning would add nothing.
		e, ok := errors.AsType[exit](err)
		hasMessage := ok && e.err != nil
		if !hasMessage {
			tell("dmalloc: warning: cannot release lock %s: %v", message.Quote(name), unlockErr)
		}
	}
	return err
}

// acquire waits for the lock, until a signal arrives.
func (f *lockFlags) acquire(
	ctx context.Context,
	heap *client.Heap,
	name string,
	signals <-chan os.Signal,
) (lock *client.Lock, err error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	// With --wait or --no-wait, also limit the time for the cluster's answer. client.NoWait is negative, and counts as 0 here.
	if f.Wait != 0 {
		var stop context.CancelFunc
		ctx, stop = context.WithTimeout(ctx, max(f.Wait, 0)+f.timeout)
		defer stop()
	}

	o := f.LockOptions
	if term.IsTerminal(int(os.Stderr.Fd())) { // say that we are waiting only on a terminal, because cron mails all output
		o.Waiting = func(held client.LockInfo) { tell("dmalloc: %v; waiting", &client.LockHeldError{Info: held}) }
	}

	done := make(chan struct{})
	go func() {
		defer close(done)
		lock, err = heap.Lock(ctx, name, o)
	}()
	select {
	case s := <-signals:
		cancel()
		<-done // closing the connection releases a lock that was acquired at the last moment
		return nil, exit{status: exitSignal + int(s.(syscall.Signal))}
	case <-done:
	}

	switch message.CodeOf(err) {
	case message.Done: // the code of a nil error
		return lock, nil
	case message.Unavailable:
		return nil, exit{exitNoCluster, err}
	}
	return nil, exit{exitFailed, err}
}

// supervise runs the command, and keeps telling its watchdog how long the lock is safe.
func (f *lockFlags) supervise(lock *client.Lock, argv []string, signals <-chan os.Signal) error {
	// deadline computes when the watchdog must send SIGTERM and SIGKILL, unless the lock is renewed before. The times are on the
	// boot-time clock, which both processes share, and which keeps running while the machine is suspended.
	deadline := func() watchdog.Deadline {
		now := boottime.Exact() // first, so that a pause between the two readings shortens the deadline
		expiry := now + lock.Left()
		return watchdog.Deadline{
			Term: expiry - f.TTL*3/10, // when 30% of the TTL is left
			Kill: expiry - f.TTL/10,   // when 10% is left
		}
	}

	env := append(os.Environ(), "DMALLOC_LOCK="+lock.Name(), "DMALLOC_LOCK_TOKEN="+strconv.FormatUint(lock.Token(), 10))
	p, err := watchdog.Start(argv, env, deadline())
	if err != nil {
		return exit{exitCannotRun, fmt.Errorf("cannot run %s: %w", message.Quote(argv[0]), err)}
	}

	tick := time.NewTicker(min(f.TTL/20, time.Second))
	defer tick.Stop()
	lost := lock.Context().Done() // closed when the lock is lost
	for {
		select {
		case s := <-signals:
			p.Forward(s.(syscall.Signal))
		case <-tick.C:
			p.SetDeadline(deadline())
		case <-lost:
			// The lock can be lost before it expires, if it was released by force or the heap was restored. Stop the command now.
			tick.Stop()
			now := boottime.Exact()
			p.SetDeadline(watchdog.Deadline{Term: now, Kill: now + min(f.TTL/5, time.Second)})
			lost = nil // a closed channel would be selected again and again
		case <-p.Lingering():
			tell("dmalloc: %s has ended; holding lock %s until the processes that it started have ended too",
				message.Quote(argv[0]), message.Quote(lock.Name()))
		case <-p.Done():
			return commandExit(p, lock, argv[0])
		}
	}
}

// commandExit returns the exit of `dmalloc lock` for a command that has ended.
func commandExit(p *watchdog.Process, lock *client.Lock, command string) error {
	out, err := p.Wait()
	switch {
	case err != nil: // the watchdog itself has died, so the command was killed
		return exit{exitLockLost, fmt.Errorf("killed %s: %w", message.Quote(command), err)}
	case out.StartError != "":
		return exit{exitCannotRun, fmt.Errorf("cannot run %s: %s", message.Quote(command), out.StartError)}
	case out.Expired: // the watchdog has stopped the command at its deadline
		why := cmp.Or(context.Cause(lock.Context()), fmt.Errorf("lock %s was not renewed in time", message.Quote(lock.Name())))
		return exit{exitLockLost, fmt.Errorf("stopped %s: %w", message.Quote(command), why)}
	case out.Status.Signaled():
		return exit{status: exitSignal + int(out.Status.Signal())}
	case out.Status.ExitStatus() != 0:
		return exit{status: out.Status.ExitStatus()}
	}
	return nil
}

// watchdogCommand is the hidden command that watchdog.Start runs.
func watchdogCommand() *cobra.Command {
	return &cobra.Command{
		Use:    watchdog.Verb,
		Short:  "stop a command at a deadline (started by lock)",
		Hidden: true,
		RunE:   func(_ *cobra.Command, args []string) error { return watchdog.Serve(args) },
	}
}
