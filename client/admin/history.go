package admin

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"time"

	"dmalloc/client/control"
	"dmalloc/election"
	"dmalloc/internal/client/rpc"
	"dmalloc/internal/client/scope"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

// Chronicle returns the launcher's log of events on nodes and links; see [control.Client.Chronicle]. The error is
// Unsupported if the cluster has no launcher.
func (ac AdminClient) Chronicle(ctx context.Context, after uint64, wait time.Duration) ([]message.LauncherEvent, error) {
	if ac.launcher.Chronicle == nil {
		return nil, control.NoLauncher(message.New(message.CHRONICLE))
	}
	return ac.launcher.Chronicle(ctx, after, wait)
}

// Elections returns the leadership history of all companies, merged from the nodes that answer.
func (ac AdminClient) Elections(ctx context.Context) ([]message.Tenure, error) {
	if err := scope.Refuse(ctx); err != nil {
		return nil, err
	}
	var all [][]message.Tenure
	ac.rpc.Broadcast(ctx, message.ELECTIONS, func(_ message.NodeID, a *message.Message) {
		var t []message.Tenure
		if json.Unmarshal(a.Data, &t) == nil {
			all = append(all, t)
		}
	})
	return election.Merge(all...), ctx.Err()
}

// ExplainElections is Elections with the cause and the votes of each term, and with the elections that failed. If some nodes do not
// answer, it says so in a notice (see SetNotice in package client).
func (ac AdminClient) ExplainElections(ctx context.Context) (election.Report, error) {
	if err := scope.Refuse(ctx); err != nil {
		return election.Report{}, err
	}

	var records []election.Record
	var silent []message.NodeID // starts with all nodes; each one that answers is removed
	for _, n := range ac.rpc.Directory().Present() {
		silent = append(silent, n.ID)
	}

	m := message.New(message.ELECTIONS)
	m.Value = election.AskRecord // asks for the full record, and not only for the tenures
	ac.rpc.BroadcastMessage(ctx, m, func(n message.NodeID, reply *message.Message) {
		silent = slices.DeleteFunc(silent, func(x message.NodeID) bool { return x == n })
		var r election.Record
		if json.Unmarshal(reply.Data, &r) == nil {
			records = append(records, r)
		}
	})
	if len(records) == 0 && ctx.Err() == nil {
		return election.Report{}, message.Errorf(message.Unavailable, "cannot list the elections: no node answered; run `status`")
	}

	if only, fixed := rpc.FixedNode(ctx); fixed { // the caller has chosen a node with OnNode
		ac.rpc.Notify(fmt.Sprintf("showing only what node %s has seen", only))
	} else if len(silent) > 0 {
		ac.rpc.Notify(rpc.Nodes(silent) + " did not answer, so some elections or votes may be missing")
	}

	soon, cancel := ac.rpc.WithTimeout(ctx, rpc.StatusWait)
	defer cancel()
	events, _ := ac.Chronicle(soon, 0, 0) // all events, without waiting; on failure, the report lacks what happened to each leader
	return election.Explain(records, events), ctx.Err()
}

// failoverFromHistory finds the companies that a node led at time atMS, and splits them into those that have elected a
// leader since, which may be the same node, and those that have not. elections is sorted by company and time.
func failoverFromHistory(elections []message.Tenure, node message.NodeID, atMS int64) (f Failover) {
	f = Failover{TookOver: []Successor{}, WithoutLeader: []message.CompanyID{}}
	for i, t := range elections {
		if t.Leader != node || t.FromMS > atMS {
			continue
		}
		// The node began to lead before atMS. It still led then, unless the company's next tenure began earlier.
		isLatest := i+1 == len(elections) || elections[i+1].Company != t.Company
		if isLatest {
			f.WithoutLeader = append(f.WithoutLeader, t.Company)
		} else if next := elections[i+1]; next.FromMS >= atMS {
			f.TookOver = append(f.TookOver, Successor{Company: next.Company, Node: next.Leader, GapMS: next.GapMS, term: next.Term})
		}
	}
	return f
}

// TookOver waits until every company that a node led when it died has a leader again, or ctx ends, and returns the new
// leaders. Unlike [AdminClient.Failover], it works after the fact, from the election history.
func (ac AdminClient) TookOver(ctx context.Context, node message.NodeID, died time.Time) Failover {
	if scope.Active(ctx) { // a transaction or a snapshot is refused, but there is no error result
		return Failover{}
	}
	for {
		all, _ := ac.Elections(ctx) // the only error is that of ctx, which is checked below
		f := failoverFromHistory(all, node, died.UnixMilli())
		allHaveLeaders := len(all) > 0 && len(f.WithoutLeader) == 0
		if ctx.Err() != nil || allHaveLeaders {
			return f
		}
		wait.Sleep(ctx, electionPollInterval)
	}
}
