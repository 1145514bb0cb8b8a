package admin

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"dmalloc/internal/client/idempotency"
	"dmalloc/internal/client/rpc"
	"dmalloc/internal/client/scope"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

// This file recovers a company that has lost the majority of its owners for good, and so can never elect a leader again.
//
//  1. Survey asks the owners for their state. It refuses if a majority may still exist, and otherwise picks the surviving replica
//     that has applied the most log entries.
//  2. Recover sends RECOVER to the directory, which makes that replica's node the only founder (initial member) of a new Raft
//     group.
//  3. awaitRecovery waits until that group has a leader.
//
// recovery_registers.go does the same for registers.

// Recovery is the plan for recovering a company that has lost its majority: which replicas survive, and which one it
// restarts from.
type Recovery struct {
	Company    message.CompanyID `json:"company"`
	Generation uint64            `json:"generation"` // the company's generation after the recovery
	Node       message.NodeID    `json:"node"`       // the node with the most up-to-date replica
	Index      uint64            `json:"index"`      // the last log entry that it is known to have; later ones may be lost
	Survivors  []Survivor        `json:"survivors"`  // most up-to-date first
	Missing    []message.NodeID  `json:"missing"`    // owners that do not answer
	// Tables lists the tables whose keys were moved to the company by log entries that the replica has not applied. Those keys are
	// lost, however old they are.
	Tables []string `json:"tables,omitempty"`
	// Registers is set if registers have lost their quorum too.
	Registers *RegisterRecovery `json:"registers,omitempty"`

	epoch   uint64 // of the directory on which the plan is based; RECOVER fails with Stale if the directory has changed since
	replica uint64 // the ID of the replica on Node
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
		moved = fmt.Sprintf("Recovery would lose the keys of table %s that were moved to company %s, however old they are, "+
			"because node %s has missed that move. ",
			strings.Join(r.Tables, " and table "), r.Company, r.Node)
	}
	return moved + fmt.Sprintf("Company %s survives on %s. Unreachable owners: %s. "+
		"If they can be restarted with their files, nothing is lost. Otherwise, recovery restarts the company from node %s, "+
		"and every acknowledged operation after index %s may be lost, along with open transactions and leases. "+
		"A retry of a lost operation may be applied twice if it has an idempotency key but no age (Idempotency-Age), "+
		"so stop such clients first. "+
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
func Survey(ctx context.Context, ac AdminClient, company message.CompanyID) (Recovery, error) {
	if err := scope.Refuse(ctx); err != nil {
		return Recovery{}, err
	}
	if company == Registers { // a special ID, which stands for the registers
		return ac.surveyOnlyRegisters(ctx)
	}

	begin := time.Now()
	for {
		r, report, err := ac.surveyOnce(ctx, company)
		if err != nil {
			return r, err
		}
		if report == nil { // no owner hears from a leader, so the company needs the recovery; the registers may need one too
			r.Registers, err = ac.surveyRegisters(ctx, r.Missing)
			return r, err
		}

		// An owner still has a leader. Give that leader time to notice that it has lost its majority.
		if time.Since(begin) > stepDownTimeout+2*ac.rpc.Slack() {
			return r, message.Errorf(message.InvalidArgument,
				"company %s still has a majority: node %s is in contact with its leader, node %s; "+
					"the owners that this client cannot reach (%s) may still be running; nothing was changed",
				company, report.reporter, report.leader, rpc.Nodes(r.Missing))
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

// surveyOnce asks the owners once. The leaderReport is non-nil if an owner whose vote certainly counts still has a leader.
func (ac AdminClient) surveyOnce(ctx context.Context, company message.CompanyID) (Recovery, *leaderReport, error) {
	d, err := ac.Directory(ctx)
	if err != nil {
		return Recovery{}, nil, err
	}
	c := d.Company(company)
	if c == nil {
		return Recovery{}, nil, message.Errorf(message.InvalidArgument,
			"company %s does not exist; company IDs range from 1 to %d", company, len(d.Companies)-1)
	}
	if company == 0 {
		return Recovery{}, nil, message.Errorf(message.Unsupported,
			"`recover` does not apply to the directory (company 0), because the directory records each recovery; "+
				"if `status` reports that it has no majority, restart a majority of %s; if their files are lost, stop all nodes, "+
				"run `dmalloc snap salvage FILE --data DIR` on the surviving data directories, and restore that file in a new cluster",
			rpc.Nodes(c.OwnerNodes()))
	}

	r := Recovery{
		Company:    company,
		Generation: d.NextGeneration(company),
		Survivors:  []Survivor{},
		Missing:    []message.NodeID{},
		epoch:      d.Epoch,
	}

	// Sort the owners into survivors and missing ones, and count the votes. voters is the number of owners among which a
	// majority is needed, and answering is how many of those have answered. An owner that answers counts only if it certainly
	// votes.
	voters, answering := 0, 0
	var report *leaderReport
	statuses := ac.replicaStatuses(ctx, c)
	for _, o := range c.Owners {
		status, answered := statuses[o.Replica]
		if !answered {
			voters++ // assume that an unreachable owner votes
			if !slices.Contains(r.Missing, o.Node) {
				r.Missing = append(r.Missing, o.Node)
			}
			continue
		}
		if isStableVoter(c, o) {
			voters++
			answering++
			if status.Leader != nil {
				report = &leaderReport{reporter: o.Node, leader: *status.Leader}
			}
		}
		r.Survivors = append(r.Survivors, Survivor{Node: o.Node, Index: status.Applied, replica: o.Replica})
	}
	slices.SortStableFunc(r.Survivors, func(a, b Survivor) int { return cmp.Compare(b.Index, a.Index) })

	switch {
	case ctx.Err() != nil:
		return r, nil, ctx.Err()
	case 2*answering > voters:
		return r, nil, message.Errorf(message.InvalidArgument,
			"company %s still has a majority and needs no recovery: %d of its %d owners are reachable; nothing was changed",
			company, answering, voters)
	case len(r.Survivors) == 0 && isRecovering(c):
		return r, nil, message.Errorf(message.Unavailable,
			"company %s is already being recovered on node %s, which has the only remaining copy but is not serving yet; "+
				"restart that node if it is down", company, c.Owners[0].Node)
	case len(r.Survivors) == 0 || r.Survivors[0].Index == 0: // even the best survivor has applied nothing
		return r, nil, message.Errorf(message.Unavailable,
			"cannot recover company %s: no reachable owner has any of its data; restart one of its owners (%s)",
			company, rpc.Nodes(c.OwnerNodes()))
	}

	best := r.Survivors[0]
	r.Node = best.Node
	r.Index = best.Index
	r.replica = best.replica
	r.Tables = statuses[best.replica].Lacking // the tables whose moved keys this replica lacks
	return r, report, nil
}

// isStableVoter reports whether Raft certainly counts an owner's vote. During a membership change, a joining replica may
// already be a voter. A leaving one may already have been removed, and then does not notice that its leader is gone.
func isStableVoter(c *message.Company, o message.Owner) bool {
	if o.Joining || o.Leaving {
		return false
	}
	beingReplaced := slices.ContainsFunc(c.Owners, func(other message.Owner) bool {
		return other.Joining && (other.Instead == o.Replica || other.Node == o.Node) // Instead is the replica that it replaces
	})
	return !beingReplaced
}

// isRecovering reports whether a company's only owner is the one that a recovery restarted it from.
func isRecovering(c *message.Company) bool {
	if len(c.Owners) != 1 || len(c.Founders) != 1 {
		return false
	}
	founder := c.Founders[0]
	fromSurvivor := founder.From != 0 // From is the ID of the replica whose state the company was restarted from
	return fromSurvivor && founder.Replica == c.Owners[0].Replica
}

// replicaStatuses returns the status of a company's owners by replica ID. It leaves out a node that does not run the replica
// that the directory lists.
func (ac AdminClient) replicaStatuses(ctx context.Context, c *message.Company) map[uint64]message.ReplicaStatus {
	ctx, cancel := ac.rpc.WithTimeout(ctx, rpc.StatusTimeout)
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
	if err := idempotency.Refuse(ac.rpc, "a recovery"); err != nil {
		return Recovery{}, err
	}

	// ctx may carry a timeout for each step of the work, rather than for the whole (wait.Step). All requests below share one such
	// step. The waits for the nodes' work get ctx instead, and start a new step whenever the nodes report progress.
	step, cancel := wait.Step(ctx)
	defer cancel()

	for try := 1; ; try++ {
		r, err := Survey(step, ac, company)
		if err != nil {
			return r, err
		}
		if !yes {
			return r, message.Errorf(message.InvalidArgument,
				"%s Nothing was changed. To confirm, use --yes in the shell, or {\"yes\": true} over HTTP", r.Loses())
		}
		if company == Registers {
			if err := ac.recoverRegisters(step, r.Registers); err != nil {
				return r, err
			}
			return r, ac.awaitRegisters(ctx)
		}

		move := message.Move{Company: company, Node: r.Node, From: r.replica, Epoch: r.epoch}
		err = ac.rpc.Change(step, message.RECOVER, move)
		stale := message.CodeOf(err) == message.Stale // the directory has changed since the survey
		if stale && ac.recoveryApplied(step, r) {     // that change was this very recovery
			err = nil
		}
		if err == nil {
			return r, ac.finishRecovery(ctx, step, r)
		}
		if !stale || try == maxRecoverAttempts {
			return r, fmt.Errorf("recover company %s: %w", company, err)
		}
	}
}

// finishRecovery follows the commit of a company's recovery. It recovers the registers too if the plan includes them, and waits for
// both. step limits the requests, and ctx the waits.
func (ac AdminClient) finishRecovery(ctx, step context.Context, r Recovery) error {
	if r.Registers == nil || r.Registers.Refused != "" { // the registers need no recovery, or cannot have one
		return ac.awaitRecovery(ctx, r)
	}

	registersErr := ac.recoverRegisters(step, r.Registers)
	// Wait for the company first, because its node may do nothing else meanwhile.
	if err := ac.awaitRecovery(ctx, r); err != nil {
		return err
	}
	if registersErr == nil {
		registersErr = ac.awaitRegisters(ctx)
	}
	if registersErr != nil {
		return fmt.Errorf("company %s was recovered, but not the registers: %w", r.Company, registersErr)
	}
	return nil
}

// recoveryApplied reports whether the directory already has the recovery r, because a reply was lost or another client made
// the same request.
func (ac AdminClient) recoveryApplied(ctx context.Context, r Recovery) bool {
	d, err := ac.Directory(ctx)
	if err != nil {
		return false
	}
	c := d.Company(r.Company)
	if c == nil || c.Generation != r.Generation || len(c.Founders) != 1 {
		return false
	}
	founder := c.Founders[0]
	return founder.Node == r.Node && founder.From == r.replica
}

// awaitRecovery waits until the recovered company has a leader, and the directory has loaded the company's names. Until the names
// are loaded, the rollback is not complete: if a name has been reused elsewhere and is freed now, the survivor's old allocation
// would take it back.
//
// The node first saves and loads the company's whole state, which can take long. Whenever it reports such work, the timeout of
// ctx therefore starts again.
func (ac AdminClient) awaitRecovery(ctx context.Context, r Recovery) error {
	ac.rpc.Notify(fmt.Sprintf("recovering company %s on node %s", r.Company, r.Node))
	poll := func(ctx context.Context) (serving, working bool) {
		d, _ := ac.Directory(ctx) // after an error, d is the cached one
		c := d.Company(r.Company)
		status := ac.rpc.NodeStatus(ctx, r.Node)
		working = status.Work != ""
		if c == nil || c.Generation < r.Generation || c.Unindexed { // Unindexed: the directory has not loaded its names yet
			return false, working
		}
		serving = slices.ContainsFunc(status.Replicas, func(s message.ReplicaStatus) bool {
			return s.Company == r.Company && s.Leader != nil && c.Owner(s.Replica) != nil
		})
		return serving, working
	}
	stalled := message.Errorf(message.Timeout,
		"company %s is being recovered on node %s, but is not serving yet; run `companies` to check", r.Company, r.Node)
	return awaitWork(ctx, poll, stalled)
}

// awaitWork polls until the work is done. It returns stalled if ctx ends, or if poll reports no progress for one step of ctx.
func awaitWork(ctx context.Context, poll func(context.Context) (done, working bool), stalled error) error {
	for {
		// Poll within one step while nothing happens. A report of work ends the step, and the next one has a new timeout.
		step, cancel := wait.Step(ctx)
		done, working := poll(step)
		for !done && !working && wait.Sleep(step, recoverPollInterval) {
			done, working = poll(step)
		}
		cancel()

		if done {
			return nil
		}
		if !working || !wait.Sleep(ctx, recoverPollInterval) {
			return stalled
		}
	}
}
