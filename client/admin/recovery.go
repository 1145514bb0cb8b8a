package admin

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"dmalloc/client/internal/rpc"
	"dmalloc/client/internal/scope"
	"dmalloc/message"
)

// Recovery says what survives of a company that has lost its majority, and from which node it can begin anew.
type Recovery struct {
	Company    message.CompanyID `json:"company"`
	Generation uint64            `json:"generation"` // the number of the new beginning
	Node       message.NodeID    `json:"node"`       // the node that has most of the company
	Index      uint64            `json:"index"`      // the last log entry that it is known to have; later ones may be lost
	Survivors  []Survivor        `json:"survivors"`  // the one that has most comes first
	Missing    []message.NodeID  `json:"missing"`    // owners that do not answer
	epoch      uint64
	replica    uint64
}

// Survivor is an owner that answers, and the last log entry that it has applied.
type Survivor struct {
	Node    message.NodeID `json:"node"`
	Index   uint64         `json:"index"`
	replica uint64
}

// Loses says in words what a recovery may lose.
func (r Recovery) Loses() string {
	have := make([]string, len(r.Survivors))
	for i, s := range r.Survivors {
		have[i] = fmt.Sprintf("node %s up to index %d", s.Node, s.Index)
	}
	return fmt.Sprintf("Company %s survives on %s. Nodes %s do not answer; if they come back with their files, nothing is lost (revive %s). Without them, the company starts again from node %s. "+
		"Then every acknowledged operation after index %d may be lost, and so may open transactions and leases. The company's data on nodes %s is deleted when they come back.",
		r.Company, strings.Join(have, ", "), rpc.NodeList(r.Missing), rpc.NodeList(r.Missing), r.Node, r.Index, rpc.NodeList(r.Missing))
}

const (
	maxRecoverAttempts  = 5 // while the directory changes between the look and the leap
	recoverPollInterval = 100 * time.Millisecond
	// stepDownTimeout is for how long who answers is asked again that has a leader whom the others do not know of: one that
	// has lost its majority resigns by itself, and its followers notice, within a few times the time of an election.
	stepDownTimeout = 2 * time.Second
)

// Survey says what survives of a company that has lost its majority, and changes nothing. It fails with InvalidArgument
// while a majority answers, or while an owner that answers still hears from a leader: then nothing is lost. Unavailable
// means that no owner answers that has any of the company.
func Survey(ctx context.Context, b Backend, company message.CompanyID) (Recovery, error) {
	if err := scope.Refuse(ctx); err != nil {
		return Recovery{}, err
	}
	for begin := time.Now(); ; {
		r, led, err := New(b).surveyOnce(ctx, company)
		if err != nil || led == nil {
			return r, err
		}
		if time.Since(begin) > stepDownTimeout {
			return r, message.Errorf(message.InvalidArgument, "company %s has a majority: node %s hears from its leader, node %s; nodes %s do not answer here, but may be alive; nothing was done",
				company, led.reporter, led.leader, rpc.NodeList(r.Missing))
		}
		select {
		case <-time.After(recoverPollInterval):
		case <-ctx.Done():
			return r, ctx.Err()
		}
	}
}

// leaderReport is that an owner hears from its company's leader.
type leaderReport struct{ reporter, leader message.NodeID }

// surveyOnce is one look at what survives; led is set where an owner that certainly votes has a leader.
func (ac AdminClient) surveyOnce(ctx context.Context, company message.CompanyID) (Recovery, *leaderReport, error) {
	d, err := ac.Directory(ctx)
	if err != nil {
		return Recovery{}, nil, err
	}
	c := d.Company(company)
	if c == nil {
		return Recovery{}, nil, message.Errorf(message.InvalidArgument, "company %s does not exist; there are 1 to %d", company, len(d.Companies)-1)
	}
	if company == 0 {
		return Recovery{}, nil, message.Errorf(message.Unsupported, "`recover` does not apply to the directory (company 0), because the directory records each recovery; "+
			"if `status` says that it has no majority, revive a majority of nodes %s, from copies of their files if necessary", rpc.NodeList(c.OwnerNodes()))
	}
	r := Recovery{Company: company, Generation: c.Generation + 1, Survivors: []Survivor{}, Missing: []message.NodeID{}, epoch: d.Epoch}
	voters, answering := 0, 0
	var leads *leaderReport
	statuses := ac.replicaStatuses(ctx, c)
	for _, o := range c.Owners {
		x, ok := statuses[o.Replica]
		if sure := isStableVoter(c, o); sure && ok {
			voters, answering = voters+1, answering+1
			if x.Leader != nil {
				leads = &leaderReport{o.Node, *x.Leader}
			}
		} else if !ok {
			voters++ // at worst
		}
		if !ok {
			if !slices.Contains(r.Missing, o.Node) {
				r.Missing = append(r.Missing, o.Node)
			}
			continue
		}
		r.Survivors = append(r.Survivors, Survivor{Node: o.Node, Index: x.Applied, replica: o.Replica})
	}
	slices.SortStableFunc(r.Survivors, func(a, b Survivor) int {
		if a.Index != b.Index && a.Index < b.Index {
			return 1
		} else if a.Index != b.Index {
			return -1
		}
		return 0
	})
	switch {
	case ctx.Err() != nil:
		return r, nil, ctx.Err()
	case 2*answering > voters:
		return r, nil, message.Errorf(message.InvalidArgument, "company %s has a majority, so nothing is lost: %d of its %d owners answer; nothing was done", company, answering, voters)
	case len(r.Survivors) == 0 && isRecovering(c):
		return r, nil, message.Errorf(message.Unavailable, "company %s is already beginning anew on node %s, which has all that is left of it but does not serve yet; revive the node if it is dead", company, c.Owners[0].Node)
	case len(r.Survivors) == 0 || r.Survivors[0].Index == 0:
		return r, nil, message.Errorf(message.Unavailable, "no owner that answers has any data of company %s, so it has nothing to begin anew from; revive one of nodes %s", company, rpc.NodeList(c.OwnerNodes()))
	}
	r.Node, r.Index, r.replica = r.Survivors[0].Node, r.Survivors[0].Index, r.Survivors[0].replica
	return r, leads, nil
}

// isStableVoter says whether Raft certainly counts the vote of an owner. While a change of owners is under way who joins may
// have got its vote, and who leaves may have lost it, and then it does not hear that its leader is gone.
func isStableVoter(c *message.Company, o message.Owner) bool {
	return !o.Joining && !o.Leaving && !slices.ContainsFunc(c.Owners, func(j message.Owner) bool {
		return j.Joining && (j.Instead == o.Replica || j.Node == o.Node)
	})
}

// isRecovering says whether a company has one owner, with whom it began anew.
func isRecovering(c *message.Company) bool {
	return len(c.Owners) == 1 && len(c.Founders) == 1 && c.Founders[0].From != 0 && c.Founders[0].Replica == c.Owners[0].Replica
}

// replicaStatuses asks the owners of a company how far they are, by replica. Who does not run the replica that the directory
// lists is not there.
func (ac AdminClient) replicaStatuses(ctx context.Context, c *message.Company) map[uint64]message.ReplicaStatus {
	ctx, cancel := context.WithTimeout(ctx, rpc.StatusTimeout)
	defer cancel()
	var (
		mu sync.Mutex
		wg sync.WaitGroup
	)
	statuses := map[uint64]message.ReplicaStatus{}
	for _, o := range c.Owners {
		wg.Go(func() {
			s, _, ok := ac.probeNode(ctx, o.Node)
			if !ok {
				return
			}
			for _, r := range s.Replicas {
				if r.Company == c.ID && r.Replica == o.Replica {
					mu.Lock()
					statuses[o.Replica] = r
					mu.Unlock()
				}
			}
		})
	}
	wg.Wait()
	return statuses
}

// Recover lets a company that has lost its majority begin anew from the owner that has most of it, and returns when the
// company can be used. It then has one owner; others join afterwards. Operations that only the lost owners had are gone.
//
// Without yes it changes nothing, and its error says what may be lost. InvalidArgument also means that the company still has
// a majority, and Unavailable that no owner answers that has any of it.
func (ac AdminClient) Recover(ctx context.Context, company message.CompanyID, yes bool) (Recovery, error) {
	for try := 1; ; try++ {
		r, err := Survey(ctx, ac.backend, company)
		if err != nil {
			return r, err
		}
		if !yes {
			return r, message.Errorf(message.InvalidArgument, "%s Nothing was done; say yes to go on: --yes in a shell, {\"yes\": true} over HTTP", r.Loses())
		}
		err = rpc.Change(ctx, ac.backend, message.RECOVER, message.Move{Company: company, Node: r.Node, From: r.replica, Epoch: r.epoch})
		if err == nil || message.CodeOf(err) == message.Stale && ac.recoveryApplied(ctx, r) {
			return r, ac.awaitRecovery(ctx, r)
		}
		if message.CodeOf(err) != message.Stale || try == maxRecoverAttempts {
			return r, fmt.Errorf("recover company %s: %w", company, err)
		}
	}
}

// recoveryApplied says whether a company begins anew just so as was asked: it was, and the answer was lost, or somebody else
// was as fast.
func (ac AdminClient) recoveryApplied(ctx context.Context, r Recovery) bool {
	d, err := ac.Directory(ctx)
	if err != nil {
		return false
	}
	c := d.Company(r.Company)
	return c != nil && c.Generation == r.Generation && len(c.Founders) == 1 && c.Founders[0].Node == r.Node && c.Founders[0].From == r.replica
}

// awaitRecovery waits until a company that begins anew has a leader.
func (ac AdminClient) awaitRecovery(ctx context.Context, r Recovery) error {
	ac.backend.Notify(fmt.Sprintf("company %s begins anew on node %s", r.Company, r.Node))
	for {
		d, _ := ac.Directory(ctx)
		c := d.Company(r.Company)
		if c != nil && c.Generation >= r.Generation {
			for _, s := range rpc.NodeStatus(ctx, ac.backend, r.Node).Replicas {
				if s.Company == r.Company && s.Leader != nil && c.Owner(s.Replica) != nil {
					return nil
				}
			}
		}
		select {
		case <-time.After(recoverPollInterval):
		case <-ctx.Done():
			return message.Errorf(message.Timeout, "company %s is beginning anew on node %s, but does not serve yet; `companies` shows when it does", r.Company, r.Node)
		}
	}
}
