package raft

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"
	"unicode"

	"dmalloc/internal/core/observe/health"
	"dmalloc/internal/core/observe/raftlog"
	"dmalloc/internal/core/stepping"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
	"dmalloc/repl"
	"dmalloc/repl/internal/format"
)

// This file has the commands that step through Raft by hand. While a company is held, its timers are stopped and its messages are
// queued, and the user decides which of them are delivered or dropped.

const (
	quietWait = 2 * time.Second       // how long a hold waits for the company's replication to settle
	viewPoll  = 20 * time.Millisecond // how often awaitView rereads the logs
)

// runRaft runs any form of `raft`.
func runRaft(s *repl.Shell, c *repl.Call) (repl.Result, error) {
	if len(c.Args) > 0 {
		switch c.Args[0].Text {
		case "hold":
			return hold(s, c)
		case "step":
			return step(s, c, stepping.Deliver)
		case "drop":
			return step(s, c, stepping.Drop)
		case "timeout":
			return step(s, c, stepping.Timeout)
		case "release":
			return release(s, c)
		}

		// Anything else is a company. If it looks like a word, it was probably meant as a subcommand.
		word := c.Args[0].Text
		if word != "" && unicode.IsLetter(rune(word[0])) {
			if _, err := repl.ParseCompany(word); err != nil {
				return repl.Result{}, c.Usage("invalid argument %s: expected a company, or one of hold, step, drop, timeout and release",
					message.Quote(word))
			}
		}
	}
	return showLogs(s, c)
}

// companyIn returns the company that the words name, or the default one.
func companyIn(s *repl.Shell, words []repl.Word) (message.CompanyID, error) {
	if len(words) > 0 {
		return repl.ParseCompany(words[0].Text)
	}
	if id, held := s.Held(); held {
		return id, nil
	}
	return s.CurrentCompany(), nil
}

// heldCompany asks the cluster which company is held, and tells the shell.
func heldCompany(s *repl.Shell, c *repl.Call) (_ message.CompanyID, held bool, _ error) {
	if s.Options.Control == nil {
		return 0, false, repl.NoLauncher("hold")
	}
	ctx, cancel := c.RequestContext()
	defer cancel()
	faults, err := s.Options.Control.Faults(ctx)
	id, held := health.HeldBy(faults)
	if held {
		s.SetHeld(&id)
	} else if err == nil {
		s.SetHeld(nil)
	}
	return id, held, err
}

// view returns a company's logs, and remembers them for the replicas that stop answering.
func view(s *repl.Shell, c *repl.Call, id message.CompanyID) (raftlog.View, error) {
	ctx, cancel := c.RequestContext()
	defer cancel()
	last := repl.StateOf[lastViews](s)
	v, err := s.Options.Heap.RaftLogs(ctx, id, last[id.String()])
	if err == nil {
		last[id.String()] = v
	}
	return v, err
}

// awaitView returns the first view that satisfies a condition, or the last one within the limit.
func awaitView(
	s *repl.Shell, c *repl.Call, id message.CompanyID, limit time.Duration, ok func(raftlog.View) bool,
) (raftlog.View, error) {
	ctx, cancel := context.WithTimeout(c.Ctx, limit)
	defer cancel()
	for {
		v, err := view(s, c, id)
		if err != nil || ok(v) {
			return v, err
		}
		if !wait.Sleep(ctx, viewPoll) {
			return v, nil
		}
	}
}

// isQuiet reports whether a leader has nothing more to tell its reachable followers, so that a hold begins without messages.
func isQuiet(v raftlog.View) bool {
	leader := v.Leader()
	if leader == nil {
		return true
	}
	return !slices.ContainsFunc(v.Replicas, func(r raftlog.Replica) bool {
		progress, follows := leader.Follower(r.Node)
		reachable := r.State == ""
		lacksCommit := r.Commit < leader.Last
		lacksEntries := follows && progress.Match < leader.Last
		return reachable && (lacksCommit || lacksEntries)
	})
}

// hold is `raft hold`.
func hold(s *repl.Shell, c *repl.Call) (repl.Result, error) {
	if _, held := s.Held(); !held && len(c.Args) == 1 { // no company was given, so the company of `_` will be held
		if err := s.CheckCurrentCompany(c, "raft hold", "a company number"); err != nil {
			return repl.Result{}, err
		}
	}

	id, err := companyIn(s, c.Args[1:])
	if err != nil {
		return repl.Result{}, err
	}
	if s.Options.Control == nil {
		return repl.Result{}, repl.NoLauncher("hold")
	}

	resumeLoad := s.PauseLoad(c.Ctx) // so that the hold begins without messages
	defer resumeLoad()

	s.QuickDirectory(c) // this tells the client if the owners have changed
	ready := func(v raftlog.View) bool { return v.Held() || isQuiet(v) }
	if _, err := awaitView(s, c, id, quietWait, ready); err != nil {
		return repl.Result{}, err
	}

	ctx, cancel := c.RequestContext()
	defer cancel()
	f, err := s.Options.Control.Fault(ctx, "raft hold "+id.String(), 0) // no duration: it lasts until it is healed
	if err != nil {
		return repl.Result{}, err
	}
	s.SetHeld(&id)
	text := fmt.Sprintf("%s is held until `raft release`\n", id.Name())
	return withPending(s, c, id, repl.Result{
		Text:   text,
		Fields: []repl.Field{{"id", f.ID}, {"kind", f.Kind}, {"fault", f.Fault}},
	})
}

// step is `raft step`, `raft drop` and `raft timeout`. do is the action that the subcommand stands for.
func step(s *repl.Shell, c *repl.Call, do string) (repl.Result, error) {
	a, err := parseAction(c, do)
	if err != nil {
		return repl.Result{}, err
	}
	id, held, err := heldCompany(s, c)
	if err == nil && !held {
		err = message.Errorf(message.InvalidArgument, "no company is held; run `raft hold` first")
	}
	if err != nil {
		return repl.Result{}, err
	}

	steps, failure := s.Options.Heap.StepRaft(c.Ctx, id, a)
	if len(steps) == 0 { // otherwise show the steps that were taken before the failure
		return repl.Result{}, failure
	}
	r := repl.Result{Text: stepsText(steps, s.Console.Width()), Fields: []repl.Field{{"steps", steps}}}
	if failure != nil {
		r.Failure = message.Errorf(message.CodeOf(failure), "%v", failure)
	}
	return withPending(s, c, id, r)
}

// parseAction reads the arguments of `raft step`, `raft drop` and `raft timeout`.
func parseAction(c *repl.Call, do string) (a stepping.Action, err error) {
	a.Do = do
	if do == stepping.Timeout {
		a.Node, err = repl.ParseNode(c.Args[1].Text)
		return a, err
	}

	if len(c.Args) > 1 && slices.Contains([]string{"all", "from", "to"}, c.Args[1].Text) {
		a.Select, err = parseSelection(c)
		return a, err
	}

	for _, w := range c.Args[1:] {
		isComma := func(r rune) bool { return r == ',' }
		for part := range strings.FieldsFuncSeq(w.Text, isComma) {
			from, to, isRange := strings.Cut(part, "-")
			first, err := message.ParseNumber(from)
			last := first
			if err == nil && isRange {
				last, err = message.ParseNumber(to)
			}
			if err != nil || first == 0 || last < first {
				return a, message.Errorf(message.InvalidArgument,
					"invalid message number %s: expected a number from `raft`, a range such as 5-8, all, from NODES or to NODES", message.Quote(part))
			}
			if last-first >= uint64(stepping.MaxIDs-len(a.IDs)) {
				return a, message.Errorf(message.InvalidArgument, "too many messages: the limit is %d in one command", stepping.MaxIDs)
			}
			for i := range last - first + 1 {
				a.IDs = append(a.IDs, first+i)
			}
		}
	}
	if len(a.IDs) == 0 && len(c.Args) > 1 {
		return a, c.Usage("missing a message number")
	}
	return a, nil
}

// parseSelection reads `all`, or `from NODES` and `to NODES`.
func parseSelection(c *repl.Call) (*stepping.Selection, error) {
	var selection stepping.Selection
	words := c.Args[1:]
	if words[0].Text == "all" {
		if len(words) > 1 {
			return nil, c.Usage("%s does not take %s after all", c.FullName(), message.Quote(words[1].Text))
		}
		return &selection, nil
	}

	unused := map[string]*[]message.NodeID{"from": &selection.From, "to": &selection.To}
	for pair := range slices.Chunk(words, 2) {
		keyword := pair[0].Text
		nodes := unused[keyword]
		if nodes == nil {
			return nil, message.Errorf(message.InvalidArgument,
				"%s does not take %s here: give from and to once each, with commas between the nodes, as in `%[1]s from 0 to 1,2`",
				c.FullName(), message.Quote(keyword))
		}
		if len(pair) == 1 {
			return nil, message.Errorf(message.InvalidArgument, "%s requires nodes, as in `%s %[1]s 1,2`", keyword, c.FullName())
		}
		delete(unused, keyword)

		for word := range strings.SplitSeq(pair[1].Text, ",") {
			n, err := repl.ParseNode(word)
			if err != nil {
				return nil, err
			}
			*nodes = append(*nodes, n)
		}
	}
	return &selection, nil
}

// release is `raft release`. It ends the hold, and waits for the outcomes of the pending writes.
func release(s *repl.Shell, c *repl.Call) (repl.Result, error) {
	id, held, err := heldCompany(s, c)
	if err != nil || !held {
		return repl.Result{Text: "no company is held\n", Fields: []repl.Field{{"pending", []raftlog.Message{}}}}, err
	}

	ctx, cancel := c.RequestContext()
	defer cancel()
	if _, err := s.Options.Control.Heal(ctx, "hold"); err != nil {
		return repl.Result{}, err
	}
	s.SetHeld(nil)

	allDecided := func(v raftlog.View) bool { return !hasUndecided(s, v) }
	if _, err := awaitView(s, c, id, s.Timeout, allDecided); err != nil {
		return repl.Result{}, err
	}
	return withPending(s, c, id, repl.Result{Text: id.Name() + " runs again\n"})
}

// atTerminal reports whether a person reads the results, and not a program.
func atTerminal(s *repl.Shell) bool { return s.Console.Width() > 0 }

// withPending adds to a result the outcomes of the writes that are now decided, and the pending messages.
func withPending(s *repl.Shell, c *repl.Call, id message.CompanyID, r repl.Result) (repl.Result, error) {
	v, err := view(s, c, id)
	if err != nil {
		return repl.Result{}, err
	}

	decided := takeDecided(c.Ctx, s, v)
	for _, o := range decided {
		r.Text += o.text(s.Console.Width())
	}
	if stalled := stalledText(s, id); stalled != "" {
		r.Text += stalled
		if v, err = view(s, c, id); err != nil { // the leader may have appended the command's next entry meanwhile
			return repl.Result{}, err
		}
	}

	// At a terminal, a line such as `raft step to 1; raft step from 1` lists the messages only once, at its end.
	listedLater := atTerminal(s) && c.NextVerb() == "raft"
	if v.Held() && !listedLater {
		r.Text += strings.Join(pendingLines(v, atTerminal(s)), "\n") + "\n"
	}

	r.Fields = append(r.Fields,
		repl.Field{"company", id},
		repl.Field{"decided", format.NonNil(decided)},
		repl.Field{"pending", format.NonNil(v.Pending)})
	r.Columns = []string{"id", "from", "to", "kind", "text"}
	for _, m := range v.Pending {
		r.Rows = append(r.Rows, []string{format.Plain(m.ID), m.From.String(), m.To.String(), m.Kind, m.Text})
	}
	return r, nil
}
