package admin

import (
	"context"
	"fmt"
	"math"
	"slices"
	"sync"
	"time"

	"dmalloc/client/internal/rpc"
	"dmalloc/internal/core/cluster/directory"
	"dmalloc/internal/core/cluster/ring"
	"dmalloc/internal/core/registers"
	"dmalloc/internal/core/registers/signed"
	"dmalloc/message"
)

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

	epoch uint64
	nodes []message.NodeID // that will store the registers
}

// extent says which registers lose what.
func (r *RegisterRecovery) extent() string {
	text := fmt.Sprintf("%d of the %d register shards may lack their latest writes", r.Stale, ring.Shards)
	if r.Lost > 0 {
		text += fmt.Sprintf(", and %d more are empty", r.Lost)
	}
	return text
}

func (r *RegisterRecovery) loses() string {
	if r.Refused != "" {
		return fmt.Sprintf("Registers have lost their quorum too, but will not be recovered: %s.", r.Refused)
	}
	return fmt.Sprintf("Registers have no quorum without %s. After a recovery, %s; job modules are stored in registers too. "+
		"Make sure that those nodes are stopped, because writes that they accept meanwhile are lost. They will delete their registers when they return.", rpc.Nodes(r.Missing), r.extent())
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
		return Recovery{}, message.Errorf(message.InvalidArgument, "the registers need no recovery: every shard has enough reachable replicas; nothing was changed")
	case r.Refused != "":
		return Recovery{}, message.Errorf(message.Unsupported, "cannot recover the registers: %s", r.Refused)
	}
	return Recovery{Company: Registers, Survivors: []Survivor{}, Missing: r.Missing, Registers: r}, nil
}

// surveyRegisters plans the recovery of the registers, and returns nil if an ordinary move could still copy all of them. If lost is
// not nil, the user has given up only those nodes.
func (ac AdminClient) surveyRegisters(ctx context.Context, lost []message.NodeID) (*RegisterRecovery, error) {
	d, err := ac.backend.Decided(ctx)
	if err != nil {
		return nil, err
	}
	config, reachable := d.Registers, ac.reachableMembers(ctx, d)
	r, need := &RegisterRecovery{epoch: config.Epoch}, registers.IntersectionSize
	if d.Settings.Signed {
		need = signed.Quorum
	}
	for shard := range ring.Shards {
		replicas := ring.Replicas(shard, config.Members, config.Layout())
		all := len(replicas)
		if left := len(slices.DeleteFunc(replicas, func(m message.Member) bool { return !reachable[m] })); left == 0 {
			r.Lost++
		} else if left < need(all) {
			r.Stale++
		}
	}
	if r.Stale+r.Lost == 0 || ctx.Err() != nil {
		return nil, ctx.Err()
	}
	var spare []message.NodeID
	for _, n := range d.Present() {
		members := slices.DeleteFunc(slices.Concat(config.Members, config.Next), func(m message.Member) bool { return m.Node != n.ID })
		if slices.ContainsFunc(members, func(m message.Member) bool { return !reachable[m] }) {
			r.Missing = append(r.Missing, n.ID)
		}
		switch {
		case !reachable[message.Member{Node: n.ID, Incarnation: n.Incarnation}]:
		case len(members) > 0:
			r.nodes = append(r.nodes, n.ID)
		case !n.Leaving:
			spare = append(spare, n.ID)
		}
	}
	wanted := ring.FullMembers(d)
	if len(r.nodes) < wanted {
		r.nodes = append(r.nodes, spare...)
	}
	switch {
	case directory.CanRecoverRegisters(d) != nil:
		r.Refused = fmt.Sprintf("the cluster uses data format %d, which does not support that; stop all nodes, run `dmalloc snap salvage FILE --data DIR`, and restore that file in a new cluster", d.Format())
	case d.Settings.Signed && len(r.nodes) < wanted:
		r.Refused = fmt.Sprintf("signed registers need %d nodes, but only %d are reachable; add nodes, then run `recover registers`", wanted, len(r.nodes))
	case lost != nil && slices.ContainsFunc(r.Missing, func(n message.NodeID) bool { return !slices.Contains(lost, n) }):
		r.Refused = fmt.Sprintf("they lack other nodes than the company does (%s); restart those, or run `recover registers`", rpc.Nodes(r.Missing))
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
			if a, err := ac.backend.Call(ctx, n.ID, message.New(message.REGCONF), memberTimeout); err == nil && a.Status == message.Done {
				mu.Lock()
				defer mu.Unlock()
				reachable[message.Member{Node: n.ID, Incarnation: a.Incarnation()}] = true
			}
		})
	}
	wg.Wait()
	return reachable
}

// recoverRegisters commits a plan. The nodes then carry it out.
func (ac AdminClient) recoverRegisters(ctx context.Context, r *RegisterRecovery) error {
	ac.backend.Notify("recovering the registers on " + rpc.Nodes(r.nodes))
	for try := 1; ; try++ {
		m := message.New(message.REGRECOVER)
		m.Value, m.Data = r.epoch, message.JSON(r.nodes)
		err := ac.backend.Commit(ctx, m)
		if message.CodeOf(err) == message.Stale && try < maxRecoverAttempts { // the planner is moving them, or a reply was lost
			var again *RegisterRecovery
			if again, err = ac.surveyRegisters(ctx, r.Missing); again != nil && again.Refused != "" {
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

// awaitRegisters waits until the recovery of the registers is complete. The directory's leader copies all of them, so a step ends
// whenever an owner of the directory reports long work.
func (ac AdminClient) awaitRegisters(ctx context.Context) error {
	return awaitWork(ctx, ac.pollRegisters, message.Errorf(message.Timeout,
		"the registers are still being recovered; that continues in the background, and `reg members` shows when it is complete"))
}

func (ac AdminClient) pollRegisters(ctx context.Context) (done, working bool) {
	d, err := ac.backend.Decided(ctx)
	if err != nil || len(d.Registers.Lost) == 0 {
		return err == nil, false
	}
	return false, slices.ContainsFunc(d.Company(0).OwnerNodes(), func(n message.NodeID) bool {
		return !slices.ContainsFunc(d.Registers.Lost, func(m message.Member) bool { return m.Node == n }) && rpc.NodeStatus(ctx, ac.backend, n).Work != ""
	})
}
