package repl

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"os/signal"
	"strconv"
	"syscall"
	"time"

	"dmalloc/client"
	"dmalloc/internal/core/health"
	"dmalloc/message"
	"dmalloc/repl/internal/format"
)

// lasting returns the value of --for, or 0 without it.
func (c *call) lasting() (time.Duration, error) {
	w, ok := c.option("--for")
	if !ok {
		return 0, nil
	}
	lasts, err := time.ParseDuration(w.text)
	if err != nil || lasts <= 0 {
		return 0, message.Errorf(message.InvalidArgument, "invalid duration %s for --for: expected a positive number with a unit, such as 5s", message.Quote(w.text))
	}
	return lasts, nil
}

// printed remembers the address that `_` stands for.
func (s *Shell) printed(a message.Addr) { s.last, s.hasLast = a, true }

// named returns the address of the allocation that has this name.
func (s *Shell) named(c *call, name string) (message.Addr, error) {
	ctx, cancel := c.once()
	defer cancel()
	a, err := s.heap.Named(ctx, name)
	if message.CodeOf(err) == message.NotAllocated {
		return 0, message.Errorf(message.InvalidArgument, "no allocation is named %s; run `name ls` to list the names, or give an address such as 0x500000001000", message.Quote(name))
	}
	return a, err
}

// directoryNow is the directory that this shell's node knows; nil if it does not answer soon.
func (s *Shell) directoryNow(c *call) *message.Directory {
	ctx, cancel := context.WithTimeout(c.ctx, min(leaseTime, s.timeout))
	defer cancel()
	d, err := s.heap.Directory(ctx)
	if err != nil {
		return nil
	}
	return d
}

// tableNow is a table as this shell's node knows it; nil if it does not, or does not answer soon.
func (s *Shell) tableNow(c *call, name string) *message.Table {
	if d := s.directoryNow(c); d != nil {
		return d.Table(name)
	}
	return nil
}

// leaseTime is how long `t` waits for leases, which it can do without.
const leaseTime = 500 * time.Millisecond

// noControl is the answer where nobody can act on processes.
func noControl(what string) error {
	return message.Errorf(message.Unsupported, "cannot %s a node: this shell is not connected to a launcher; use the shell that `dmalloc up` opens", what)
}

// costs has a report say what an act would cost, where somebody can be asked.
func (s *Shell) costs(c *call, of func(health.Report) string) string {
	if !s.asks(c) {
		return ""
	}
	ctx, cancel := c.once()
	defer cancel()
	r, err := s.heap.Status(ctx)
	if err != nil || r.Cluster.Answering == 0 {
		return "a company may lose its majority (the check timed out)"
	}
	return of(r)
}

// traced prints an event: when, what, from where to where, how large it is on the wire. Any goroutine may
// call it.
func (s *Shell) traced(e client.Event) {
	text := e.Note
	if m := e.Message; m != nil {
		text = m.String()
		if b, err := m.Append(nil); err == nil {
			text += ", " + strconv.Itoa(len(b)) + " B"
		}
		if e.Note != "" {
			text += " (" + e.Note + ")"
		}
	}
	s.con.say(format.Gray, fmt.Sprintf("%9.3f ms  %s", float64(e.After.Microseconds())/1000, text))
}

// beside runs a line as if it had been typed at a shell that asks nothing, and returns what that shell said. It may run
// several times at once.
func (s *Shell) beside(ctx context.Context, line string) (said string, ok bool) {
	var out, errs bytes.Buffer
	inner := *s
	inner.con, inner.past, inner.interrupts, inner.ask = newConsole(&out, &errs, nil, nil), &past{}, nil, nil
	inner.output, inner.failed, inner.tracing, inner.habits = "table", false, false, usualHabits()
	inner.runLine(ctx, line)
	inner.con.flush()
	return out.String() + errs.String(), !inner.failed
}

// interactive reports whether a user at a terminal can interrupt the command.
func (s *Shell) interactive() bool { return s.interrupts != nil }

// now reads the shell's clock, which tests replace.
func (s *Shell) now() time.Time { return s.opt.now() }

// lendTerminal gives the terminal to a full-screen view or another program until back is called. Messages wait until then.
func (s *Shell) lendTerminal() (back func()) {
	s.con.alone()
	reclaim := s.lend()
	return func() {
		reclaim()
		s.con.endPage()
	}
}

// ignoreInterrupts keeps Ctrl-C from canceling the rest of the command. It returns a function to defer.
func (s *Shell) ignoreInterrupts() func() { return s.interrupts.during(func(error) {}) }

// inSnapshot runs f in a copy of the shell that reads from a snapshot.
func (s *Shell) inSnapshot(snapshot Heap, f func(*Shell) (result, error)) (result, error) {
	inner := *s
	inner.heap, inner.fromSnapshot = snapshot, true
	r, err := f(&inner)
	s.last, s.hasLast = inner.last, inner.hasLast
	return r, err
}

// delegate runs the command with the given name, which may belong to another feature. It gets args and the options of c, and
// its usage errors call it title.
func (s *Shell) delegate(c *call, name, title string, args []word) (result, error) {
	inner, v := *c, *matching(name)[0]
	v.name = title
	inner.sh, inner.verb, inner.args = s, &v, args
	if v.subcommands != nil {
		return s.subcommand(&inner)
	}
	return v.run(s, &inner)
}

// runQuietly runs a line as a part of c, without printing its result or asking for confirmation. Abbreviations are refused.
func (s *Shell) runQuietly(ctx context.Context, c *call, line string) error {
	cmd, err := parse(line)
	if err != nil {
		return err
	}
	if cmd.verb == nil || cmd.verb.name != cmd.name {
		return message.Errorf(message.InvalidArgument, "unknown shell command %s", message.Quote(line))
	}
	if err := cmd.check(); err != nil {
		return err
	}
	cmd.options = append(cmd.options, option{name: yesOption})
	_, err = (&call{command: cmd, ctx: ctx, sh: s, meter: c.meter}).run()
	return err
}

// parseCall parses a line and checks it against the forms of its command. The result only gives access to the arguments.
func parseCall(line string) (*call, error) {
	cmd, err := parse(line)
	if err == nil && cmd.verb != nil {
		err = cmd.check()
	}
	return &call{command: cmd}, err
}

// runAlone calls f with a shell that reads no commands, and returns the exit status. Signals end the context of f.
func runAlone(ctx context.Context, o Options, f func(context.Context, *Shell) error) int {
	o, err := o.WithDefaults()
	if err != nil {
		fmt.Fprintln(os.Stderr, "dmalloc: "+format.Escape(err.Error(), true))
		return ExitUsage
	}
	ctx, stop := signal.NotifyContext(ctx, os.Interrupt, syscall.SIGTERM, syscall.SIGHUP) // so that f can restore the terminal
	defer stop()
	s := newShell(o, newConsole(o.Out, o.Err, o.Out, o.Err))
	err = f(ctx, s)
	s.con.flush()
	if err != nil && ctx.Err() == nil {
		s.con.say(format.Red, "error: "+err.Error())
		return ExitFailed
	}
	if s.con.broken() != nil {
		return ExitFailed
	}
	return ExitOK
}

// maxWatched is how many documents a shell watches between its prompts.
const maxWatched = 64

// piece is how much is printed at once: memory stays bounded and progress is seen (REPL6).
const piece = 4 << 20
