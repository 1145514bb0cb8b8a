package repl

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"dmalloc/client"
	"dmalloc/internal/core/text"
	"dmalloc/internal/sys/wait"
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
	FromSnapshot bool      // Heap reads from a snapshot
	state        *sync.Map // of the features, by type; see StateOf
	exiting      bool      // `exit` has run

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
	if c, ok := o.Heap.(group.Cluster); ok {
		s.groups = group.NewRunner(c)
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
		state:            new(sync.Map),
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

// Call is a running command.
type Call struct {
	Command
	Ctx      context.Context
	sh       *Shell
	Progress *Progress
	OnNode   bool // the user has chosen the node, with `on`

	// These let the timeout start again after the user has answered a question.
	untimed   context.Context // Ctx without its deadline, which ends with the command or at Ctrl-C; nil if there is no timeout to restart
	restarted context.Context // the context with the new deadline; nil unless restartTimeout has made one
}

// run calls the command's function. A panic in it is returned as its error.
func (c *Call) run() (r Result, err error) {
	err = CatchPanic(func() (err error) {
		if err := c.sh.resolveNodes(c); err != nil {
			return err
		}
		run := c.sh.runner(c) // Verb.Run, except while a company is held
		r, err = run(c.sh, c)
		return err
	})
	return r, err
}

// TransferContext returns the context for one part of a transfer of size bytes. A large transfer has no overall deadline, but a
// part fails if it makes no progress for twice the command timeout.
func (c *Call) TransferContext(size uint64) (context.Context, context.CancelFunc) {
	if size <= ChunkSize {
		return c.RequestContext()
	}
	return wait.WithIdleTimeout(c.Ctx, 2*c.sh.Timeout)
}

// RequestContext returns a context with the command timeout, for one request of a long command. The timeout does not expire while
// the request's bytes are crossing a slow link.
func (c *Call) RequestContext() (context.Context, context.CancelFunc) {
	return wait.WithIdleTimeout(c.Ctx, c.sh.Timeout)
}

// restartTimeout gives the command its full timeout again, because the time that a user takes to answer must not count. Ctx keeps
// its values.
func (c *Call) restartTimeout() {
	if c.untimed == nil {
		return
	}
	if _, limited := c.Ctx.Deadline(); !limited {
		return
	}

	// Drop the old deadline, but still follow the cancellation of the command.
	detached, cancel := context.WithCancelCause(context.WithoutCancel(c.Ctx))
	timed, stop := context.WithTimeout(detached, c.sh.Timeout)
	context.AfterFunc(c.untimed, func() {
		cancel(context.Cause(c.untimed))
		stop()
	})
	c.Ctx = timed
	c.restarted = timed
}

// errCanceled is the cause of a context that Ctrl-C ended.
var errCanceled = errors.New("canceled")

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
			s.failToParse(c, rest, err, s.Options.now().Sub(start))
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

// errUnfinished is the failure of a command that a panic has cut short.
var errUnfinished = errors.New("the command did not finish")

// runCommand runs one command, and leaves the reference that it should set either set or unset (REPL9).
func (s *Shell) runCommand(ctx context.Context, cmd Command, start time.Time) {
	settle := s.claimReference(cmd)
	failure := errUnfinished
	defer func() {
		settle(failure)
		if failure != nil {
			s.reportFailed(&cmd)
		}
	}()

	failure = s.execute(ctx, cmd, start)
}

// execute runs one command and prints its result or error (REPL1, REPL2). It returns the error that it has reported.
func (s *Shell) execute(parent context.Context, cmd Command, start time.Time) error {
	if err := cmd.check(); err != nil {
		s.fail(cmd.Verb.Name, explainCarriageReturns(cmd.rawArgs, err), s.Options.now().Sub(start))
		return err
	}

	// Both Ctrl-C and quitting the pager cancel the command. The pager gets the parent context, so that Ctrl-C does not end it.
	ctx, cancel := context.WithCancelCause(parent)
	defer cancel(nil)
	restoreInterrupts := s.interrupts.during(cancel)
	defer restoreInterrupts()
	resumeLeaderWatch := s.pauseLeaderWatch()
	defer resumeLeaderWatch()
	endPaging := s.paged(parent, cancel)
	defer endPaging()

	if err := s.confirmArguments(cmd); err != nil { // before the timeout starts, because the user may take a while
		s.fail(cmd.Verb.Name, err, s.Options.now().Sub(start))
		return err
	}

	unguard, err := s.guardCommand(ctx, cmd, cancel)
	if err != nil {
		s.fail(cmd.Verb.Name, err, s.Options.now().Sub(start))
		return err
	}
	defer unguard()

	// The time that it takes to start a trace does not count as the command's.
	beforeTrace := s.Options.now()
	finishTrace := s.startTrace(ctx, &cmd)
	start = start.Add(s.Options.now().Sub(beforeTrace))

	call := &Call{Command: cmd, untimed: ctx, sh: s}
	ctx, done := s.withTimeout(ctx, cmd.Verb)
	defer done()
	inDoubtBefore := s.Heap.InDoubt() // to tell afterwards whether this command has left an unknown outcome
	// The fence makes a request fail if a name that the command has looked up is freed, or the heap restored, before it is used.
	fenced := client.WithRestoreFence(ctx)
	var endHoldPatience func()
	call.Ctx, endHoldPatience = s.withHoldPatience(fenced)
	r, err := s.supervise(call)
	endHoldPatience()
	if call.restarted != nil { // a question has restarted the timeout
		ctx = call.restarted
	}
	took := s.Options.now().Sub(start)
	if err != nil {
		err = s.Explain(ctx, err)
		err = blameGuard(ctx, err)
		err = s.blameHold(parent, err)
		err = s.suggestAgain(cmd.Verb, inDoubtBefore, err)
	}

	traceFields := finishTrace(r, err != nil)
	r.Fields = append(r.Fields, traceFields...)
	if err != nil {
		s.fail(cmd.Verb.Name, err, took, traceFields...)
	} else {
		err = s.report(cmd.Verb.Name, r, took)
	}
	s.printHoldNotes(err)

	// Clean up. A field that is too large for memory has a temporary file.
	for _, f := range r.Fields {
		if sp, ok := f.Value.(*format.Spool); ok {
			sp.Close()
		}
	}
	s.printTiming(took)
	s.Console.Flush()
	for _, f := range features {
		if f.After != nil {
			f.After(s, call)
		}
	}
	return err
}

// report prints a result. It returns an error, which it has also reported, if printing fails or the result includes a failure.
func (s *Shell) report(cmd string, r Result, took time.Duration) error {
	if err := s.Print(cmd, s.markPending(r), took); err != nil { // in a transaction, markPending adds "(when committed)"
		s.fail(cmd, err, took)
		return err
	}
	if r.Failure == nil {
		return nil
	}

	s.noteFailure(cmd)
	if s.Output != "json" {
		s.Console.Flush()
		s.Console.Say(format.Red, "error: "+s.withLine(r.Failure))
	}
	return r.Failure
}

// confirmArguments stops a command that a script may not run, and asks about arguments that are probably mistakes.
func (s *Shell) confirmArguments(cmd Command) error {
	if err := s.refuseBarredChange(cmd); err != nil {
		return err
	}
	if err := s.refuseUnsavedChange(cmd); err != nil {
		return err
	}
	if err := s.confirmOverwrite(cmd); err != nil {
		return err
	}
	return s.confirmLastAddress(cmd)
}

// withTimeout applies the timeout to a whole command or, if it is long, to each of its steps (REPL8).
func (s *Shell) withTimeout(ctx context.Context, v *Verb) (context.Context, context.CancelFunc) {
	if s.Options.AdaptTimeout != nil {
		s.Timeout = s.Options.AdaptTimeout()
	}
	if v.Long {
		return wait.WithStepTimeout(ctx, s.Timeout), func() {}
	}
	return context.WithTimeout(ctx, s.Timeout)
}

// supervise runs a command, and meanwhile shows its progress and the client's notices of why it waits. It then records the command's
// receipts for `receipt`.
func (s *Shell) supervise(c *Call) (Result, error) {
	c.Progress = newProgress(s.Console, c.Verb, s.interrupts != nil)
	defer c.Progress.stop()
	s.Heap.SetNotice(func(text string) { s.Console.Say(format.Gray, "note: "+text) })
	defer s.Heap.SetNotice(nil)

	ctx, leaves := s.withReceipts(c.Ctx)
	c.Ctx = ctx
	r, err := c.run()
	s.recordChange(c, leaves(), r, err)
	return r, err
}

// Explain converts err to the error that the user sees, with its code. Cancellation by Ctrl-C takes precedence.
func (s *Shell) Explain(ctx context.Context, err error) error {
	var e *message.Error
	switch {
	case errors.Is(context.Cause(ctx), errCanceled) && message.CodeOf(err) != message.Canceled:
		return message.Errorf(message.Canceled, "canceled")
	case errors.As(err, &e) && e.Code != message.Done: // it has an error code; its text may say what became of a canceled request
		return &message.Error{Code: e.Code, Text: err.Error()}
	case errors.Is(err, context.DeadlineExceeded):
		return message.Errorf(message.Timeout, "no response within %v; the outcome is unknown (use `set timeout` to wait longer)", s.Timeout)
	case errors.Is(err, context.Canceled):
		return message.Errorf(message.Canceled, "canceled")
	}
	return err
}

// fail reports a command that failed. In JSON, fields follow the error.
func (s *Shell) fail(cmd string, err error, took time.Duration, fields ...Field) {
	s.noteFailure(cmd)
	s.recordFailure(cmd, err)
	e, ok := err.(*message.Error)
	if !ok {
		e = &message.Error{Code: message.CodeOf(err), Text: err.Error()}
	}

	if s.Output == "json" {
		if err := WriteJSON(s.Console, cmd, Result{Failure: e, Fields: fields, line: s.line}, took); err != nil {
			return
		}
		s.Console.Flush()
		return
	}

	s.Console.Flush()
	switch e.Code {
	case message.AlreadyFree, message.AlreadyAlive, message.AlreadyDead:
		s.Console.Say(format.Yellow, "warning: "+s.withLine(e))
	case message.Canceled:
		s.Console.Say(format.Yellow, e.Error())
	default:
		s.Console.Say(format.Red, "error: "+s.withLine(e))
	}
}

// withLine returns the text of an error. In a script, its first line ends with the number of the line that failed.
func (s *Shell) withLine(err error) string {
	text := err.Error()
	if s.line == 0 {
		return text
	}
	first, _, _ := strings.Cut(text, "\n")
	return fmt.Sprintf("%s (line %d)%s", first, s.line, text[len(first):])
}

// Print writes a result in the current output format.
func (s *Shell) Print(cmd string, r Result, took time.Duration) error {
	switch s.Output {
	case "json":
		r.line = s.line
		return WriteJSON(s.Console, cmd, r, took)
	case "csv":
		if !r.Printed {
			if err := writeCSV(s.Console, r); err != nil {
				return err
			}
		}
	default:
		legend := r.termLegend() // before printTable, which formats the cells in place
		if err := s.printTable(r); err != nil {
			return err
		}
		if legend != "" {
			s.Console.Say("", legend)
		}
	}
	if r.Note != "" {
		s.Console.Say("", r.Note)
	}
	return nil
}

func (s *Shell) printTable(r Result) error {
	switch {
	case r.Printed:
		return nil
	case r.Text != "":
		_, err := io.WriteString(s.Console, r.shownText())
		return err
	case len(r.Rows) > 0:
		return s.writeResult(r)
	case r.Empty != "":
		s.Console.Say("", r.Empty)
	}
	return nil
}

// Paint colors a header, for which column is empty, or a cell that shows a state.
func (s *Shell) Paint(column, cell string) string {
	if !s.Console.Colors() {
		return cell
	}
	colour := cellColor(column, cell)
	if colour == "" {
		return cell
	}
	return colour + cell + format.Reset
}

// cellColor returns the color for Paint, or "" if the cell has none.
func cellColor(column, cell string) string {
	switch column {
	case "":
		return format.Bold
	case "state":
		switch cell {
		case "alive", "allocated":
			return format.Green
		case "dead":
			return format.Red
		}
		return format.Yellow
	case "detector":
		switch cell {
		case "dead":
			return format.Red
		case "suspect":
			return format.Yellow
		}
	case "leader":
		if cell == "none" {
			return format.Red
		}
	}
	return ""
}
