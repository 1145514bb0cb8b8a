package repl

import (
	"context"
	"io"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"dmalloc/internal/core/observe/trace"
	"dmalloc/message"
	"dmalloc/repl/internal/format"
	"dmalloc/repl/internal/tracer"
)

// traceVerb is the name of the command that is also a prefix. The parser handles the prefix, so that the command after it keeps its
// own syntax, confirmations and timeout.
const traceVerb = "trace"

// isTracedCommand reports whether what follows `trace` is a command to trace. `trace on 0 r _` traces the command `on`.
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
	for c.traced {
		c, err = parseOne(c.after)
	}
	c.traced = traced
	return c, err
}

// afterTrace lists the completions of the word after `trace`. Commands appear once the word has begun, or they would bury the switch.
func (c *completer) afterTrace(prefix string) []string {
	words := []string{"on ", "off "}
	if prefix != "" {
		words = append(words, slices.DeleteFunc(c.candidates("", prefix), func(w string) bool { return w == "on " })...)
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
	cluster, ok := s.Options.Heap.(tracer.Cluster)
	name := cmd.Verb.Name
	if !ok || s.inTrace || !cmd.traced && (!s.Tracing || name == traceVerb || name == "graph" || name == "watch") { // watch traces each run instead
		return func(Result, bool) []Field { return nil }
	}
	t := tracer.Start(ctx, cluster, s.traceDialer())
	heap := s.Heap // `begin` and `commit` replace it
	heap.SetTrace(t.Observe)
	s.inTrace = true
	return func(r Result, failed bool) []Field {
		afterFault := !failed && slices.Contains(findTopic("fault injection", groups).commands, name) && name != "faults"
		if afterFault && t.ElectionTimeout() > time.Second {
			s.Console.Say(format.Gray, "tracing the effects until the cluster is quiet; Ctrl-C ends the trace")
		}
		result := t.Finish(ctx, afterFault)
		heap.SetTrace(nil)
		s.inTrace = false
		if result.Command = cmd.FullName(); len(result.Steps) > 0 {
			s.LastTrace().Store(&result)
		}
		if s.Output == "json" {
			events := "events"
			if slices.ContainsFunc(r.Fields, func(f Field) bool { return f.Name == events }) {
				events = "trace_events"
			}
			fields := []Field{{events, format.NonNil(result.Steps)}, {"trace_missing", format.NonNil(result.Missing)}, {"trace_notes", format.NonNil(result.Notes)}}
			if !r.PrintedJSON {
				return fields
			}
			_ = WriteJSON(s.Console, traceVerb, Result{Fields: fields}, 0) // the console keeps the error
			return nil
		}
		s.printTrace(&result, cmd.traced)
		return nil
	}
}

// printTrace prints a trace. It is the result of `trace COMMAND`, but only a comment on the results after `trace on`.
func (s *Shell) printTrace(t *trace.Trace, requested bool) {
	switch {
	case len(t.Steps) == 0 && !requested:
		return
	case len(t.Steps) == 0:
		s.Console.Say(format.Gray, "no events, apart from polling and heartbeats")
	case requested && s.Output == "table":
		_, _ = io.WriteString(s.Console, format.Escape(t.Text(s.Console.Width()), true))
		s.Console.Flush() // before the notes
	default:
		s.Console.Say(format.Gray, strings.TrimSuffix(t.Text(s.Console.errWidth()), "\n"))
	}
	for _, note := range t.Notes {
		s.Console.Say(format.Gray, "note: "+note)
	}
}

// traceDialer returns nil if the shell cannot open further connections.
func (s *Shell) traceDialer() tracer.Dialer {
	if s.Options.Dialer == nil {
		return nil
	}
	return func(ctx context.Context, n message.NodeID) (tracer.Asker, func(), error) {
		heap, done, err := s.Options.Dialer(ctx, n)
		asker, _ := heap.(tracer.Asker)
		return asker, done, err
	}
}
