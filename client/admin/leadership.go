package admin

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"

	"dmalloc/election"
	"dmalloc/internal/client/idempotency"
	"dmalloc/internal/client/rpc"
	"dmalloc/internal/client/scope"
	"dmalloc/internal/command/multistep"
	"dmalloc/message"
)

// Lead transfers the leadership of a company to a node, and returns when that node leads. The error is InvalidArgument if
// the node is not an owner of the company.
func (ac AdminClient) Lead(ctx context.Context, company message.CompanyID, node message.NodeID) error {
	const rebalance = false
	return ac.lead(ctx, company, node, rebalance)
}

// Rebalance is Lead for a transfer that the cluster has decided on by itself. The election history then shows rebalancing as the
// cause. Only nodes need it.
func Rebalance(ctx context.Context, ac AdminClient, company message.CompanyID, node message.NodeID) error {
	const rebalance = true
	return ac.lead(ctx, company, node, rebalance)
}

// lead implements Lead and Rebalance. rebalance only determines the cause that the election history shows.
func (ac AdminClient) lead(ctx context.Context, company message.CompanyID, node message.NodeID, rebalance bool) error {
	if err := cmp.Or(scope.Refuse(ctx), idempotency.Refuse(ac.rpc, "transferring leadership")); err != nil {
		return err
	}

	d := ac.rpc.Directory()
	c := d.Company(company)
	if c == nil {
		return noSuchCompany(d, company)
	}
	if d.Node(node) == nil {
		return message.Errorf(message.NoSuchNode, "node %s does not exist; node IDs range from 0 to %d", node, len(d.Nodes)-1)
	}
	isOwner := slices.ContainsFunc(c.Owners, func(o message.Owner) bool { return o.Node == node && !o.Joining })
	if !isOwner {
		return message.Errorf(message.InvalidArgument,
			"node %s is not an owner of company %s, which is stored on %s", node, company, rpc.Nodes(c.OwnerNodes()))
	}

	// A transfer may fail without an error, so request it again until the node confirms that it leads.
	for {
		m := message.New(message.LEADER)
		m.Value = uint64(node) // the new leader
		if rebalance {
			m.Text = election.Rebalance // the cause, for the election history
		}
		reply, err := ac.rpc.Do(ctx, company, m)
		if err == nil {
			err = reply.Err()
		}
		if err != nil {
			return err
		}

		leads, err := ac.confirmTransfer(ctx, company, node)
		if leads || err != nil {
			return err
		}
	}
}

// After it has requested a transfer, Lead asks the node this many times, at this interval, whether it leads.
const (
	transferPolls        = 10
	transferPollInterval = 20 * time.Millisecond
)

// confirmTransfer polls a node for a short time, and reports whether it has become the leader of a company. It fails only if ctx ends.
func (ac AdminClient) confirmTransfer(ctx context.Context, company message.CompanyID, node message.NodeID) (bool, error) {
	// The node may still claim an earlier term in which it led. Accept only the last known term or, if another node led in that
	// term, a later one.
	minTerm := uint64(0)
	if leader, known := ac.rpc.Leaders.Get(company); known {
		minTerm = leader.Term
		if leader.Node != node {
			minTerm++
		}
	}

	for range transferPolls {
		m := message.New(message.WHOISLEADER)
		m.Company = company
		reply, err := ac.rpc.Call(ctx, node, m, rpc.StatusWait)
		if err == nil && claimsLeadership(reply, node, minTerm) {
			ac.rpc.Leaders.Learn(company, node, reply.Term)
			return true, nil
		}
		select {
		case <-time.After(transferPollInterval):
		case <-ctx.Done():
			return false, message.Errorf(message.Timeout,
				"node %s has not become the leader of company %s yet, but the transfer may still complete; run `leaders` to check", node, company)
		}
	}
	return false, nil
}

// Mastery is the result of choosing a master, the preferred leader of all companies.
type Mastery struct {
	Node  message.NodeID      `json:"node"`
	Leads []message.CompanyID `json:"leads"` // companies that it leads now
	Later []message.CompanyID `json:"later"` // companies that it owns and will lead as soon as it can
	Other []message.CompanyID `json:"other"` // companies that it does not own, which other nodes lead
}

// transferTimeout is how long LeadAll waits for the leadership transfers. The nodes complete the remaining ones by
// themselves.
const transferTimeout = 3 * time.Second

// maxParallelTransfers is how many leadership transfers LeadAll runs at once.
const maxParallelTransfers = 4

// LeadAll makes a node the master (the preferred leader). The master leads all companies that it owns, including the
// directory, and takes them back after an outage. LeadAll returns when the node leads them, or after a few seconds. The
// choice lasts until the next LeadAll or ClearMaster.
func (ac AdminClient) LeadAll(ctx context.Context, node message.NodeID) (Mastery, error) {
	// Under an idempotency key, Decide commits the choice at most once. It calls choose, or resume if that has already happened.
	// Each must send through the client that it receives.
	choose := func(cl *rpc.Client) (Mastery, error) {
		choice := message.New(message.MASTER)
		message.Set(choice, message.MasterRequest{Node: uint64(node)})
		if err := cl.ChangeDirectory(ctx, choice); err != nil {
			return Mastery{Node: node}, err
		}
		return Derive(ac, cl).transferAll(ctx, node)
	}
	resume := func(cl *rpc.Client, _ []byte) (Mastery, error) { // an earlier attempt has committed the choice
		return Derive(ac, cl).transferAll(ctx, node)
	}
	return idempotency.Decide(ctx, ac.rpc, message.MASTER, choose, resume)
}

// transferAll transfers to a node the leadership of its companies, if it is still the master.
func (ac AdminClient) transferAll(ctx context.Context, node message.NodeID) (Mastery, error) {
	m := Mastery{Node: node, Leads: []message.CompanyID{}, Later: []message.CompanyID{}, Other: []message.CompanyID{}}
	d, err := ac.rpc.Decided(ctx) // the current directory
	if err != nil {
		return m, multistep.Interrupted(err, "the master was chosen all the same") // replaces "nothing was changed" in the error
	}

	transferCtx, cancel := ac.rpc.WithTimeout(ctx, transferTimeout)
	defer cancel()
	reply, err := ac.rpc.Call(transferCtx, node, message.New(message.TEST), rpc.StatusWait)
	reachable := err == nil && reply.Status == message.Done
	stillMaster := d.Master != nil && *d.Master == node

	var (
		mu sync.Mutex // guards m
		wg sync.WaitGroup
	)
	slots := make(chan struct{}, maxParallelTransfers) // a semaphore
	for i := range d.Companies {
		c := &d.Companies[i]
		at := slices.IndexFunc(c.Owners, func(o message.Owner) bool { return o.Node == node })
		if at < 0 {
			m.Other = append(m.Other, c.ID)
			continue
		}
		wg.Go(func() { // ends with transferCtx
			slots <- struct{}{}
			defer func() { <-slots }()

			leads := false
			if reachable && stillMaster && !c.Owners[at].Joining {
				leads = ac.Lead(transferCtx, c.ID, node) == nil
			}

			mu.Lock()
			defer mu.Unlock()
			if leads {
				m.Leads = append(m.Leads, c.ID)
			} else {
				m.Later = append(m.Later, c.ID)
			}
		})
	}
	wg.Wait()

	slices.Sort(m.Leads)
	slices.Sort(m.Later)
	return m, ctx.Err()
}

// ClearMaster clears the choice of a master. Companies keep their leaders until the next transfer or election.
func (ac AdminClient) ClearMaster(ctx context.Context) error {
	reset := message.New(message.MASTER)
	message.Set(reset, message.MasterRequest{Clear: true})
	commit := func(cl *rpc.Client) error { return cl.ChangeDirectory(ctx, reset) }
	if err := idempotency.Once(ctx, ac.rpc, message.MASTER, commit); err != nil {
		return err
	}
	_, err := ac.rpc.Decided(ctx) // so that the cached directory has the change
	return err
}
