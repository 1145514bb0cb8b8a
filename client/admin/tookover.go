package admin

import (
	"context"
	"time"

	"dmalloc/client/internal/scope"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

// succession sorts out who leads what a node led at a time, by the elections that are known: the companies that others lead,
// or the node itself again, and those that wait for a leader.
func succession(elections []message.Tenure, node message.NodeID, atMS int64) (f Failover) {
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
func (h AdminClient) TookOver(ctx context.Context, node message.NodeID, died time.Time) Failover {
	if scope.Active(ctx) {
		return Failover{}
	}
	for {
		all, _ := h.Elections(ctx)
		f := succession(all, node, died.UnixMilli())
		if ctx.Err() != nil || len(f.WithoutLeader) == 0 && len(all) > 0 {
			return f
		}
		wait.Sleep(ctx, electionsEvery)
	}
}
