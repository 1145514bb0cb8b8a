package raft

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"dmalloc/client/admin"
	holding "dmalloc/internal/command/hold"
	"dmalloc/internal/core/observe/raftlog"
	"dmalloc/internal/core/observe/trace"
	"dmalloc/internal/core/stepping"
	tty "dmalloc/internal/core/terminal"
	"dmalloc/message"
	"dmalloc/repl"
	"dmalloc/repl/internal/format"
)

// This file lets the user change data while a company is held. Such a command cannot finish until the user has delivered enough
// messages to commit its entry, so it must not block the shell:
//
//  1. heldChange starts the command in the background, and sends its request only to the current leader.
//  2. Once the request appears in that leader's log, the shell returns to the prompt. The command is now a pending write.
//  3. After each later command, takeDecided checks the logs, and reports the writes whose entries are committed or replaced.
//
// A committed entry need not end its command. For a name, the leader appends a second entry before it replies, so the write
// stays pending. At the prompt, a command that cannot run in the background is refused before it sends its change
// (refuseChanges). In a script, it waits for steps from another shell.

// maxPendingWrites bounds the commands that wait for a held company.
const maxPendingWrites = 12

// pendingWrites are the commands that wait for a held company, by the entry that they first proposed.
type pendingWrites map[string]*pendingWrite

// pendingWrite is a command whose request a held leader has appended. It went only to that leader, so it is never proposed again.
type pendingWrite struct {
	*repl.Detached
	company  message.CompanyID
	entry    raftlog.Entry
	requests chan proposal // capacity 1; a command may need several requests, one after another
	// stalledAt is the leader's commit index when the command last failed to end although its entry was committed, or 0.
	stalledAt uint64
}

// replyGrace is the least time for which a step waits for the reply to a committed write. After it, the write counts as needing more steps.
const replyGrace = time.Second

// proposal is a request that is about to be sent to a held company.
type proposal struct {
	leader message.NodeID
	id     uint32
}

// heldChange runs a change during a hold. If it goes to the held company, it returns as soon as the leader has appended it.
func heldChange(s *repl.Shell, c *repl.Call) (repl.Result, error) {
	impatient := holding.IsImpatient(c.Ctx)
	if !s.CanDetach(c) {
		if impatient {
			c.Ctx = refuseChanges(c.Ctx, s)
		}
		return c.Verb.Run(s, c)
	}

	id, held, _ := heldCompany(s, c)
	if !held {
		return c.Verb.Run(s, c)
	}
	v, err := view(s, c, id)
	if err != nil {
		return repl.Result{}, err
	}

	// Run the command in the background. Send its requests for the held company only to the current leader, and note each of them.
	writes := repl.StateOf[pendingWrites](s)
	full := len(writes) >= maxPendingWrites
	w := &pendingWrite{company: id, requests: make(chan proposal, 1)}
	// steer chooses the node for each change. only is the node that the user has chosen, or NoNode.
	steer := func(m *message.Message, only message.NodeID) (message.NodeID, error) {
		leader := newestLeader(v)
		switch {
		case m.Company != id && impatient && needsHeld(c.Ctx, s, m, id):
			// HOLD1: a script gets Timeout here, after its wait.
			return 0, holding.Refuse(message.Timeout, id, holding.NotPending, "nothing was changed")
		case m.Company != id:
			return only, nil
		case full:
			return 0, message.Errorf(message.Busy,
				"%d writes are already pending; nothing was changed; run `raft step` or `raft release`", maxPendingWrites)
		case only == message.NoNode && leader == nil:
			return 0, refusal(v, "nothing was changed")
		case only == message.NoNode:
			only = leader.Node
		}
		select {
		case w.requests <- proposal{only, trace.RequestID(m)}:
		default: // the command has several requests in flight, and it is enough to track one
		}
		return only, nil
	}
	w.Detached = s.Detach(admin.Steered(c.Ctx, steer), c)

	// If no proposal appears in the leader's log, the command has ended by itself or timed out.
	ctx, cancel := c.RequestContext()
	defer cancel()
	if !w.awaitProposal(ctx, s) {
		r, err := w.End(s)
		if err != nil && ctx.Err() != nil {
			err = ctx.Err()
		}
		return r, err
	}

	key := fmt.Sprintf("%020d %020d", w.entry.Index, w.entry.Term) // padded, so that the keys sort in log order
	writes[key] = w
	text := fmt.Sprintf("proposed as entry %s (term %s); its outcome is pending\n",
		message.IndexText(w.entry.Index), message.TermText(w.entry.Term))
	return withPending(s, c, id, repl.Result{
		Text:   text,
		Fields: []repl.Field{{"proposed", true}, {"index", w.entry.Index}, {"term", w.entry.Term}},
	})
}

// refuseChanges returns a context in which a command cannot send a change that would wait for the held company. ctx must be
// from holding.Impatient.
func refuseChanges(ctx context.Context, s *repl.Shell) context.Context {
	cluster := s.Options.Heap
	timeout := s.Timeout
	return admin.Steered(ctx, func(m *message.Message, only message.NodeID) (message.NodeID, error) {
		id, held := s.Held()
		commandEnded := !holding.IsImpatient(ctx) // background work that the command starts keeps the values of its context
		if !held || commandEnded {
			return only, nil
		}

		ctx, cancel := context.WithTimeout(ctx, timeout)
		defer cancel()
		if m.Company != id && !needsHeld(ctx, s, m, id) {
			return only, nil
		}

		// Another shell may have ended the hold.
		v, err := cluster.RaftLogs(ctx, id, raftlog.View{})
		if err != nil || !v.Held() {
			return only, nil
		}
		return 0, refusal(v, "the change was not sent") // an earlier step or attempt of the command may have had an effect
	})
}

// needsHeld reports whether a change to another company would wait for the held one, because it creates or removes a name.
func needsHeld(ctx context.Context, s *repl.Shell, m *message.Message, held message.CompanyID) bool {
	if !holding.MayNeed(m, held) {
		return false
	}
	if m.Op != message.NAME { // every new name needs the directory
		return true
	}

	// The directory asks the company of the name's allocation. A removal states only the name.
	var n message.Name
	if err := json.Unmarshal(m.Data, &n); err != nil {
		return false
	}
	if n.Address == 0 {
		named, err := s.Options.Heap.Named(ctx, n.Name)
		if err != nil {
			return holding.IsRefusal(err)
		}
		n.Address = named
	}
	home, inHeap := n.Address.Company()
	return inHeap && home == held
}

// refusal is the error for a change that is not sent to a held company.
func refusal(v raftlog.View, outcome string) error {
	obstacle := holding.NotPending
	if newestLeader(v) == nil {
		obstacle = holding.NoLeader
	}
	return holding.Refuse(message.Unavailable, v.Company, obstacle, outcome)
}

// newestLeader returns the running replica that leads in the highest term, even if a replica that does not lead has a later
// term. It returns nil if none leads.
func newestLeader(v raftlog.View) (leader *raftlog.Replica) {
	for i := range v.Replicas {
		r := &v.Replicas[i]
		leads := r.Answered() && r.Role == raftlog.Leader
		if leads && (leader == nil || r.Term > leader.Term) {
			leader = r
		}
	}
	return leader
}

// awaitProposal waits until the held leader has appended the command's next request. It returns false if the command or ctx ends.
func (w *pendingWrite) awaitProposal(ctx context.Context, s *repl.Shell) bool {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	go func() { // ends with this call
		defer cancel()
		select {
		case <-w.Done:
		case <-ctx.Done():
		}
	}()

	for {
		select {
		case p := <-w.requests:
			// Look for the request in the leader's log, until the command makes a newer one.
			for ctx.Err() == nil && len(w.requests) == 0 {
				e, err := s.Options.Heap.FindProposal(ctx, w.company, p.leader, p.id)
				if e.Index != 0 {
					w.entry = e
					return true
				}
				if err != nil { // the hold may have ended
					break
				}
			}
		case <-ctx.Done():
			return false
		}
	}
}

// outcome is what has become of a pending write.
type outcome struct {
	Line      string `json:"line"`
	Index     uint64 `json:"index"`
	Term      uint64 `json:"term"`
	Committed bool   `json:"committed"`
	Result    string `json:"result"` // what the command would have printed

	command *repl.Detached
}

func (o outcome) text(width int) string {
	return tty.Fold(fmt.Sprintf("`%s`: %s\n", format.Escape(o.Line, false), o.Result), width)
}

// hasUndecided reports whether a write of v's company still has no outcome.
func hasUndecided(s *repl.Shell, v raftlog.View) bool {
	writes := slices.Collect(maps.Values(repl.StateOf[pendingWrites](s)))
	return slices.ContainsFunc(writes, func(w *pendingWrite) bool {
		return w.company == v.Company && !w.isDecided(v)
	})
}

// isDecided reports whether a replica has committed the write's entry, or another entry that rules it out. A write also counts
// as decided if the commit index has passed it, although its entry is too old for the view to show which one was committed.
func (w *pendingWrite) isDecided(v raftlog.View) bool {
	if stepping.FateOf(w.entry, v) != stepping.Undecided {
		return true
	}
	return slices.ContainsFunc(v.Replicas, func(r raftlog.Replica) bool { return r.Commit >= w.entry.Index })
}

// continues waits for the reply to a write whose entry its leader has committed. It reports whether the command needs more steps,
// because it has made a further request or the leader has more to do.
func (w *pendingWrite) continues(ctx context.Context, s *repl.Shell, v raftlog.View) bool {
	if !v.Held() {
		return w.awaitProposal(ctx, s)
	}

	commit := newestLeader(v).Commit
	if commit != w.stalledAt { // otherwise there is no new reason to expect the reply
		ctx, cancel := context.WithTimeout(ctx, max(replyGrace, s.QuickTimeout()))
		defer cancel()
		if w.awaitProposal(ctx, s) {
			w.stalledAt = 0
			return true
		}
	}

	select {
	case <-w.Done:
		return false
	default:
		w.stalledAt = commit
		return true
	}
}

// stalledText names the writes of a company whose entries are committed, but that need more steps.
func stalledText(s *repl.Shell, id message.CompanyID) (text string) {
	writes := repl.StateOf[pendingWrites](s)
	for _, key := range slices.Sorted(maps.Keys(writes)) {
		if w := writes[key]; w.company == id && w.stalledAt != 0 {
			waits := outcome{Line: w.Line, Result: "entry " + message.IndexText(w.entry.Index) + " is committed, but the command needs more steps"}
			text += waits.text(s.Console.Width())
		}
	}
	return text
}

// takeDecided ends the writes that v shows to be decided, and returns their outcomes.
func takeDecided(ctx context.Context, s *repl.Shell, v raftlog.View) (all []outcome) {
	ctx, cancel := context.WithTimeout(ctx, s.Timeout)
	defer cancel()
	writes := repl.StateOf[pendingWrites](s)
	for _, key := range slices.Sorted(maps.Keys(writes)) {
		w := writes[key]
		if w.company != v.Company || !w.isDecided(v) {
			continue
		}

		fate := stepping.FateOf(w.entry, v)
		leader := newestLeader(v)
		proposerLeads := leader != nil && leader.Term == w.entry.Term
		mayGetReply := fate != stepping.Discarded && proposerLeads // only the leader that proposed the entry replies
		if mayGetReply && w.continues(ctx, s, v) {
			continue
		}

		delete(writes, key)
		r, err := w.End(s)
		o := outcome{
			Line:      w.Line,
			Index:     w.entry.Index,
			Term:      w.entry.Term,
			Committed: err == nil || fate == stepping.Committed, // the entry can be committed although the reply was lost
			command:   w.Detached,
		}
		index := message.IndexText(w.entry.Index)
		switch {
		case err == nil:
			o.Result = strings.TrimSpace(r.Text)
		case fate == stepping.Discarded:
			o.Result = "failed, because a later leader has replaced entry " + index
		case fate == stepping.Undecided:
			o.Result = "its outcome is unknown, because entry " + index + " is no longer at the end of the log"
		case proposerLeads && message.CodeOf(err) != message.Canceled:
			o.Result = fmt.Sprintf("entry %s is committed, with the reply: %v", index, err)
		case proposerLeads || w.stalledAt != 0:
			o.Result = "entry " + index + " is committed, but its leader has not finished the command; the outcome is unknown"
		default:
			o.Result = "a later leader has committed entry " + index + "; the reply is lost"
		}
		all = append(all, o)
	}
	return all
}

// reportDecided prints the outcomes that something other than a `raft` command has brought about, such as `heal`.
func reportDecided(s *repl.Shell, c *repl.Call) {
	companies := map[message.CompanyID]bool{}
	for _, w := range repl.StateOf[pendingWrites](s) {
		companies[w.company] = true
	}

	// If `heal` has just ended the hold, wait for the outcomes. Otherwise, only look once.
	var limit time.Duration
	if _, wasHeld := s.Held(); wasHeld && c.Verb.Name == "heal" {
		if _, stillHeld, _ := heldCompany(s, c); !stillHeld {
			limit = s.Timeout
		}
	}

	allDecided := func(v raftlog.View) bool { return !hasUndecided(s, v) }
	for id := range companies {
		v, _ := awaitView(s, c, id, limit, allDecided)
		for _, o := range takeDecided(c.Ctx, s, v) {
			o.command.Announce(s, strings.TrimSpace(o.text(s.Console.Width())), o.Committed)
		}
	}
}

// abandonWrites ends the pending writes of a shell that exits.
func abandonWrites(s *repl.Shell) {
	for _, w := range repl.StateOf[pendingWrites](s) {
		if _, err := w.End(s); err != nil {
			s.Console.Say(format.Yellow, "note: the outcome of `"+w.Line+"` is unknown; it was still pending")
		}
	}
}
