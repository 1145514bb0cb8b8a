package admin

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"

	"dmalloc/internal/client/idempotency"
	"dmalloc/internal/client/rpc"
	"dmalloc/internal/client/scope"
	"dmalloc/internal/core/observe/health"
	"dmalloc/message"
)

// Failover reports who leads the companies that a node led before it was killed or paused. It includes company 0, the
// directory.
type Failover struct {
	TookOver []Successor `json:"took_over"` // sorted by company
	// WithoutLeader lists every company that has too few owners left to elect a leader, and those that had not elected one when
	// the context ended.
	WithoutLeader []message.CompanyID `json:"without_leader"`
	// UnknownLeader lists the companies that may have elected a leader out of this client's reach.
	UnknownLeader []message.CompanyID `json:"unknown_leader,omitempty"`
}

// Successor is the node that took over the leadership of a company.
type Successor struct {
	Company message.CompanyID `json:"company"`
	Node    message.NodeID    `json:"node"`
	GapMS   int64             `json:"gap_ms"` // from the old leader's last sign of life until the new leader took over
	term    uint64            // in which it leads
}

// leaderPollInterval is how often awaitSuccessor asks each owner whether it leads.
const leaderPollInterval = 10 * time.Millisecond

// Failover calls down, which must kill or pause node. It then waits until the companies that the node led have new leaders,
// or ctx ends. It does not wait for companies that cannot elect a leader, or are under `raft hold`. It returns the error of down.
//
// If this client runs inside the node that goes down, it cannot observe the outcome, and the result is empty.
func (ac AdminClient) Failover(ctx context.Context, node message.NodeID, down func(context.Context) error) (Failover, error) {
	if err := cmp.Or(scope.Refuse(ctx), idempotency.Refuse(ac.rpc, "a failover")); err != nil {
		return Failover{}, err
	}
	f := Failover{TookOver: []Successor{}, WithoutLeader: []message.CompanyID{}}
	if ac.rpc.Config.InNode && node == ac.rpc.Config.Home {
		return f, down(ctx)
	}

	led := ac.ledTerms(ctx, node) // this must be known before the node goes down
	if err := down(ctx); err != nil {
		return f, err
	}

	var faults []health.Fault
	if ac.launcher.Faults != nil {
		faults, _ = ac.launcher.Faults(ctx) // on failure, assume that there are none
	}
	candidatesOf := ac.candidates(ctx, node, faults)

	// Decide for each company, and wait for all successors in parallel. owners lists the nodes that awaitSuccessor polls. If it
	// is empty, awaitSuccessor fails at once, and the company is reported as WithoutLeader.
	//
	//	the company                           owners                        result
	//	has no candidates, whoever led it     empty                         WithoutLeader
	//	is led by another node                (not polled)                  not reported
	//	was led by node, under `raft hold`    empty                         WithoutLeader
	//	was led by node, otherwise            the candidates, then node     TookOver, if there is a new term in time
	//
	// Without a new term, the company is reported as UnknownLeader if a candidate has never answered, and else as WithoutLeader.
	var (
		wg sync.WaitGroup
		mu sync.Mutex // guards f
	)
	for _, c := range ac.rpc.Directory().Companies {
		owners := candidatesOf(c)
		term, wasLeader := led[c.ID]
		if len(owners) > 0 && !wasLeader {
			continue // it keeps its leader
		}
		if id, held := health.HeldBy(faults); held && id == c.ID {
			owners = nil // `raft hold` has stopped its timers, so it will not elect a leader
		}

		wg.Go(func() {
			if len(owners) > 0 {
				// The old leader may come back before another owner is elected, and the wait must then end too. It goes last,
				// because awaitSuccessor accepts the old term only from the last node.
				owners = append(owners, node)
			}
			successor, silent, ok := ac.awaitSuccessor(ctx, c.ID, term, owners)
			isCandidate := func(n message.NodeID) bool { return n != node }

			mu.Lock()
			defer mu.Unlock()
			switch {
			case !ok && slices.ContainsFunc(silent, isCandidate):
				f.UnknownLeader = append(f.UnknownLeader, c.ID)
			case !ok:
				f.WithoutLeader = append(f.WithoutLeader, c.ID)
			case successor.Node != node || successor.term > term: // otherwise the old leader is back in its old term
				f.TookOver = append(f.TookOver, successor)
			}
		})
	}
	wg.Wait()

	slices.SortFunc(f.TookOver, func(a, b Successor) int { return int(a.Company) - int(b.Company) })
	slices.Sort(f.WithoutLeader)
	slices.Sort(f.UnknownLeader)
	return f, nil
}

// ledTerms returns the Raft term of each company that a node leads. It asks the node itself. If the node does not answer in time,
// ledTerms uses the leaders that this client has cached from earlier replies.
func (ac AdminClient) ledTerms(ctx context.Context, node message.NodeID) map[message.CompanyID]uint64 {
	led := map[message.CompanyID]uint64{}
	s := ac.rpc.NodeStatus(ctx, node)
	for _, r := range s.Replicas {
		if r.Leader != nil && *r.Leader == node {
			led[r.Company] = r.Term
		}
	}
	if len(s.Replicas) > 0 {
		return led
	}

	for _, c := range ac.rpc.Directory().Companies {
		if l, known := ac.rpc.Leaders.Get(c.ID); known && l.Node == node {
			led[c.ID] = l.Term
		}
	}
	return led
}

// candidates returns a function that lists the owners that can be elected leader of a company once a node is down. The list
// is empty if the remaining owners are not a majority or cannot reach each other.
func (ac AdminClient) candidates(
	ctx context.Context, down message.NodeID, faults []health.Fault,
) func(message.Company) []message.NodeID {
	dead := map[message.NodeID]bool{down: true}
	if ac.launcher.States != nil {
		processes, _ := ac.launcher.States(ctx) // the launcher does not list nodes that joined by themselves
		for _, p := range processes {
			stopped := p.State == "dead" || p.State == "paused"
			dead[p.ID] = dead[p.ID] || stopped
		}
	}

	// As a side effect, replace the client's home node (the one that the user connected to) with a live one if it is among the
	// dead.
	ac.rpc.ChooseHome(func(n message.NodeID) bool { return !dead[n] })
	cut := health.CutBy(faults, len(ac.rpc.Directory().Nodes)) // the links that the faults have cut

	return func(c message.Company) []message.NodeID {
		var alive []message.NodeID
		voters := 0
		for _, o := range c.Owners {
			if o.Joining { // a learner, which has no vote
				continue
			}
			voters++
			if !dead[o.Node] {
				alive = append(alive, o.Node)
			}
		}
		return health.MayLead(alive, voters, cut) // those of alive that can reach a majority of the voters
	}
}

// awaitSuccessor polls the owners until one reports that it leads the company c. term is the term of the old leader, which must
// be the last of the owners. Any other owner must report a later term. The old leader may also report the same term: it has then
// come back before an election.
//
// The result is false if ctx ends first, and at once if owners is empty. silent then lists the owners that have never answered.
func (ac AdminClient) awaitSuccessor(
	ctx context.Context, c message.CompanyID, term uint64, owners []message.NodeID,
) (s Successor, silent []message.NodeID, ok bool) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	found := make(chan Successor, len(owners))
	answered := make([]bool, len(owners))
	var wg sync.WaitGroup
	for i, n := range owners {
		minTerm := term + 1
		if i == len(owners)-1 {
			minTerm = term
		}
		wg.Go(func() { // ends when it leads, or with ctx
			for ctx.Err() == nil {
				m := message.New(message.WHOISLEADER)
				m.Company = c
				reply, err := ac.rpc.Call(ctx, n, m, rpc.StatusWait)
				answered[i] = answered[i] || err == nil
				if err == nil && claimsLeadership(reply, n, minTerm) {
					ac.rpc.Leaders.Learn(c, n, reply.Term)
					gapMS := int64(reply.Value) // the time for which the company had no leader
					found <- Successor{Company: c, Node: n, GapMS: gapMS, term: reply.Term}
					cancel()
					return
				}
				select {
				case <-time.After(leaderPollInterval):
				case <-ctx.Done():
				}
			}
		})
	}

	wg.Wait()
	select {
	case s = <-found:
		return s, nil, true
	default:
	}
	for i, n := range owners {
		if !answered[i] {
			silent = append(silent, n)
		}
	}
	return s, silent, false
}

// claimsLeadership reports whether a reply to WHOISLEADER says that node leads the company, in minTerm or a later term.
func claimsLeadership(reply *message.Message, node message.NodeID, minTerm uint64) bool {
	leader := reply.Final
	return reply.Op == message.LEADEROK && leader == node && reply.Term >= minTerm
}
