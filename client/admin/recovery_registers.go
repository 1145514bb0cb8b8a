package admin

import (
	"context"
	"fmt"
	"math"
	"slices"
	"sync"
	"time"

	"dmalloc/internal/client/rpc"
	"dmalloc/internal/core/cluster/ring"
	"dmalloc/internal/core/registers"
	"dmalloc/internal/core/registers/signed"
	"dmalloc/message"
)

// This file recovers registers that have lost their quorum for good. surveyRegisters makes a plan, recoverRegisters commits it in
// the directory, and awaitRegisters waits while the nodes copy what is left. A member is a node that stores registers, in one
// incarnation: a node that has lost its files is no longer the same member.

// Registers stands for the registers in place of a company, in Recover and Survey.
const Registers message.CompanyID = math.MaxUint32

// RegisterRecovery is the plan for recovering registers whose replicas have lost their quorum. The registers are divided into 1,024
// shards.
type RegisterRecovery struct {
	Missing []message.NodeID `json:"missing"` // nodes that do not answer, or have lost their files
	Stale   int              `json:"stale"`   // shards that have too few replicas left, and may lose their latest writes
	Lost    int              `json:"lost"`    // shards that have no replica left, and lose all their registers
	// Refused says why the registers are not recovered along with the company. It is empty if they are.
	Refused string `json:"refused,omitempty"`

	epoch uint64           // of the register configuration on which the plan is based
	nodes []message.NodeID // the nodes that will store the registers
}

// extent tells the user how many shards may be stale, and how many are lost.
func (r *RegisterRecovery) extent() string {
	text := fmt.Sprintf("%d of the %d register shards may lack their latest writes", r.Stale, ring.Shards)
	if r.Lost > 0 {
		text += fmt.Sprintf(", and %d more are empty", r.Lost)
	}
	return text
}

// loses tells the user, before the recovery, what it would lose.
func (r *RegisterRecovery) loses() string {
	if r.Refused != "" {
		return fmt.Sprintf("Registers have lost their quorum too, but will not be recovered: %s.", r.Refused)
	}
	return fmt.Sprintf("Registers have no quorum without %s. After a recovery, %s; job modules are stored in registers too. "+
		"Make sure that those nodes are stopped, because writes that they accept meanwhile are lost. "+
		"They will delete their registers when they return.", rpc.Nodes(r.Missing), r.extent())
}

// Outcome describes the result of the recovery to the user.
func (r *RegisterRecovery) Outcome() string {
	if r.Refused != "" {
		return "registers have lost their quorum too, but were not recovered: " + r.Refused
	}
	return fmt.Sprintf("recovered the registers without %s; %s", rpc.Nodes(r.Missing), r.extent())
}

// surveyOnlyRegisters is Survey for [Registers].
func (ac AdminClient) surveyOnlyRegisters(ctx context.Context) (Recovery, error) {
	r, err := ac.surveyRegisters(ctx, nil)
	switch {
	case err != nil:
		return Recovery{}, err
	case r == nil:
		return Recovery{}, message.Errorf(message.InvalidArgument,
			"the registers need no recovery: every shard has enough reachable replicas; nothing was changed")
	case r.Refused != "":
		return Recovery{}, message.Errorf(message.Unsupported, "cannot recover the registers: %s", r.Refused)
	}
	return Recovery{Company: Registers, Survivors: []Survivor{}, Missing: r.Missing, Registers: r}, nil
}

// surveyRegisters plans the recovery of the registers. It returns nil if they need none, because an ordinary move could still
// copy all of them.
//
// When the registers are recovered along with a company, lost lists the nodes that the user gives up for that company. The plan
// is then refused if the registers would have to give up any other node.
func (ac AdminClient) surveyRegisters(ctx context.Context, lost []message.NodeID) (*RegisterRecovery, error) {
	d, err := ac.rpc.Decided(ctx) // the current directory
	if err != nil {
		return nil, err
	}
	config := d.Registers
	reachable := ac.reachableMembers(ctx, d)
	unreachable := func(m message.Member) bool { return !reachable[m] }

	// Count the shards that have too few replicas left. needed(total) is how many of a shard's replicas must be read to find every
	// completed write.
	r := &RegisterRecovery{epoch: config.Epoch}
	needed := registers.IntersectionSize
	if d.Settings.Signed {
		needed = signed.Quorum
	}
	for shard := range ring.Shards {
		replicas := ring.Replicas(shard, config.Members, config.Layout())
		total := len(replicas)
		left := len(slices.DeleteFunc(replicas, unreachable))
		if left == 0 {
			r.Lost++
		} else if left < needed(total) {
			r.Stale++
		}
	}
	if r.Stale+r.Lost == 0 || ctx.Err() != nil {
		return nil, ctx.Err()
	}

	// Choose the nodes that will store the registers: the reachable members and, if those are too few, the other reachable nodes.
	var spare []message.NodeID
	for _, n := range d.Present() {
		// members has the node's entries in the current and the next configuration. They may differ in their incarnations.
		members := slices.Concat(config.Members, config.Next)
		members = slices.DeleteFunc(members, func(m message.Member) bool { return m.Node != n.ID })
		if slices.ContainsFunc(members, unreachable) {
			r.Missing = append(r.Missing, n.ID)
		}
		if unreachable(message.Member{Node: n.ID, Incarnation: n.Incarnation}) {
			continue
		}
		if len(members) > 0 {
			r.nodes = append(r.nodes, n.ID)
		} else if !n.Leaving {
			spare = append(spare, n.ID)
		}
	}
	wanted := ring.FullMembers(d) // how many nodes the registers need to have all their replicas
	if len(r.nodes) < wanted {
		r.nodes = append(r.nodes, spare...)
	}

	notGivenUp := func(n message.NodeID) bool { return !slices.Contains(lost, n) }
	switch {
	case d.Settings.Signed && len(r.nodes) < wanted:
		r.Refused = fmt.Sprintf("signed registers need %d nodes, but only %d are reachable; add nodes, then run `recover registers`",
			wanted, len(r.nodes))
	case lost != nil && slices.ContainsFunc(r.Missing, notGivenUp):
		r.Refused = fmt.Sprintf("they lack other nodes than the company does (%s); restart those, or run `recover registers`",
			rpc.Nodes(r.Missing))
	}
	return r, nil
}

// memberTimeout is how long a node may take to answer before a recovery gives it up. It may have to write to its disk first.
const memberTimeout = 2 * time.Second

// reachableMembers returns the nodes whose register replicas answer, with their incarnations.
func (ac AdminClient) reachableMembers(ctx context.Context, d *message.Directory) map[message.Member]bool {
	var (
		wg sync.WaitGroup
		mu sync.Mutex // guards reachable
	)
	reachable := map[message.Member]bool{}
	for _, n := range d.Present() {
		wg.Go(func() {
			// REGCONF is used as a probe, because the register replica itself answers it, with its incarnation.
			reply, err := ac.rpc.Call(ctx, n.ID, message.New(message.REGCONF), memberTimeout)
			if err != nil || reply.Status != message.Done {
				return
			}
			mu.Lock()
			defer mu.Unlock()
			reachable[message.Member{Node: n.ID, Incarnation: reply.Incarnation()}] = true
		})
	}
	wg.Wait()
	return reachable
}

// recoverRegisters commits a plan. The nodes then carry it out.
func (ac AdminClient) recoverRegisters(ctx context.Context, r *RegisterRecovery) error {
	ac.rpc.Notify("recovering the registers on " + rpc.Nodes(r.nodes))
	for try := 1; ; try++ {
		m := message.New(message.REGRECOVER)
		m.Value = r.epoch // the directory refuses the plan if the configuration has changed since
		m.Data = message.JSON(r.nodes)
		err := ac.rpc.ChangeDirectory(ctx, m)

		// Stale means that the configuration has changed: the cluster is moving the registers by itself, or an earlier copy of
		// this request was applied and its reply was lost. Plan again. If there is no new plan and no error, no recovery is needed.
		if message.CodeOf(err) == message.Stale && try < maxRecoverAttempts {
			var again *RegisterRecovery
			again, err = ac.surveyRegisters(ctx, r.Missing)
			if again != nil && again.Refused != "" {
				err = message.Errorf(message.Unavailable, "more nodes have become unreachable (%s)", rpc.Nodes(again.Missing))
			} else if again != nil {
				*r = *again
				continue
			}
		}
		if err != nil {
			return fmt.Errorf("%w; run `recover registers` to try again", err)
		}
		return nil
	}
}

// awaitRegisters waits until the recovery of the registers is complete. The directory's leader has to copy all of them, which can
// take long. Whenever an owner of the directory reports long work, the timeout of ctx therefore starts again.
func (ac AdminClient) awaitRegisters(ctx context.Context) error {
	return awaitWork(ctx, ac.pollRegisters, message.Errorf(message.Timeout,
		"the registers are still being recovered; that continues in the background, and `reg members` shows when it is complete"))
}

// pollRegisters reports whether the recovery of the registers is complete and, if not, whether a surviving owner of the directory
// is busy with long work.
func (ac AdminClient) pollRegisters(ctx context.Context) (done, working bool) {
	d, err := ac.rpc.Decided(ctx)
	if err != nil {
		return false, false
	}
	if len(d.Registers.Lost) == 0 { // the directory lists the lost members only during a recovery
		return true, false
	}

	for _, n := range d.Company(0).OwnerNodes() {
		lost := slices.ContainsFunc(d.Registers.Lost, func(m message.Member) bool { return m.Node == n })
		if !lost && ac.rpc.NodeStatus(ctx, n).Work != "" {
			return false, true
		}
	}
	return false, false
}
