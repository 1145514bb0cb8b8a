package repl

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"os/signal"
	"time"

	"dmalloc/internal/command/multistep"
	"dmalloc/internal/core/observe/health"
	"dmalloc/internal/sys/platform"
	"dmalloc/message"
	"dmalloc/repl/internal/format"
	"dmalloc/repl/internal/history"
)

// This file has the helpers with which the commands of the features use the shell.

// ForDuration returns the value of --for, or 0 without it.
func (c *Call) ForDuration() (time.Duration, error) {
	w, ok := c.Option("--for")
	if !ok {
		return 0, nil
	}
	duration, err := message.ParseDuration(w.Text)
	if err != nil || duration <= 0 {
		return 0, message.Errorf(message.InvalidArgument, "invalid duration %s for --for: expected a positive number with a unit, such as 5s", message.Quote(w.Text))
	}
	return duration, nil
}

// resolveName returns the address of the allocation that has this name.
func (s *Shell) resolveName(c *Call, name string) (message.Addr, error) {
	ctx, cancel := c.RequestContext()
	defer cancel()
	a, err := s.Heap.Named(ctx, name)
	code := message.CodeOf(err)
	outage := code == message.Unavailable || code == message.Timeout
	if outage && s.ForPeople() && c.effect() == NoChange {
		return a, multistep.Interrupted(err, "nothing was read") // the client cannot know that no change was to follow
	}
	if code != message.NotAllocated {
		return a, err
	}

	if s.isPendingName(name) {
		return 0, message.Errorf(message.InvalidArgument,
			"no allocation is named %s yet, because `m` is still pending; %s", message.Quote(name), pendingAdvice)
	}
	return 0, message.Errorf(message.InvalidArgument,
		"no allocation is named %s; run `name ls` to list the names, or give an address such as 0x500000001000", message.Quote(name))
}

// QuickDirectory returns the directory as the shell's node knows it, or nil after QuickTimeout.
func (s *Shell) QuickDirectory(c *Call) *message.Directory {
	ctx, cancel := context.WithTimeout(c.Ctx, s.QuickTimeout())
	defer cancel()
	d, err := s.Heap.Directory(ctx)
	if err != nil {
		return nil
	}
	return d
}

// QuickTable returns a table from QuickDirectory, or nil if it is unknown or the node is slow.
func (s *Shell) QuickTable(c *Call, name string) *message.Table {
	if d := s.QuickDirectory(c); d != nil {
		return d.Table(name)
	}
	return nil
}

// QuickTimeout limits the wait for optional information, such as the leases that `t` shows. If the timeout adapts to the
// cluster, the limit is a tenth of it. Otherwise it is a tenth of the default timeout, so that a long `set timeout` does not raise it.
func (s *Shell) QuickTimeout() time.Duration {
	if s.Options.AdaptTimeout != nil {
		return s.Timeout / 10
	}
	return min(defaultTimeout/10, s.Timeout)
}

// NoLauncher returns the error for an action on a node that requires a launcher.
func NoLauncher(action string) error {
	return message.Errorf(message.Unsupported, "cannot %s a node: this shell is not connected to a launcher; use the shell that `dmalloc up` opens", action)
}

// CostOf describes the harm that an action would do, for the question that confirms it. It fetches a health report and passes that
// to describe. Without a report it assumes the worst. It returns "" if Confirm would not stop the command.
func (s *Shell) CostOf(c *Call, describe func(health.Report) string) string {
	if !s.Asks(c) {
		return ""
	}
	ctx, cancel := c.RequestContext()
	defer cancel()
	r, err := s.Heap.Status(ctx)
	if err != nil || r.Cluster.Answering == 0 {
		return "a company may lose its majority (the check timed out)"
	}
	return describe(r)
}

// RunCaptured runs a line without aliases or confirmations, and returns all of its output. Each call uses a copy of the shell with
// a console of its own, so calls may run concurrently.
func (s *Shell) RunCaptured(ctx context.Context, line string) (output string, ok bool) {
	var out, errs bytes.Buffer
	inner := s.capturingCopy(newConsole(&out, &errs, nil, nil))
	inner.runLine(ctx, line)
	inner.Console.Flush()
	return out.String() + errs.String(), !inner.failed
}

// capturingCopy returns a copy of the shell that prints tables to con, and has no user.
func (s *Shell) capturingCopy(con *Console) *Shell {
	inner := *s
	inner.Console = con
	inner.history = &history.History{}
	inner.interrupts = nil
	inner.Ask = nil
	inner.Output = "table"
	inner.failed = false
	inner.firstFailure = ""
	inner.unsaved = ""
	inner.Tracing = false
	inner.terminalSettings = defaultTerminalSettings()
	inner.aliases = nil // the program wrote the line, so the user's aliases must not change its meaning
	return &inner
}

// Interactive reports whether a user at a terminal can interrupt the command.
func (s *Shell) Interactive() bool { return s.interrupts != nil }

// Now reads the shell's clock, which tests replace.
func (s *Shell) Now() time.Time { return s.Options.now() }

// LendTerminal gives the terminal to a full-screen view or another program until back is called. Messages wait until then.
func (s *Shell) LendTerminal() (back func()) {
	s.Console.takeScreen()
	reclaim := s.lend()
	return func() {
		reclaim()
		s.Console.endPage()
	}
}

// IgnoreInterrupts keeps Ctrl-C from canceling the rest of the command. It returns a function to defer.
func (s *Shell) IgnoreInterrupts() func() { return s.interrupts.during(func(error) {}) }

// InSnapshot runs f in a copy of the shell that reads from a snapshot.
func (s *Shell) InSnapshot(snapshot Heap, f func(*Shell) (Result, error)) (Result, error) {
	inner := *s
	inner.Heap = snapshot
	inner.FromSnapshot = true
	r, err := f(&inner)
	s.references = inner.references // the command may have set `_` in the copy
	return r, err
}

// Delegate runs the command with the given name, which may belong to another feature. That command gets args as its arguments, and
// the options of c. Its usage errors show title in place of its name.
func (s *Shell) Delegate(c *Call, name, title string, args []Word) (Result, error) {
	inner := *c
	v := *matching(name)[0]
	v.Name = title
	inner.sh = s
	inner.Verb = &v
	inner.Args = args

	if v.subcommands != nil {
		return s.RunSubcommand(&inner)
	}
	return v.Run(s, &inner)
}

// RunQuietly runs a line as a part of c, without printing its result or asking for confirmation. Abbreviations are refused.
func (s *Shell) RunQuietly(ctx context.Context, c *Call, line string) error {
	cmd, err := parse(line)
	if err != nil {
		return err
	}
	if cmd.Verb == nil || cmd.Verb.Name != cmd.name {
		return message.Errorf(message.InvalidArgument, "unknown shell command %s", message.Quote(line))
	}
	if err := cmd.check(); err != nil {
		return err
	}

	cmd.options = append(cmd.options, option{name: yesOption}) // after check, which would refuse it for most commands
	defer c.Progress.Set("%s", c.Progress.current())           // restores the progress text that the caller has now
	call := &Call{Command: cmd, Ctx: ctx, sh: s, Progress: c.Progress}
	_, err = call.run()
	return err
}

// ParseCall parses a line and checks it against the forms of its command. The result only gives access to the arguments.
func ParseCall(line string) (*Call, error) {
	cmd, err := parse(line)
	if err == nil && cmd.Verb != nil {
		err = cmd.check()
	}
	return &Call{Command: cmd}, err
}

// RunAlone calls f with a shell that reads no commands, and returns the exit status. Signals end the context of f.
func RunAlone(ctx context.Context, o Options, f func(context.Context, *Shell) error) int {
	o, err := o.WithDefaults()
	if err != nil {
		fmt.Fprintln(os.Stderr, "dmalloc: "+format.Escape(err.Error(), true))
		return ExitUsage
	}

	ctx, stop := signal.NotifyContext(ctx, platform.StopSignals(os.Interrupt)...) // so that f can restore the terminal
	defer stop()
	s := newShell(o, newConsole(o.Out, o.Err, o.Out, o.Err))
	defer s.closeFeatures()

	err = f(ctx, s)
	s.Console.Flush()
	if err != nil && ctx.Err() == nil {
		s.Console.Say(format.Red, "error: "+err.Error())
		return ExitFailed
	}
	if s.Console.Err() != nil {
		return ExitFailed
	}
	return ExitOK
}

// MaxWatched limits a shell's background watches on documents, and separately those on keys.
const MaxWatched = 64

// ChunkSize is how many bytes are printed at once, so that memory stays bounded and progress is visible (REPL6).
const ChunkSize = 4 << 20
