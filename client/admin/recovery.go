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
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

// Recovery is the plan for recovering a company that has lost its majority: which replicas survive, and which one it
// restarts from.
type Recovery struct {
	Company    message.CompanyID `json:"company"`
	Generation uint64            `json:"generation"` // the company's generation after the recovery
	Node       message.NodeID    `json:"node"`       // the node with the most up-to-date replica
	Index      uint64            `json:"index"`      // the last log entry that it is known to have; later ones may be lost
	Survivors  []Survivor        `json:"survivors"`  // most up-to-date first
	Missing    []message.NodeID  `json:"missing"`    // owners that do not answer
	// Tables have had keys moved to the company that the replica has not applied. Those keys are lost, however old they are.
	Tables []string `json:"tables,omitempty"`
	// Registers is set if registers have lost their quorum too.
	Registers *RegisterRecovery `json:"registers,omitempty"`

	epoch   uint64
	replica uint64
}

// Survivor is an owner that answers, with the index of the last log entry that it has applied.
type Survivor struct {
	Node    message.NodeID `json:"node"`
	Index   uint64         `json:"index"`
	replica uint64
}

// Loses explains to the user what the recovery may lose.
func (r Recovery) Loses() string {
	switch {
	case r.Company == Registers:
		return r.Registers.loses()
	case r.Registers != nil:
		return r.companyLoses() + " " + r.Registers.loses()
	}
	return r.companyLoses()
}

func (r Recovery) companyLoses() string {
	have := make([]string, len(r.Survivors))
	for i, s := range r.Survivors {
		have[i] = fmt.Sprintf("node %s up to index %s", s.Node, message.IndexText(s.Index))
	}
	moved := ""
	if len(r.Tables) > 0 {
		moved = fmt.Sprintf("Recovery would lose the keys of table %s that were moved to company %s, however old they are, because node %s has missed that move. ",
			strings.Join(r.Tables, " and table "), r.Company, r.Node)
	}
	return moved + fmt.Sprintf("Company %s survives on %s. Unreachable owners: %s. If they can be restarted with their files, nothing is lost. Otherwise, recovery restarts the company from node %s, "+
		"and every acknowledged operation after index %s may be lost, along with open transactions and leases. "+
		"A retry of a lost operation may be applied twice if it has an idempotency key but no age (Idempotency-Age), so stop such clients first. "+
		"The unreachable owners will delete their copies of the company when they return.",
		r.Company, strings.Join(have, ", "), rpc.Nodes(r.Missing), r.Node, message.IndexText(r.Index))
}

const (
	maxRecoverAttempts  = 5 // the directory may change between the survey and the RECOVER request
	recoverPollInterval = 100 * time.Millisecond
	// stepDownTimeout is how long Survey retries while an owner reports a leader although no majority answers. A leader that has
	// lost its majority steps down, and its followers notice, within a few election timeouts.
	stepDownTimeout = 2 * time.Second
)

// Survey plans the recovery of a company that has lost its majority, and changes nothing. The error is InvalidArgument if a
// majority answers, or if an owner that answers still hears from a leader, because then nothing is lost. It is Unavailable
// if no owner that answers has any data of the company.
func Survey(ctx context.Context, b Backend, company message.CompanyID) (Recovery, error) {
	if err := scope.Refuse(ctx); err != nil {
		return Recovery{}, err
	}
	if company == Registers {
		return New(b).surveyOnlyRegisters(ctx)
	}
	for begin := time.Now(); ; {
		r, led, err := New(b).surveyOnce(ctx, company)
		if err == nil && led == nil {
			r.Registers, err = New(b).surveyRegisters(ctx, r.Missing)
		}
		if err != nil || led == nil {
			return r, err
		}
		if time.Since(begin) > stepDownTimeout+2*rpc.Slack(b) {
			return r, message.Errorf(message.InvalidArgument, "company %s still has a majority: node %s is in contact with its leader, node %s; the owners that this client cannot reach (%s) may still be running; nothing was changed",
				company, led.reporter, led.leader, rpc.Nodes(r.Missing))
		}
		select {
		case <-time.After(recoverPollInterval):
		case <-ctx.Done():
			return r, ctx.Err()
		}
	}
}

// leaderReport records that an owner still hears from its company's leader.
type leaderReport struct{ reporter, leader message.NodeID }

// surveyOnce asks the owners once. The leaderReport is non-nil if a stable voter has a leader.
func (ac AdminClient) surveyOnce(ctx context.Context, company message.CompanyID) (Recovery, *leaderReport, error) {
	d, err := ac.Directory(ctx)
	if err != nil {
		return Recovery{}, nil, err
	}
	c := d.Company(company)
	if c == nil {
		return Recovery{}, nil, message.Errorf(message.InvalidArgument, "company %s does not exist; company IDs range from 1 to %d", company, len(d.Companies)-1)
	}
	if company == 0 {
		return Recovery{}, nil, message.Errorf(message.Unsupported, "`recover` does not apply to the directory (company 0), because the directory records each recovery; "+
			"if `status` reports that it has no majority, restart a majority of %s; if their files are lost, stop all nodes, "+
			"run `dmalloc snap salvage FILE --data DIR` on the surviving data directories, and restore that file in a new cluster", rpc.Nodes(c.OwnerNodes()))
	}
	r := Recovery{Company: company, Generation: d.NextGeneration(company), Survivors: []Survivor{}, Missing: []message.NodeID{}, epoch: d.Epoch}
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
			voters++ // assume that an unreachable owner votes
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
		return r, nil, message.Errorf(message.InvalidArgument, "company %s still has a majority and needs no recovery: %d of its %d owners are reachable; nothing was changed", company, answering, voters)
	case len(r.Survivors) == 0 && isRecovering(c):
		return r, nil, message.Errorf(message.Unavailable, "company %s is already being recovered on node %s, which has the only remaining copy but is not serving yet; restart that node if it is down", company, c.Owners[0].Node)
	case len(r.Survivors) == 0 || r.Survivors[0].Index == 0:
		return r, nil, message.Errorf(message.Unavailable, "cannot recover company %s: no reachable owner has any of its data; restart one of its owners (%s)", company, rpc.Nodes(c.OwnerNodes()))
	}
	r.Node, r.Index, r.replica = r.Survivors[0].Node, r.Survivors[0].Index, r.Survivors[0].replica
	r.Tables = statuses[r.replica].Lacking
	return r, leads, nil
}

// isStableVoter reports whether Raft certainly counts an owner's vote. During a membership change, a joining replica may
// already be a voter. A leaving one may already have been removed, and then does not notice that its leader is gone.
func isStableVoter(c *message.Company, o message.Owner) bool {
	return !o.Joining && !o.Leaving && !slices.ContainsFunc(c.Owners, func(j message.Owner) bool {
		return j.Joining && (j.Instead == o.Replica || j.Node == o.Node)
	})
}

// isRecovering reports whether a company's only owner is the one that a recovery restarted it from.
func isRecovering(c *message.Company) bool {
	return len(c.Owners) == 1 && len(c.Founders) == 1 && c.Founders[0].From != 0 && c.Founders[0].Replica == c.Owners[0].Replica
}

// replicaStatuses returns the status of a company's owners by replica ID. It leaves out a node that does not run the replica
// that the directory lists.
func (ac AdminClient) replicaStatuses(ctx context.Context, c *message.Company) map[uint64]message.ReplicaStatus {
	ctx, cancel := rpc.WithTimeout(ctx, ac.backend, rpc.StatusTimeout)
	defer cancel()
	var (
		mu sync.Mutex
		wg sync.WaitGroup
	)
	statuses := map[uint64]message.ReplicaStatus{}
	for _, o := range c.Owners {
		wg.Go(func() {
			s, _, err := ac.probeNode(ctx, o.Node)
			if err != nil {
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

// Recover forces a company that has lost its majority to restart as a new Raft group, from the most up-to-date surviving
// replica. It returns when the company is serving. The company then has one owner, and others join later. Operations that
// only the lost owners had are lost.
//
// If registers have lost their quorum with the same nodes, Recover also moves them to the reachable nodes, with the newest values
// that those have. Pass [Registers] as the company to recover only them.
//
// If yes is false, Recover changes nothing and returns an InvalidArgument error that says what may be lost. The error is
// also InvalidArgument if the company still has a majority, and Unavailable if no owner that answers has any of its data.
func (ac AdminClient) Recover(ctx context.Context, company message.CompanyID, yes bool) (Recovery, error) {
	whole := ctx
	ctx, cancel := wait.Step(ctx)
	defer cancel()
	for try := 1; ; try++ {
		r, err := Survey(ctx, ac.backend, company)
		if err != nil {
			return r, err
		}
		if !yes {
			return r, message.Errorf(message.InvalidArgument, "%s Nothing was changed. To confirm, use --yes in the shell, or {\"yes\": true} over HTTP", r.Loses())
		}
		if company == Registers {
			if err := ac.recoverRegisters(ctx, r.Registers); err != nil {
				return r, err
			}
			return r, ac.awaitRegisters(whole)
		}
		err = rpc.Change(ctx, ac.backend, message.RECOVER, message.Move{Company: company, Node: r.Node, From: r.replica, Epoch: r.epoch})
		if err == nil || message.CodeOf(err) == message.Stale && ac.recoveryApplied(ctx, r) {
			if r.Registers == nil || r.Registers.Refused != "" {
				return r, ac.awaitRecovery(whole, r)
			}
			registersErr := ac.recoverRegisters(ctx, r.Registers)
			if err := ac.awaitRecovery(whole, r); err != nil { // first, because its node may do nothing else meanwhile
				return r, err
			}
			if registersErr == nil {
				registersErr = ac.awaitRegisters(whole)
			}
			if registersErr != nil {
				return r, fmt.Errorf("company %s was recovered, but not the registers: %w", company, registersErr)
			}
			return r, nil
		}
		if message.CodeOf(err) != message.Stale || try == maxRecoverAttempts {
			return r, fmt.Errorf("recover company %s: %w", company, err)
		}
	}
}

// recoveryApplied reports whether the directory already has the recovery r, because a reply was lost or another client made
// the same request.
func (ac AdminClient) recoveryApplied(ctx context.Context, r Recovery) bool {
	d, err := ac.Directory(ctx)
	if err != nil {
		return false
	}
	c := d.Company(r.Company)
	return c != nil && c.Generation == r.Generation && len(c.Founders) == 1 && c.Founders[0].Node == r.Node && c.Founders[0].From == r.replica
}

// awaitRecovery waits until the recovered company has a leader, and the directory has loaded its names. Until then, the rollback is
// not complete: freeing a name that has been reused lets the survivor's old allocation take it back. The node first saves and
// loads the company's whole state, so a step ends whenever it reports such work.
func (ac AdminClient) awaitRecovery(ctx context.Context, r Recovery) error {
	ac.backend.Notify(fmt.Sprintf("recovering company %s on node %s", r.Company, r.Node))
	return awaitWork(ctx, func(ctx context.Context) (serving, working bool) {
		d, _ := ac.Directory(ctx)
		c, status := d.Company(r.Company), rpc.NodeStatus(ctx, ac.backend, r.Node)
		return c != nil && c.Generation >= r.Generation && !c.Unindexed && slices.ContainsFunc(status.Replicas, func(s message.ReplicaStatus) bool {
			return s.Company == r.Company && s.Leader != nil && c.Owner(s.Replica) != nil
		}), status.Work != ""
	}, message.Errorf(message.Timeout, "company %s is being recovered on node %s, but is not serving yet; run `companies` to check", r.Company, r.Node))
}

// awaitWork polls until the work is done. It returns stalled if ctx ends, or if poll reports no progress for one step of ctx.
func awaitWork(ctx context.Context, poll func(context.Context) (done, working bool), stalled error) error {
	for {
		step, cancel := wait.Step(ctx)
		done, working := poll(step)
		for !done && !working && wait.Sleep(step, recoverPollInterval) {
			done, working = poll(step)
		}
		if cancel(); done {
			return nil
		}
		if !working || !wait.Sleep(ctx, recoverPollInterval) {
			return stalled
		}
	}
}
