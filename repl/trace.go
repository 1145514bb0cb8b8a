package repl

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"dmalloc/internal/core/observe/trace"
	tty "dmalloc/internal/core/terminal"
	"dmalloc/message"
	"dmalloc/repl/internal/format"
	"dmalloc/repl/internal/tracer"
)

// traceVerb is the name of the command that is also a prefix. The parser handles the prefix, so that the command after it keeps its
// own syntax, confirmations and timeout.
const traceVerb = "trace"

// isTracedCommand reports whether what follows `trace` is a command to trace, rather than the arguments of `trace` itself. The word
// on is ambiguous: `trace on` switches tracing on, but `trace on 0 r _` traces the command `on`.
func isTracedCommand(rest string) bool {
	command := strings.TrimLeft(rest, Spaces)
	w := peek(command)
	if w.Text == "on" || w.Text == "off" {
		_, after, _ := nextWord(command)
		return w.Text == "on" && !endsCommand(strings.TrimLeft(after, Spaces))
	}
	return !endsCommand(command) && !w.isOption()
}

// parseNext parses the first command of a line, which may have the prefix `trace`. A command ends at a ';' or a comment, unless it
// takes the rest of the line as text. Parsing stops after an unknown command, because what follows may be such text.
func parseNext(line string) (c Command, err error) {
	c, err = parseOne(line)
	traced := c.traced
	for c.traced { // each pass consumes one `trace`
		c, err = parseOne(c.after)
	}
	c.traced = traced
	return c, err
}

// afterTrace lists the completions of the word after `trace`. Commands appear only once the word has begun, because on and off would
// be hard to find among them.
func (c *completer) afterTrace(prefix string) []string {
	words := []string{"on ", "off ", "--last "}
	if prefix != "" {
		commands := slices.DeleteFunc(c.candidates("", prefix), func(w string) bool { return w == "on " })
		words = append(words, commands...)
	}
	return words
}

// LastTrace returns where the shell keeps the last trace that had events. Any goroutine may load it.
func (s *Shell) LastTrace() *atomic.Pointer[trace.Trace] {
	p, _ := s.state.LoadOrStore(traceVerb, new(atomic.Pointer[trace.Trace]))
	return p.(*atomic.Pointer[trace.Trace])
}

// startTrace starts to record a command if it is to be traced. The caller must call finish, which prints the trace. In JSON, it
// instead returns the fields for the command's result.
func (s *Shell) startTrace(ctx context.Context, cmd *Command) (finish func(r Result, failed bool) []Field) {
	if !s.shouldTrace(cmd) {
		return func(Result, bool) []Field { return nil }
	}

	resumeLoad := s.PauseLoad(ctx) // a trace cannot always tell other requests from the effects of its command
	t := tracer.Start(ctx, s.Options.Heap, s.traceDialer())
	heap := s.Heap // `begin` and `commit` replace it
	heap.SetTrace(t.Observe)
	s.inTrace = true

	return func(r Result, failed bool) []Field {
		var quiet time.Duration
		if !failed {
			quiet = s.quietPeriod(cmd, t)
		}
		if quiet > time.Second && s.Console.outer == nil {
			s.Console.Say(format.Gray, "tracing the effects until the cluster is quiet; Ctrl-C ends the trace")
		}
		result := t.Finish(ctx, quiet)
		resumeLoad()
		heap.SetTrace(nil)
		s.inTrace = false

		result.Command = cmd.FullName()
		result.Focus = s.CurrentCompany()
		if len(result.Steps) > 0 {
			s.LastTrace().Store(&result)
		}
		if s.Output == "json" {
			return s.reportTraceAsJSON(&result, r)
		}
		s.printTrace(&result, cmd.traced, r)
		return nil
	}
}

// shouldTrace reports whether a command gets a trace of its own, because of the prefix `trace` or after `trace on`.
func (s *Shell) shouldTrace(cmd *Command) bool {
	if s.inTrace {
		return false
	}
	name := cmd.Verb.Name
	exempt := name == traceVerb || name == "graph" || name == "watch" // watch traces each run instead
	return cmd.traced || (s.Tracing && !exempt)
}

// quietPeriod returns how long the cluster may pause between two effects of a command that has succeeded. The trace waits that long
// for more. A fault, for example, has no visible effect until an election timer fires.
func (s *Shell) quietPeriod(cmd *Command, t *tracer.Tracer) time.Duration {
	name := cmd.Verb.Name
	changesFaults := slices.Contains(findTopic("fault injection", groups).commands, name) && name != "faults"
	switch {
	case changesFaults:
		return t.ElectionTimeout()
	case cmd.FullName() == "node add" && s.Options.Interactive: // it returns before the new replicas are promoted
		return time.Second
	}
	return 0
}

// reportTraceAsJSON returns the fields that add a trace to the result r. If the command has already printed its JSON, it prints the
// trace as a separate object instead.
func (s *Shell) reportTraceAsJSON(t *trace.Trace, r Result) []Field {
	events := "events"
	if slices.ContainsFunc(r.Fields, func(f Field) bool { return f.Name == events }) { // the command's own result has this field
		events = "trace_events"
	}
	fields := traceFields(events, t)
	if !r.PrintedJSON {
		return fields
	}
	_ = WriteJSON(s.Console, traceVerb, Result{Fields: fields}, 0) // the console keeps the error
	return nil
}

func traceFields(events string, t *trace.Trace) []Field {
	return []Field{
		{events, format.NonNil(t.Steps)},
		{"trace_missing", format.NonNil(t.Missing)},
		{"trace_notes", format.NonNil(t.Notes)},
	}
}

// ShowLastTrace is `trace --last`.
func (s *Shell) ShowLastTrace() (Result, error) {
	t := s.LastTrace().Load()
	if t == nil {
		return Result{}, message.Errorf(message.InvalidArgument, "there is no trace to show yet; trace a command first, as in `trace m 100`")
	}

	r := Result{
		Text:    t.FullText(s.Console.Width()),
		Fields:  traceFields("events", t),
		Note:    strings.Join(traceNotes(t), "\n"),
		Columns: []string{"line"},
	}
	for line := range strings.Lines(t.FullText(0)) {
		r.Rows = append(r.Rows, []string{strings.TrimSuffix(line, "\n")})
	}
	return r, nil
}

func traceNotes(t *trace.Trace) []string {
	return format.Map(t.Notes, func(note string) string { return "note: " + note })
}

// summarize shortens a trace so that it fits on one screen, together with the command's line, its result r and the next prompt. The
// summary is "" if the trace needs no shortening, or the shell is not interactive. notes are the lines to print after the trace.
func (s *Shell) summarize(t *trace.Trace, r Result) (summary string, notes []string) {
	const promptRows, minRows = 2, 12 // a long result must not squeeze out the election
	width, height := terminalSize(s.Options.Out)
	if !s.Options.Interactive || height == 0 {
		return "", traceNotes(t)
	}

	hint := fmt.Sprintf("main steps only; `trace --last` shows all %d lines", len(t.Lines()))
	if n := len(t.Companies()); n > 1 {
		hint += fmt.Sprintf(" of %d companies", n)
	}
	notes = append(traceNotes(t), hint)

	below := strings.Join(notes, "\n") + "\n" + r.Text + r.Note
	below = tty.Fold(strings.TrimSpace(below)+"\n", width)
	freeRows := height - promptRows - s.otherRows - strings.Count(below, "\n")
	summary = t.Summary(t.Focus, width, max(minRows, freeRows))
	if summary == "" {
		return "", traceNotes(t)
	}
	return summary, notes
}

// printTrace prints a trace. requested is true for `trace COMMAND`, where the trace is a result, and as a table goes to standard
// output. After `trace on`, and with CSV, the trace only accompanies the results, and goes to standard error.
func (s *Shell) printTrace(t *trace.Trace, requested bool, r Result) {
	summary, notes := s.summarize(t, r)
	switch {
	case len(t.Steps) == 0 && !requested:
		return
	case len(t.Steps) == 0:
		s.Console.Say(format.Gray, "no events, apart from polling and heartbeats")
	case requested && s.Output == "table":
		text := cmp.Or(summary, t.Text(s.Console.Width()))
		_, _ = io.WriteString(s.Console, format.Escape(text, true))
		s.Console.Flush() // before the notes
	default:
		text := cmp.Or(summary, t.Text(s.Console.errWidth()))
		s.Console.Say(format.Gray, strings.TrimSuffix(text, "\n"))
	}
	for _, note := range notes {
		s.Console.Say(format.Gray, note)
	}
}

// traceDialer returns nil if the shell cannot open further connections.
func (s *Shell) traceDialer() tracer.Dialer {
	if s.Options.Dialer == nil {
		return nil
	}
	return func(ctx context.Context, n message.NodeID) (tracer.Asker, func(), error) {
		return s.Options.Dialer(ctx, n)
	}
}
