package repl

import (
	"context"
	"strings"
	"time"

	"dmalloc/repl/group"
)

// runLines runs lines of a script that have all arrived. Where it can, it has package group perform their requests first.
// first is the number of the first line, or 0 if the lines have no numbers.
func (s *Shell) runLines(ctx context.Context, lines []string, first int) {
	for _, line := range lines {
		s.stopGroupingForLog(line)
	}
	for at := 0; at < len(lines) && !s.finished(ctx); {
		begin := func(i int) {
			if first > 0 {
				s.line = first + at + i
			}
		}
		n, done := s.runGroup(ctx, lines[at:], begin)
		for i := 0; i < n && !done && !s.finished(ctx); i++ {
			begin(i)
			s.runLine(ctx, lines[at+i])
		}
		at += n
	}
}

// stopGroupingForLog ends grouping if line has a `log` command, which would show transactions in place of the script's own operations.
func (s *Shell) stopGroupingForLog(line string) {
	for c := (Command{next: line, more: strings.Contains(line, "log")}); c.more; {
		if c, _ = parseNext(c.next); c.Verb != nil && c.Verb.Name == "log" {
			s.groups = nil
		}
	}
}

// runGroup finds the first n lines, at least one, that belong together. It runs them if they can be performed as a group, and
// calls begin with the index of each.
func (s *Shell) runGroup(ctx context.Context, lines []string, begin func(int)) (n int, done bool) {
	// Each of these shows single requests, or depends on them.
	if s.groups == nil || len(lines) < group.MinOps || s.Tx != nil || s.Tracing || s.receiptsOn || s.timing || s.Heap.InDoubt() != 0 || s.held.Load() != nil {
		return 1, false
	}
	start := s.Options.now()
	var commands []Command
	var indexes []int
	var ops []group.Op
	_ = CatchPanic(func() error { // the line will panic again when it runs alone
		for ; n < len(lines) && len(ops) < group.MaxOps && checkLine(lines[n]) == nil; n++ {
			c, err := parseNext(lines[n])
			if err == nil && !c.more && c.Verb == nil {
				continue
			}
			op, ok := s.opOf(&c, err)
			if !ok || len(ops) > 0 && op.Kind != ops[0].Kind {
				break
			}
			commands, indexes, ops = append(commands, c), append(indexes, n), append(ops, op)
		}
		return nil
	})
	var answers []group.Answer
	if err := CatchPanic(func() error { answers = s.groups.Do(ctx, ops, s.Timeout); return nil }); err != nil {
		answers = group.Failed(len(ops), err) // changes may have been sent
	}
	heap, share := s.Heap, s.Options.now().Sub(start)/time.Duration(max(len(ops), 1))
	defer func() { s.Heap = heap }()
	for i := 0; i < len(answers) && (ops[i].Kind != group.Read || !s.finished(ctx)); i++ { // every change that was sent is reported
		begin(indexes[i])
		s.history.Add(lines[indexes[i]])
		s.Heap = answered{&answers[i], unanswered{heap}}
		if err := CatchPanic(func() error { s.runCommand(ctx, commands[i], s.Options.now().Add(-share)); return nil }); err != nil {
			s.fail("", err, 0)
		}
	}
	return max(n, 1), answers != nil
}

// answered is the heap for one line of a group. The methods of Answer hide those of Heap, which is embedded more deeply.
type answered struct {
	*group.Answer
	unanswered
}

type unanswered struct{ Heap }

// opOf returns the one request that a parsed line will make, if it can be in a group. Such a line must not fail before its request.
func (s *Shell) opOf(c *Command, parsing error) (op group.Op, ok bool) {
	if _, isAlias := s.aliases[c.name]; isAlias {
		return op, false
	}
	if parsing != nil || c.more || c.traced || len(c.options) > 0 || c.check() != nil || c.Verb.Batch == nil {
		return op, false
	}
	if s.inDoubt(LastAddress) && c.usesLastAddress() {
		return op, false
	}
	return c.Verb.Batch(s, c)
}
