package repl

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"dmalloc/client"
	"dmalloc/internal/core/text"
	"dmalloc/internal/sys/syncmap"
	"dmalloc/message"
	"dmalloc/repl/group"
	"dmalloc/repl/internal/format"
	"dmalloc/repl/internal/history"
	"dmalloc/repl/internal/userfile"
)

// Shell runs commands one after another. One goroutine owns it. Commands read from Heap, which is Options.Heap or a substitute for
// it, such as the open transaction.
//
// Some commands, such as `watch`, run other commands in a shallow copy of the Shell. State that the copies must share is therefore
// held by pointer.
type Shell struct {
	Options        Options
	Heap           Heap
	Console        *Console
	Ask            func(question string) (string, error) // nil if there is no user to ask
	history        *history.History
	Tracing        bool              // every command is traced
	inTrace        bool              // a trace is running, so a command that another one runs gets none of its own
	receiptsOn     bool              // changes request receipts
	Receipts       []client.LeafID   // of the last command that got any
	NoReceipt      string            // why the last change has no receipt; "" if it has one, or there was no change
	Output         string            // table, json or csv
	Timeout        time.Duration     // of a command, or of each request of a long command
	color          string            // auto, on or off
	stopOnError    bool              // exit after the first failure
	Yes            bool              // never ask for confirmation
	aliases        map[string]string // lines by their names
	aliasesChanged func([]string)    // receives the names of the aliases; nil without completion
	failed         bool              // a command failed
	firstFailure   string            // in a script, the first command that failed, such as "line 3"; "" if there is none
	unsaved        string            // in a script, the first command that failed to write its FILE, such as "kv export"; "" if there is none

	// Retry repeats the last change whose outcome is unknown, if the heap does not track that change itself. `again` calls it.
	Retry        func(context.Context, *Shell) (Result, error)
	FromSnapshot bool         // Heap reads from a snapshot
	state        *syncmap.Map // of the features, by type; see StateOf
	exiting      bool         // `exit` has run

	otherRows int // of the screen, which the command that called RunNested needs for itself

	groups *group.Runner // sends the requests of consecutive script lines together; nil if every line is sent alone
	line   int           // the line of the script that is running; 0 at a terminal and with -c

	Tx            *OpenTx      // the transaction that commands are part of; nil: there is none
	inTransaction *atomic.Bool // Tx != nil, for the prompt, which another goroutine may draw

	held *atomic.Pointer[message.CompanyID] // the company that `raft hold` has suspended; it holds nil if there is none

	references
	terminalSettings

	interrupts       *interrupts       // nil in a script
	declines         *atomic.Int64     // counts the declined questions, also those of copies of the shell
	discardInput     func()            // discards pasted lines and type-ahead; nil in a script
	pauseLeaderWatch func() func()     // suspends the background polling for leaders, and returns the function that resumes it
	otherWriters     *otherWriters     // nil in a script, and if the cluster's data outlives the shell
	replacements     *replacementWatch // reports when the replicas of a node that is down move to other nodes
}

// Run runs a shell until its input ends or ctx does, and returns the exit status.
func Run(ctx context.Context, o Options) int {
	o, err := o.WithDefaults()
	if err != nil {
		w := o.Err
		if w == nil {
			w = os.Stderr
		}
		fmt.Fprintln(w, "dmalloc: "+format.Escape(err.Error(), true))
		return ExitUsage
	}
	if o.Interactive {
		return runTerminal(ctx, o)
	}

	in, done, err := openInput(ctx, o)
	if err != nil {
		fmt.Fprintln(o.Err, "dmalloc: "+format.Escape(err.Error(), true))
		return ExitUsage
	}
	defer done()

	s := newShell(o, newConsole(o.Out, o.Err, o.Out, o.Err))
	defer s.closeFeatures()
	s.startUp(ctx, false)
	if !o.Ungrouped {
		s.groups = group.NewRunner(o.Heap)
	}

	s.lookAhead() // before any output, find out whether a command will write a file to standard output
	commands := slices.Concat(format.Map(o.Commands, Split)...)
	s.runLines(ctx, commands, 0)
	if in != nil {
		s.runScript(ctx, newLines(text.NewReader(in))) // text.NewReader converts the script to UTF-8
	}
	return s.exitStatus(ctx)
}

// openInput returns the script, or the input if there is nothing else to run. It returns nil if there are no lines to read.
func openInput(ctx context.Context, o Options) (in io.Reader, done func(), err error) {
	done = func() {}
	switch {
	case o.Script != "" && o.Script != "-":
		f, err := userfile.OpenScript(o.Script)
		if err != nil {
			return nil, nil, err
		}
		return f, func() { _ = f.Close() }, nil
	case o.Script == "" && len(o.Commands) > 0:
		return nil, done, nil
	}

	f, ok := o.In.(*os.File)
	if !ok {
		return o.In, done, nil
	}
	stoppable, err := newInput(ctx, f)
	if err != nil {
		return nil, nil, err
	}
	return stoppable, func() { _ = stoppable.Close() }, nil
}

func newShell(o Options, con *Console) *Shell {
	s := &Shell{
		Options:          o,
		Heap:             o.Heap,
		Console:          con,
		Output:           o.Output,
		Timeout:          o.Timeout,
		color:            o.Color,
		stopOnError:      o.StopOnError,
		Yes:              o.Yes,
		history:          &history.History{},
		state:            new(syncmap.Map),
		replacements:     newReplacementWatch(),
		inTransaction:    new(atomic.Bool),
		held:             new(atomic.Pointer[message.CompanyID]),
		declines:         new(atomic.Int64),
		terminalSettings: defaultTerminalSettings(),
		pauseLeaderWatch: func() func() { return func() {} },
	}
	con.setColor(s.color)
	if o.Notices != nil {
		o.Notices(func(text string) { con.Say("", text) })
	}
	return s
}

// runScript runs the lines of a script as they arrive.
func (s *Shell) runScript(ctx context.Context, lines *lines) {
	defer func() { s.line = 0 }()
	for !s.finished(ctx) {
		line, err := lines.next()
		s.line = lines.count
		switch {
		case errors.Is(err, io.EOF):
			return
		case errors.As(err, new(fatalReadError)):
			if ctx.Err() == nil {
				s.fail("", err, 0)
			}
			return
		case err != nil: // the line was too long and has been skipped, so the shell does not know what it would have set
			s.fail("", err, 0)
			s.doubtReferences(fmt.Sprintf("line %d", s.line))
		default:
			s.runLines(ctx, lines.appendBuffered([]string{line}), s.line)
		}
	}
}

// finished reports whether the shell must not run another command.
func (s *Shell) finished(ctx context.Context) bool {
	stoppedByError := s.failed && s.stopOnError
	return s.exiting || ctx.Err() != nil || s.Console.Err() != nil || stoppedByError
}

func (s *Shell) exitStatus(ctx context.Context) int {
	s.abortOpenTransaction(ctx)
	s.Console.Flush()
	unfinished := ctx.Err() != nil && !s.exiting // the rest did not run
	if s.failed || unfinished || s.Console.Err() != nil {
		return ExitFailed
	}
	return ExitOK
}

// runLine runs the commands of a line, one after another. A panic outside of a command's own function, as in parsing or
// printing, fails the rest of the line.
func (s *Shell) runLine(ctx context.Context, line string) {
	err := CatchPanic(func() error {
		s.runCommands(ctx, line)
		return nil
	})
	if err != nil {
		s.fail("", err, 0)
	}
}

// runCommands parses and runs the commands of a line. It stops early after Ctrl-C or a declined question (REPL10).
func (s *Shell) runCommands(ctx context.Context, line string) {
	if err := checkLine(line); err != nil {
		s.fail("", err, 0)
		s.invalidateSkipped(line)
		return
	}
	s.reserveOutput(line)

	// typedBytes is how many final bytes of rest the user typed. What precedes them came from an alias, and is not expanded again.
	typedBytes := len(line)
	interrupted := s.interrupts.since()
	declined := s.declinedSince()
	remembered := false // the line has been added to the history
	for c, rest := (Command{more: true}), line; c.more && !s.finished(ctx); rest = c.next {
		if declined() && !endsCommand(strings.TrimLeft(rest, Spaces+";")) {
			s.Console.Say(format.Gray, "the rest of the line was not run")
		}
		if interrupted() || declined() {
			s.invalidateSkipped(rest)
			return
		}

		start := s.Options.now()
		var err error
		c, err = parseNext(rest)
		if expanded, isAlias := s.expandAlias(c); isAlias && len(rest) <= typedBytes {
			typedBytes = len(c.after)
			rest = expanded
			c, err = parseNext(rest)
		}
		if c.Verb == nil && err == nil { // an empty command or a comment
			continue
		}

		if !remembered {
			s.history.Add(line)
			remembered = true
		}
		if err != nil {
			s.failToParse(c, rest, err, s.since(start))
			continue
		}
		s.runCommand(ctx, c, start)
		s.warnSwallowedCommand(c)
	}
}

// failToParse reports a syntax error in c, which is the first command of line.
func (s *Shell) failToParse(c Command, line string, err error, took time.Duration) {
	explained := explainCarriageReturns(line, noteUnreadRest(c, line, err))
	s.fail(c.name, explained, took)
	s.reportFailed(&c)
	s.noteUnparsed(c, line)
	s.invalidateUnrun(c, line, "had a syntax error")
	if c.more {
		return
	}

	// The end of c is unknown, so the rest of the line will not run either.
	for _, unread := range Split(line)[1:] {
		s.invalidateSkipped(unread)
	}
}

// noteUnreadRest extends a parse error to say that the later commands of the line did not run. That happens if the parser could not
// find the end of c.
func noteUnreadRest(c Command, line string, err error) error {
	if e, ok := err.(*message.Error); ok && !c.more && len(Split(line)) > 1 {
		return message.Errorf(e.Code, "%s; the rest of the line was not run", e.Text)
	}
	return err
}

// explainCarriageReturns names the likely cause of a syntax error in a line with carriage returns inside it: it was meant as several lines.
func explainCarriageReturns(line string, err error) error {
	if !strings.Contains(strings.Trim(line, Spaces), "\r") {
		return err
	}
	return message.Errorf(message.CodeOf(err), "the line contains carriage returns; if they are line endings, convert them to newlines. As a single line it is invalid: %v", err)
}

// warnSwallowedCommand tells an interactive user that something that looks like a command was taken as text. For example,
// `echo done; t` prints "done; t" and does not run `t`.
func (s *Shell) warnSwallowedCommand(c Command) {
	if s.Ask == nil || !c.HasTail || c.Verb.Name == "watch" { // watch runs all of its text
		return
	}
	for _, part := range Split(c.Tail)[1:] {
		next, err := parse(part)
		if err != nil || next.Verb == nil {
			continue
		}
		if err := next.check(); err == nil && next.Verb.isNamed(next.name) {
			skipped := message.Quote(strings.TrimSpace(part))
			s.Console.Say(format.Gray, fmt.Sprintf("note: %s was not run, because %s takes the rest of the line as text; put it on its own line", skipped, c.Verb.Name))
			return
		}
	}
}
