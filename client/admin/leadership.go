package admin

import (
	"context"
	"slices"
	"sync"
	"time"

	"dmalloc/client/internal/idempotency"
	"dmalloc/client/internal/rpc"
	"dmalloc/client/internal/scope"
	"dmalloc/election"
	"dmalloc/internal/command/multistep"
	"dmalloc/message"
)

// Lead transfers the leadership of a company to a node, and returns when that node leads. The error is InvalidArgument if
// the node is not an owner of the company.
func (ac AdminClient) Lead(ctx context.Context, company message.CompanyID, node message.NodeID) error {
	return ac.lead(ctx, company, node, false)
}

// Rebalance is Lead for a transfer that the cluster has decided on itself, which the election history records. Only nodes need it.
func Rebalance(ctx context.Context, ac AdminClient, company message.CompanyID, node message.NodeID) error {
	return ac.lead(ctx, company, node, true)
}

func (ac AdminClient) lead(ctx context.Context, company message.CompanyID, node message.NodeID, rebalance bool) error {
	if err := scope.Refuse(ctx); err != nil {
		return err
	}
	d := ac.backend.Directory()
	c := d.Company(company)
	if c == nil {
		return message.Errorf(message.InvalidArgument, "company %s does not exist; company IDs range from 0 to %d", company, len(d.Companies)-1)
	}
	if d.Node(node) == nil {
		return message.Errorf(message.NoSuchNode, "node %s does not exist; node IDs range from 0 to %d", node, len(d.Nodes)-1)
	}
	owner := false
	for _, o := range c.Owners {
		owner = owner || (o.Node == node && !o.Joining)
	}
	if !owner {
		return message.Errorf(message.InvalidArgument, "node %s is not an owner of company %s, which is stored on %s", node, company, rpc.Nodes(c.OwnerNodes()))
	}
	for {
		m := message.New(message.LEADER)
		if m.Value = uint64(node); rebalance {
			m.Text = election.Rebalance
		}
		a, err := ac.backend.Do(ctx, company, m)
		if err == nil {
			err = a.Err()
		}
		if err != nil {
			return err
		}
		minTerm := uint64(0) // the node may still claim an earlier term in which it led
		if l, known := ac.backend.Leaders().Get(company); known {
			if minTerm = l.Term; l.Node != node {
				minTerm++
			}
		}
		for range 10 {
			ask := message.New(message.WHOISLEADER)
			ask.Company = company
			if a, err := ac.backend.Call(ctx, node, ask, rpc.StatusWait); err == nil && a.Op == message.LEADEROK && a.Final == node && a.Term >= minTerm {
				ac.backend.Leaders().Learn(company, node, a.Term)
				return nil
			}
			select {
			case <-time.After(20 * time.Millisecond):
			case <-ctx.Done():
				return message.Errorf(message.Timeout, "node %s has not become the leader of company %s yet, but the transfer may still complete; run `leaders` to check", node, company)
			}
		}
	}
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

// LeadAll makes a node the master (the preferred leader). The master leads all companies that it owns, including the
// directory, and takes them back after an outage. LeadAll returns when the node leads them, or after a few seconds. The
// choice lasts until the next LeadAll or ClearMaster.
func (ac AdminClient) LeadAll(ctx context.Context, node message.NodeID) (Mastery, error) {
	return idempotency.Decide(ctx, ac.backend, message.MASTER, func(b Backend) (Mastery, error) {
		choice := message.New(message.MASTER)
		message.Set(choice, message.MasterRequest{Node: uint64(node)})
		if err := b.Commit(ctx, choice); err != nil {
			return Mastery{Node: node}, err
		}
		return New(b).transferAll(ctx, node)
	}, func(b Backend, _ []byte) (Mastery, error) { return New(b).transferAll(ctx, node) })
}

// transferAll transfers to a node the leadership of its companies, if it is still the master.
func (ac AdminClient) transferAll(ctx context.Context, node message.NodeID) (Mastery, error) {
	m := Mastery{Node: node, Leads: []message.CompanyID{}, Later: []message.CompanyID{}, Other: []message.CompanyID{}}
	d, err := ac.backend.Decided(ctx)
	if err != nil {
		return m, multistep.Interrupted(err, "the master was chosen all the same")
	}
	short, cancel := rpc.WithTimeout(ctx, ac.backend, transferTimeout)
	defer cancel()
	a, err := ac.backend.Call(short, node, message.New(message.TEST), rpc.StatusWait)
	ready := err == nil && a.Status == message.Done && d.Master != nil && *d.Master == node
	var (
		mu sync.Mutex // guards m
		wg sync.WaitGroup
	)
	slots := make(chan struct{}, 4)
	for i := range d.Companies {
		c := &d.Companies[i]
		at := slices.IndexFunc(c.Owners, func(o message.Owner) bool { return o.Node == node })
		if at < 0 {
			m.Other = append(m.Other, c.ID)
			continue
		}
		wg.Go(func() { // ends with short
			slots <- struct{}{}
			defer func() { <-slots }()
			leads := ready && !c.Owners[at].Joining && ac.Lead(short, c.ID, node) == nil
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
	if err := idempotency.Once(ctx, ac.backend, message.MASTER, func(b Backend) error { return b.Commit(ctx, reset) }); err != nil {
		return err
	}
	_, err := ac.backend.Decided(ctx)
	return err
}

// Deprecated: Use [AdminClient.ClearMaster].
func (ac AdminClient) LeadFreely(ctx context.Context) error { return ac.ClearMaster(ctx) }
