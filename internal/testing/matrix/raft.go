package matrix

import (
	"context"
	"errors"
	"slices"

	"dmalloc/internal/core/observe/raftlog"
	"dmalloc/internal/core/observe/trace"
	"dmalloc/internal/lab/history"
	"dmalloc/message"
)

// traceKill kills nodes while all nodes record their events, and then orders the events as the shell's `trace` does.
func traceKill(r *run) {
	fetch := func() (lanes []trace.Lane) {
		for _, id := range r.running() {
			r.operate("fetch the events of node "+id.String(), func(ctx context.Context) error {
				var cursor trace.Cursor
				a, err := r.admin.Ask(ctx, id, cursor.Request(true))
				if err != nil {
					return err
				}
				b, err := cursor.Read(a)
				lanes = append(lanes, trace.Lane{Node: id, Events: b.Events})
				return err
			})
		}
		return lanes
	}
	fetch()
	kill(r)
	if t := trace.Build(fetch(), r.directory()); !slices.ContainsFunc(t.Steps, func(s trace.Step) bool { return s.Kind == trace.Start }) {
		r.fail(history.Stuck, "the trace of a restart has %d events, but no start", len(t.Steps))
	}
	r.compareLogs()
	r.checkElections()
}

// compareLogs checks the view of `raft`: replicas that know an entry to be committed must have the same entry.
func (r *run) compareLogs() {
	for _, c := range r.directory().Companies {
		r.operate("compare the Raft logs of company "+c.ID.String(), func(ctx context.Context) error {
			v, err := r.admin.RaftLogs(ctx, c.ID, raftlog.View{})
			terms, compared := map[uint64]uint64{}, false // by index
			for _, x := range v.Replicas {
				for _, e := range x.Entries {
					if !x.Answered() || e.Index > x.Commit {
						continue
					}
					term, seen := terms[e.Index]
					if seen && term != e.Term {
						r.fail(history.Diverged, "committed entry %d of company %s has the terms %d and %d: %+v", e.Index, c.ID, term, e.Term, v)
					}
					terms[e.Index], compared = e.Term, compared || seen
				}
			}
			if err == nil && !compared && !slices.ContainsFunc(v.Replicas, func(x raftlog.Replica) bool { return x.First > x.Last }) {
				return errors.New("no two replicas have reported the same committed entry") // and no snapshot has emptied a log
			}
			return err
		})
	}
}

// checkElections checks the report of `leaders`: a node votes for at most one candidate in a term.
func (r *run) checkElections() {
	r.operate("list the elections", func(ctx context.Context) error {
		report, err := r.admin.ExplainElections(ctx)
		counted := false
		for _, t := range report.Terms {
			counted = counted || len(t.Votes) > 1
			for _, f := range report.Failures {
				if f.Company == t.Company && f.Term == t.Term && slices.ContainsFunc(f.Votes, func(n message.NodeID) bool { return slices.Contains(t.Votes, n) }) {
					r.fail(history.Diverged, "a node voted twice in one term: %+v and %+v", t, f)
				}
			}
		}
		if err == nil && !counted {
			return errors.New("no election has its votes")
		}
		return err
	})
}
