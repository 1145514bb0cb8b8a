package admin

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"dmalloc/internal/client/idempotency"
	"dmalloc/internal/client/rpc"
	"dmalloc/internal/command/multistep"
	"dmalloc/internal/core/cluster/ring"
	"dmalloc/internal/core/registers/signed"
	"dmalloc/message"
)

// SetReplicas changes the number of owners of each company to n. The directory, registers and snapshots follow. It returns once
// the change is recorded; Status reports the cluster as degraded until the replicas have moved.
//
// InvalidArgument means that too few nodes are running, and OutOfMemory that the data would not fit. Nothing was changed then.
func (ac AdminClient) SetReplicas(ctx context.Context, n int) error {
	// Under an idempotency key, Once commits the change at most once. The function must use the client that it receives.
	err := idempotency.Once(ctx, ac.rpc, message.REPLICAS, func(cl *rpc.Client) error {
		m, err := Derive(ac, cl).planReplicas(ctx, n)
		if err != nil {
			return fmt.Errorf("cannot change the number of replicas to %d: %w", n, err)
		}
		return cl.ChangeDirectory(ctx, m)
	})
	if err == nil {
		_, err = ac.rpc.Decided(ctx) // read the directory, so that this client's next status has the change
		// An error of that read must not say that nothing was changed.
		err = multistep.Interrupted(err, "the number of replicas was set all the same")
	}
	return err
}

// planReplicas checks that the cluster can hold n replicas of each company, and returns the request that makes the change.
func (ac AdminClient) planReplicas(ctx context.Context, n int) (*message.Message, error) {
	d, err := ac.rpc.Decided(ctx)
	if err != nil {
		return nil, err
	}

	// Send an empty read to each company. It waits until the leader has applied its log, so that the usage below is current.
	for _, c := range d.Companies[1:] {
		if _, err := ac.rpc.Ask(ctx, c.ID, message.New(message.LOOK)); err != nil {
			return nil, err
		}
	}
	companies, err := ac.Companies(ctx)
	if err != nil {
		return nil, err
	}

	reachable := ac.reachableMembers(ctx, d) // the nodes that answer, with their incarnations
	running := func(id message.NodeID) bool {
		return reachable[message.Member{Node: id, Incarnation: d.Node(id).Incarnation}]
	}
	needs, err := ring.CheckReplicas(d, n, running, Usage(companies))

	m := message.New(message.REPLICAS)
	m.Value = uint64(n)                     // the replicas of each company
	m.Size = uint64(registerReplicas(d, n)) // the replicas of each register
	m.Data = message.JSON(needs)            // the capacity that companies need for their data
	return m, cmp.Or(ctx.Err(), err)
}

// registerReplicas returns the number of replicas with which registers tolerate as many failures as a company of n owners.
//
// Signed registers have either signed.MinReplicas or signed.MaxReplicas, and grow to the latter if that is needed and there are
// enough nodes. Registers that were created with more replicas than the companies keep at least that number.
func registerReplicas(d *message.Directory, n int) int {
	s := d.Settings
	staying := slices.DeleteFunc(d.Present(), func(x message.Node) bool { return x.Leaving })
	tolerated := (n - 1) / 2 // the failures that a company of n owners survives
	switch {
	case s.Signed && tolerated > signed.MaxFaulty(signed.MinReplicas) && len(staying) >= signed.MaxReplicas:
		return signed.MaxReplicas
	case s.Signed:
		return s.RegisterReplicas
	case s.RegisterReplicas > s.Replicas:
		n = max(n, s.RegisterReplicas)
	}
	return max(n, ring.RegisterReplicas)
}
