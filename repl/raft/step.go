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

const (
	quietWait = 2 * time.Second // for a company to finish what it is doing before a hold
	viewPoll  = 20 * time.Millisecond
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
		if word := c.Args[0].Text; word != "" && unicode.IsLetter(rune(word[0])) {
			if _, err := repl.ParseCompany(word); err != nil {
				return repl.Result{}, c.Usage("invalid argument %s: expected a company, or one of hold, step, drop, timeout and release", message.Quote(word))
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
	v, err := heap(s).RaftLogs(ctx, id, last[id.String()])
	if err == nil {
		last[id.String()] = v
	}
	return v, err
}

// awaitView returns the first view that satisfies a condition, or the last one within the limit.
func awaitView(s *repl.Shell, c *repl.Call, id message.CompanyID, limit time.Duration, ok func(raftlog.View) bool) (raftlog.View, error) {
	ctx, cancel := context.WithTimeout(c.Ctx, limit)
	defer cancel()
	for {
		if v, err := view(s, c, id); err != nil || ok(v) || !wait.Sleep(ctx, viewPoll) {
			return v, err
		}
	}
}

// isQuiet reports whether a leader has nothing more to tell its reachable followers, so that a hold begins without messages.
func isQuiet(v raftlog.View) bool {
	l := v.Leader()
	return l == nil || !slices.ContainsFunc(v.Replicas, func(r raftlog.Replica) bool {
		p, follows := l.Follower(r.Node)
		return r.State == "" && (r.Commit < l.Last || follows && p.Match < l.Last)
	})
}

func hold(s *repl.Shell, c *repl.Call) (repl.Result, error) {
	if _, held := s.Held(); !held && len(c.Args) == 1 {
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
	s.QuickDirectory(c)
	if _, err := awaitView(s, c, id, quietWait, func(v raftlog.View) bool { return v.Held() || isQuiet(v) }); err != nil {
		return repl.Result{}, err
	}
	ctx, cancel := c.RequestContext()
	defer cancel()
	f, err := s.Options.Control.Fault(ctx, "raft hold "+id.String(), 0)
	if err != nil {
		return repl.Result{}, err
	}
	s.SetHeld(&id)
	text := fmt.Sprintf("%s is held until `raft release`\n", id.Name())
	return withPending(s, c, id, repl.Result{Text: text, Fields: []repl.Field{{"id", f.ID}, {"kind", f.Kind}, {"fault", f.Fault}}})
}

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
	steps, failure := heap(s).StepRaft(c.Ctx, id, a)
	if len(steps) == 0 {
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
	if a.Do = do; do == stepping.Timeout {
		a.Node, err = repl.ParseNode(c.Args[1].Text)
		return a, err
	}
	for _, w := range c.Args[1:] {
		for part := range strings.FieldsFuncSeq(w.Text, func(r rune) bool { return r == ',' }) {
			from, to, isRange := strings.Cut(part, "-")
			first, err := message.ParseNumber(from)
			last := first
			if err == nil && isRange {
				last, err = message.ParseNumber(to)
			}
			if err != nil || first == 0 || last < first {
				return a, message.Errorf(message.InvalidArgument, "invalid message number %s: expected a number from `raft`, or a range such as 5-8", message.Quote(part))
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
	if _, err := awaitView(s, c, id, s.Timeout, func(v raftlog.View) bool { return !hasUndecided(s, v) }); err != nil {
		return repl.Result{}, err
	}
	return withPending(s, c, id, repl.Result{Text: id.Name() + " runs again\n"})
}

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
	if v.Held() {
		r.Text += strings.Join(pendingLines(v), "\n") + "\n"
	}
	r.Fields = append(r.Fields, repl.Field{"company", id}, repl.Field{"decided", format.NonNil(decided)}, repl.Field{"pending", format.NonNil(v.Pending)})
	r.Columns = []string{"id", "from", "to", "kind", "text"}
	for _, m := range v.Pending {
		r.Rows = append(r.Rows, []string{format.Plain(m.ID), m.From.String(), m.To.String(), m.Kind, m.Text})
	}
	return r, nil
}
