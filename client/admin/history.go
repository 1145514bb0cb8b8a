package admin

import (
	"context"
	"encoding/json"
	"time"

	"dmalloc/client/control"
	"dmalloc/client/internal/rpc"
	"dmalloc/client/internal/scope"
	"dmalloc/election"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

// Chronicle says what has happened to nodes and links, like that of Control. Without a launcher it is Unsupported.
func (ac AdminClient) Chronicle(ctx context.Context, after uint64, wait time.Duration) ([]message.Happening, error) {
	if ac.backend.Launcher().Chronicle == nil {
		return nil, control.NoLauncher(message.New(message.CHRONICLE))
	}
	return ac.backend.Launcher().Chronicle(ctx, after, wait)
}

// Elections lists who led which company and when, as far as any node remembers.
func (ac AdminClient) Elections(ctx context.Context) ([]message.Tenure, error) {
	if err := scope.Refuse(ctx); err != nil {
		return nil, err
	}
	var all [][]message.Tenure
	rpc.Broadcast(ctx, ac.backend, message.ELECTIONS, func(_ message.NodeID, a *message.Message) {
		var t []message.Tenure
		if json.Unmarshal(a.Data, &t) == nil {
			all = append(all, t)
		}
	})
	return election.Merge(all...), ctx.Err()
}

// failoverFromHistory sorts out who leads what a node led at a time, by the elections that are known: the companies that others lead,
// or the node itself again, and those that wait for a leader.
func failoverFromHistory(elections []message.Tenure, node message.NodeID, atMS int64) (f Failover) {
	f = Failover{TookOver: []Successor{}, WithoutLeader: []message.CompanyID{}}
	for i, t := range elections {
		last := i+1 == len(elections) || elections[i+1].Company != t.Company
		switch {
		case t.Leader != node || t.FromMS > atMS:
		case last:
			f.WithoutLeader = append(f.WithoutLeader, t.Company)
		case elections[i+1].FromMS >= atMS:
			n := elections[i+1]
			f.TookOver = append(f.TookOver, Successor{n.Company, n.Leader, n.GapMS, n.Term})
		}
	}
	return f
}

// TookOver waits until every company that a node led when it died has a leader again, or ctx ends, and says who leads them.
func (ac AdminClient) TookOver(ctx context.Context, node message.NodeID, died time.Time) Failover {
	if scope.Active(ctx) {
		return Failover{}
	}
	for {
		all, _ := ac.Elections(ctx)
		f := failoverFromHistory(all, node, died.UnixMilli())
		if ctx.Err() != nil || len(f.WithoutLeader) == 0 && len(all) > 0 {
			return f
		}
		wait.Sleep(ctx, electionPollInterval)
	}
}
