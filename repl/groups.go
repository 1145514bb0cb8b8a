package repl

import (
	"context"
	"strings"
	"time"

	"dmalloc/repl/group"
)

// This file speeds up scripts. A group is a sequence of consecutive lines, such as many `w` commands, whose requests package group
// sends together. The shell then runs each of those lines as usual, but on a heap that only returns the answer already received.
// Grouping is an optimization: any line that does not qualify runs alone. It is unrelated to the groups of commands in the help.

// runLines runs script lines that have already been read. Where it can, it has package group send their requests in advance.
// first is the number of the first line, or 0 if the lines have no numbers.
func (s *Shell) runLines(ctx context.Context, lines []string, first int) {
	for _, line := range lines {
		s.stopGroupingForLog(line)
	}

	for at := 0; at < len(lines) && !s.finished(ctx); {
		begin := func(i int) { // records the number of the line that is about to run, for error messages
			if first > 0 {
				s.line = first + at + i
			}
		}
		n, done := s.runGroup(ctx, lines[at:], begin)
		if !done {
			for i := 0; i < n && !s.finished(ctx); i++ {
				begin(i)
				s.runLine(ctx, lines[at+i])
			}
		}
		at += n
	}
}

// stopGroupingForLog turns grouping off for good if line has a `log` command. A group of changes is one transaction, so the log would
// show transactions in place of the script's own operations.
func (s *Shell) stopGroupingForLog(line string) {
	if !strings.Contains(line, "log") {
		return
	}
	for c := (Command{next: line, more: true}); c.more; {
		c, _ = parseNext(c.next)
		if c.Verb != nil && c.Verb.Name == "log" {
			s.groups = nil
		}
	}
}

// mayGroup reports whether the state of the shell allows it to send the requests of several lines together.
func (s *Shell) mayGroup() bool {
	if s.groups == nil || s.Tx != nil || s.changesBarred() != nil || s.lacksFile() {
		return false
	}
	showsEachRequest := s.Tracing || s.receiptsOn || s.timing
	if showsEachRequest {
		return false
	}
	// `again` retries a single request whose outcome is unknown, and during a hold `raft step` advances single requests.
	return s.Heap.InDoubt() == 0 && s.held.Load() == nil
}

// lineGroup is a run of script lines whose requests are of one kind. Its slices have one element for each command.
type lineGroup struct {
	length   int // the number of lines, including empty ones and comments
	commands []Command
	indexes  []int // the line of each command
	ops      []group.Op
}

// collectGroup returns the longest group at the start of lines, which may be empty.
func (s *Shell) collectGroup(lines []string) (g lineGroup) {
	// A panic only ends the group. The line will panic again when it runs alone, and is reported then.
	_ = CatchPanic(func() error {
		for ; g.length < len(lines) && len(g.ops) < group.MaxOps; g.length++ {
			line := lines[g.length]
			if checkLine(line) != nil {
				break
			}

			c, err := parseNext(line)
			if blank := err == nil && !c.more && c.Verb == nil; blank {
				continue
			}
			op, ok := s.opOf(&c, err)
			otherKind := len(g.ops) > 0 && op.Kind != g.ops[0].Kind
			if !ok || otherKind {
				break
			}

			g.commands = append(g.commands, c)
			g.indexes = append(g.indexes, g.length)
			g.ops = append(g.ops, op)
		}
		return nil
	})
	return g
}

// runGroup tries to run the first lines as a group, and calls begin with the index of each line that it runs. n is the number of
// lines that it has considered, at least one. If done is false, it has run none of them, and the caller must run them one by one.
func (s *Shell) runGroup(ctx context.Context, lines []string, begin func(int)) (n int, done bool) {
	if len(lines) < group.MinOps || !s.mayGroup() {
		return 1, false
	}

	// Send the requests of the whole group.
	start := s.Options.now()
	g := s.collectGroup(lines)

	var answers []group.Answer
	err := CatchPanic(func() error {
		answers = s.sendGroup(ctx, g.ops)
		return nil
	})
	if err != nil {
		answers = group.Failed(len(g.ops), err) // changes may have been sent
	}

	// Run each command as usual, on a heap that replays its answer.
	heap := s.Heap
	timePerLine := s.Options.now().Sub(start) / time.Duration(max(len(g.ops), 1)) // each line reports an equal share of the group's time
	defer func() { s.Heap = heap }()
	for i := range answers {
		// If the shell must stop, it can drop the remaining reads. The changes have been sent, so each must still be reported.
		if g.ops[i].Kind == group.Read && s.finished(ctx) {
			break
		}

		begin(g.indexes[i])
		s.history.Add(lines[g.indexes[i]])
		s.Heap = answered{&answers[i], unanswered{heap}}
		err := CatchPanic(func() error {
			s.runCommand(ctx, g.commands[i], s.Options.now().Add(-timePerLine))
			return nil
		})
		if err != nil {
			s.fail("", err, 0)
		}
	}
	return max(g.length, 1), answers != nil // without answers, the group was not performed and nothing has changed
}

// sendGroup sends the requests of a group, under one guard for all of them. It returns nil if it has not performed them.
func (s *Shell) sendGroup(ctx context.Context, ops []group.Op) []group.Answer {
	if len(ops) < group.MinOps {
		return nil
	}
	if ops[0].Kind == group.Read {
		return s.groups.Do(ctx, ops, s.Timeout)
	}

	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	unguard, err := s.guard(ctx, cancel)
	if err != nil { // each line will report it
		return nil
	}
	defer unguard()
	return s.groups.Do(ctx, ops, s.Timeout)
}

// answered is the heap for one line of a group. It uses the methods that Answer has, and those of the real Heap for the rest. Go
// selects the method that is embedded least deeply. At the same depth, the names that both have would be ambiguous.
type answered struct {
	*group.Answer
	unanswered
}

// unanswered exists only to embed Heap one level deeper than Answer.
type unanswered struct{ Heap }

// opOf returns the one request that a parsed line will make, if it can be in a group. Such a line must not fail before its request.
func (s *Shell) opOf(c *Command, parseErr error) (op group.Op, ok bool) {
	if _, isAlias := s.aliases[c.name]; isAlias {
		return op, false
	}
	simple := !c.more && !c.traced && len(c.options) == 0
	if parseErr != nil || !simple {
		return op, false
	}
	if err := c.check(); err != nil || c.Verb.Batch == nil {
		return op, false
	}
	mayRefuseLast := s.inDoubt(LastAddress) || s.firstFailure != ""
	if mayRefuseLast && c.usesLastAddress() { // the shell may have to refuse the line before its request is sent
		return op, false
	}
	return c.Verb.Batch(s, c)
}
