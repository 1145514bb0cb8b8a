package admin

import (
	"context"
	"slices"
	"sync"
	"time"

	"dmalloc/client/internal/rpc"
	"dmalloc/client/internal/scope"
	"dmalloc/internal/core/health"
	"dmalloc/message"
)

// Failover is what became of the companies that a node led, after it was killed or frozen. Company 0, the directory, is
// among them.
type Failover struct {
	TookOver []Successor `json:"took_over"` // by company
	// WithoutLeader are all companies that nobody can lead now, because too few of their owners are left, and those that
	// had no new leader before the context ended.
	WithoutLeader []message.CompanyID `json:"without_leader"`
}

// Successor is a node that leads a company in the place of one that was killed or frozen.
type Successor struct {
	Company message.CompanyID `json:"company"`
	Node    message.NodeID    `json:"node"`
	GapMS   int64             `json:"gap_ms"` // from the last sign of life of the old leader until the new one led
	term    uint64
}

// leaderPollInterval is how often owners are asked whether they lead now.
const leaderPollInterval = 10 * time.Millisecond

// Failover takes a node down, which is what down does, and waits until other nodes lead the companies that it led, or ctx
// ends. It does not wait for companies that nobody can lead. The error is that of down.
//
// Where this process is itself the node that goes down, it cannot tell what follows, and the Failover is empty.
func (ac AdminClient) Failover(ctx context.Context, node message.NodeID, down func(context.Context) error) (Failover, error) {
	if err := scope.Refuse(ctx); err != nil {
		return Failover{}, err
	}
	f := Failover{TookOver: []Successor{}, WithoutLeader: []message.CompanyID{}}
	if ac.backend.InNode() && node == ac.backend.ConnectedNode() {
		return f, down(ctx)
	}
	led := ac.ledTerms(ctx, node)
	if err := down(ctx); err != nil {
		return f, err
	}
	candidatesOf := ac.candidates(ctx, node)
	var (
		wg sync.WaitGroup
		mu sync.Mutex // guards f
	)
	for _, c := range ac.backend.Directory().Companies {
		owners := candidatesOf(c)
		term, was := led[c.ID]
		if len(owners) > 0 && !was {
			continue
		}
		wg.Go(func() {
			if len(owners) > 0 {
				owners = append(owners, node) // it may be back before anybody else is elected
			}
			s, ok := ac.awaitSuccessor(ctx, c.ID, term, owners)
			mu.Lock()
			defer mu.Unlock()
			switch {
			case !ok:
				f.WithoutLeader = append(f.WithoutLeader, c.ID)
			case s.Node != node || s.term > term: // else it leads as before
				f.TookOver = append(f.TookOver, s)
			}
		})
	}
	wg.Wait()
	slices.SortFunc(f.TookOver, func(a, b Successor) int { return int(a.Company) - int(b.Company) })
	slices.Sort(f.WithoutLeader)
	return f, nil
}

// ledTerms are those in which a node leads its companies, as it says itself or, where it does not answer in time, as this client knows.
func (ac AdminClient) ledTerms(ctx context.Context, node message.NodeID) map[message.CompanyID]uint64 {
	led := map[message.CompanyID]uint64{}
	s := rpc.NodeStatus(ctx, ac.backend, node)
	for _, r := range s.Replicas {
		if r.Leader != nil && *r.Leader == node {
			led[r.Company] = r.Term
		}
	}
	if len(s.Replicas) > 0 {
		return led
	}
	for _, c := range ac.backend.Directory().Companies {
		if l, known := ac.backend.Leaders().Get(c.ID); known && l.Node == node {
			led[c.ID] = l.Term
		}
	}
	return led
}

// candidates returns a function that lists the owners of a company that may lead it after a node is down: none where they are
// no majority, or cannot reach each other.
func (ac AdminClient) candidates(ctx context.Context, down message.NodeID) func(message.Company) []message.NodeID {
	dead := map[message.NodeID]bool{down: true}
	if ac.backend.Launcher().States != nil {
		processes, _ := ac.backend.Launcher().States(ctx) // of a node that joined by itself the launcher knows nothing
		for _, p := range processes {
			dead[p.ID] = dead[p.ID] || p.State == "dead" || p.State == "paused"
		}
	}
	var faults []health.Fault
	if ac.backend.Launcher().Faults != nil {
		faults, _ = ac.backend.Launcher().Faults(ctx)
	}
	ac.backend.ChooseHome(func(n message.NodeID) bool { return !dead[n] })
	cut := health.CutBy(faults, len(ac.backend.Directory().Nodes))
	return func(c message.Company) []message.NodeID {
		var all []message.NodeID
		voters := 0
		for _, o := range c.Owners {
			if !o.Joining {
				voters++
				if !dead[o.Node] {
					all = append(all, o.Node)
				}
			}
		}
		return health.MayLead(all, voters, cut)
	}
}

// awaitSuccessor waits until one of these owners says that it leads the company, in a later term or, if it led before and is the
// last of them, in the same one.
func (ac AdminClient) awaitSuccessor(ctx context.Context, c message.CompanyID, term uint64, owners []message.NodeID) (s Successor, ok bool) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	found := make(chan Successor, len(owners))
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
				if a, err := ac.backend.Call(ctx, n, m, rpc.StatusWait); err == nil && a.Op == message.LEADEROK && a.Final == n && a.Term >= minTerm {
					ac.backend.Leaders().Learn(c, n, a.Term)
					found <- Successor{Company: c, Node: n, GapMS: int64(a.Value), term: a.Term}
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
		return s, true
	default:
		return s, false
	}
}
