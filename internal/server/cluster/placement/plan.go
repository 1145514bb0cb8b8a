package placement

import (
	"context"
	"slices"
	"time"

	"dmalloc/client/snapshots"
	"dmalloc/internal/client/membership"
	"dmalloc/internal/client/rpc"
	"dmalloc/internal/core/cluster/ring"
	"dmalloc/internal/server/company/owner"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

// planTimeout limits one round of placement planning.
const planTimeout = 5 * time.Second

// neededPause is the pause after a leaving node was found to be still needed. It is one round of the reconcile loop.
const neededPause = 500 * time.Millisecond

// These limit the age of the planner's measurement of how much memory the companies use. The planner runs again and again while a
// move does not fit, and an old measurement is good enough to conclude that nothing can be done yet. To make a change, it needs a
// recent one, because clients may be adding data quickly.
const (
	usageAgeToWait = 5 * time.Second
	usageAgeToAct  = 200 * time.Millisecond
)

// tick runs on the directory's leader. In the background, it proposes the next changes to the placement of replicas, in
// response to nodes that join, leave or stay dead. It relies on this node's own view of which nodes are dead. That is safe: if
// this node is the one that is partitioned, it has no majority and cannot commit a change.
func (s *Service) tick() {
	r := s.host.Replica(0) // company 0 is the directory
	if r == nil || !r.Leads() {
		return
	}
	s.planning.Start(s.host.Go, func() { s.planChanges(r) })
}

// planChanges commits one planned change after another, until none is left or the round's time is up. r is the directory's replica.
func (s *Service) planChanges(r *owner.Replica) {
	ctx, cancel := wait.Within(s.host.Context(), planTimeout)
	defer cancel()
	for ctx.Err() == nil && r.Leads() {
		d, err := directoryOf(r)
		if err != nil {
			return
		}
		c := s.nextChange(d)
		if c.Op == message.NONE {
			return
		}
		if c.Op == message.GONE && s.stillNeeded(ctx, c.Node) { // GONE is the last step of a node's removal
			return
		}

		if err := s.commitPlanned(c); err != nil {
			// Stale only means that the directory has changed since the plan.
			if message.CodeOf(err) != message.Stale && s.host.Context().Err() == nil {
				s.host.Log().Warn("failed to plan a placement change", "change", c, "error", err)
			}
			return
		}
		if c.Op == message.MOVE {
			s.cfg.Stats.MovesPlanned.Add(1)
		}
	}
}

// nextChange returns the planner's next change to d.
func (s *Service) nextChange(d *message.Directory) ring.Change {
	lost := s.host.LostNodes()
	// The planner replaces the replicas of Dead nodes, avoids Down nodes for new replicas, and founds no company on one that is
	// Away. It stops waiting for a company's change once that is Stuck.
	beliefs := ring.Liveness{
		Dead:  func(id message.NodeID) bool { return lost[id] },
		Down:  func(id message.NodeID) bool { return s.host.DeadOrUnknown(id) || d.Nodes[id].DiskFull },
		Away:  s.host.NotAlive,
		Stuck: s.changes.stuck(d, time.Now()),
		Used:  func() ring.Usage { return s.cfg.Resources.EstimateUsage(usageAgeToWait) },
	}
	if ring.NextWith(d, beliefs).Op == message.NONE {
		return ring.Change{}
	}

	// There seems to be something to do. Plan it again with a recent measurement.
	beliefs.Used = func() ring.Usage { return s.cfg.Resources.EstimateUsage(usageAgeToAct) }
	return ring.NextWith(d, beliefs)
}

// commitPlanned commits a change to the directory. It has a timeout of its own, because measuring the usage during an outage can
// take most of a round.
func (s *Service) commitPlanned(c ring.Change) error {
	ctx, cancel := wait.Within(s.host.Context(), planTimeout)
	defer cancel()
	return commitPlanned(ctx, s.host.Heap().RPC, c)
}

// stillNeeded reports whether a leaving node may have data that the others lack. Finding that out queries every node, so it
// pauses before it returns true, which keeps the planner from asking again at once.
func (s *Service) stillNeeded(ctx context.Context, id message.NodeID) bool {
	// The other nodes count their copy of a snapshot until they find it damaged. So once they seem to have everything, make them
	// verify their snapshots, and ask again. If that outlasts ctx, they continue, and a later round has the result.
	needed := s.othersLack(ctx, id)
	if !needed {
		err := snapshots.VerifyCopies(ctx, s.host.Heap().SnapshotClient, message.AllSnapshots)
		needed = err != nil || s.othersLack(ctx, id)
	}
	if needed {
		wait.Sleep(ctx, neededPause)
	}
	return needed
}

// othersLack reports whether the other nodes may lack data that a node has.
func (s *Service) othersLack(ctx context.Context, id message.NodeID) bool {
	report, err := s.host.Heap().Status(ctx)
	why, _ := report.Needs(id) // why the cluster still needs the node, or ""
	return why != "" || err != nil
}

// stuckAfter is how long a company's membership change may last before other changes stop waiting for it. If the replica is merely
// slow to catch up, the cost is the network traffic of concurrent moves.
const stuckAfter = time.Minute

// membershipChanges tracks the membership changes in progress, by company.
type membershipChanges map[message.CompanyID]membershipChange

type membershipChange struct {
	replica uint64 // the replica that is joining or leaving
	since   time.Time
}

// stuck updates s from d, and returns a function that reports whether a company's current change has lasted for stuckAfter.
func (s membershipChanges) stuck(d *message.Directory, now time.Time) func(message.CompanyID) bool {
	for i := range d.Companies {
		c := &d.Companies[i]
		at := slices.IndexFunc(c.Owners, func(o message.Owner) bool { return o.Joining || o.Leaving })
		if at < 0 {
			delete(s, c.ID)
		} else if r := c.Owners[at].Replica; s[c.ID].replica != r { // another change than last time, so its time starts now
			s[c.ID] = membershipChange{r, now}
		}
	}
	return func(id message.CompanyID) bool {
		x, inProgress := s[id]
		return inProgress && now.Sub(x.since) >= stuckAfter
	}
}

// directoryOf returns the current state of a local replica of the directory.
func directoryOf(r *owner.Replica) (d *message.Directory, err error) {
	err = r.View(func(m owner.Machine) {
		if s, ok := m.(*owner.Directory); ok {
			d = s.Current()
		}
	})
	return d, err
}

// commitPlanned commits a change to the directory that package ring has planned. c.Op determines which field of c is its
// argument.
func commitPlanned(ctx context.Context, cl *rpc.Client, c ring.Change) error {
	switch c.Op {
	case message.MOVE:
		return cl.Change(ctx, c.Op, c.Move)
	case message.NEEDS:
		return cl.Change(ctx, c.Op, c.Needs)
	case message.FOUND:
		return cl.Change(ctx, c.Op, c.Company)
	case message.REGCHANGE:
		m := message.New(c.Op)
		m.Data = message.JSON(c.Nodes)
		message.Set(m, message.RegChangeRequest{Planned: true, Epoch: c.Epoch})
		return cl.ChangeDirectory(ctx, m)
	case message.REGLAYOUT:
		m := message.New(c.Op)
		m.Value = c.Epoch
		m.Data = message.JSON(c.Layout)
		return cl.ChangeDirectory(ctx, m)
	case message.GONE:
		return membership.Gone(ctx, cl, c.Node)
	}
	return nil // package ring plans no other operations
}
