package leadership

import (
	"context"
	"fmt"
	"slices"
	"time"

	"dmalloc/election"
	"dmalloc/internal/client/membership"
	"dmalloc/internal/core/cluster/ring"
	"dmalloc/internal/server/company/owner"
	"dmalloc/internal/server/service"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

const (
	transferTimeout = 2 * time.Second // for one attempt at a transfer
	recordGrace     = time.Second     // for an available directory to record a restart
	confirmTimeout  = 2 * time.Second // for a majority to confirm that this node leads
)

// Config is what Transfers needs besides its host.
type Config struct {
	Started         time.Time // when the node started
	FirstStart      bool      // the node has not run from its data directory before
	Learn           bool      // Settings.Learn: the node leaves the leadership where it is
	ElectionTimeout time.Duration
	// SuspendCache writes a company's live documents back before a transfer, and keeps them clean until release is called.
	SuspendCache func(ctx context.Context, id message.CompanyID) (release func(), err error)
}

// Transfers moves the leadership of the companies that this node leads to other owners.
type Transfers struct {
	host   Host
	cfg    Config
	master *Master

	preferredPending map[message.CompanyID]bool // companies to transfer to their preferred owner; used only by the reconcile loop
}

// NewTransfers returns the Transfers of a node. It tells master about the transfers that a user asks for.
func NewTransfers(host Host, master *Master, cfg Config) *Transfers {
	return &Transfers{host: host, cfg: cfg, master: master, preferredPending: map[message.CompanyID]bool{}}
}

// Service returns the handler of LEADER.
func (t *Transfers) Service() service.Service {
	return service.Service{Name: "transfers", Handlers: map[message.Op]service.Handler{message.LEADER: t.handleLeader}}
}

// handleLeader handles LEADER. It transfers the leadership of a company that this node leads to the node in m.Value.
func (t *Transfers) handleLeader(m *message.Message, reply service.Reply) {
	r := t.host.Replica(m.Company)
	if r == nil {
		t.host.Redirect(m, reply)
		return
	}
	if r.Held() { // under the fault `raft hold`, a transfer could not complete
		reply(m.Answer(message.InvalidArgument, fmt.Sprintf("company %s is held; start an election with `raft timeout NODE`, or run `raft release` first", r.ID)))
		return
	}

	leader, term, known := r.Leader()
	if !r.Leads() {
		a := m.Answer(message.NotLeader, fmt.Sprintf("node %s is not the leader of company %s", t.host.ID(), m.Company))
		a.Term = term
		if known {
			a.Final = leader // in a NotLeader reply, Final names the leader
		}
		reply(a)
		return
	}

	to := message.NodeID(m.Value)
	if to == t.host.ID() {
		t.confirmLeadership(r, m, reply)
		return
	}

	c := t.host.Directory().Company(m.Company)
	if c == nil { // a new company can elect a leader before it appears in the cached directory
		reply(m.Answer(message.Unavailable, fmt.Sprintf("node %s does not have the list of owners of company %s yet; try again", t.host.ID(), m.Company)))
		return
	}
	at := slices.IndexFunc(c.Owners, func(o message.Owner) bool { return o.Node == to && !o.Joining })
	if at < 0 {
		reply(m.Answer(message.InvalidArgument, fmt.Sprintf("node %s is not an owner of company %s; its owners are nodes %v", to, m.Company, c.OwnerNodes())))
		return
	}

	if t.master.isMaster(t.host.Directory()) { // otherwise the master would take the leadership back at once
		t.master.yield(m.Company, term)
	}
	cause := election.Transfer
	if m.Text == election.Rebalance { // the request comes from the Balancer; the cause appears in the election history
		cause = m.Text
	}
	t.Start(r, c.Owners[at], cause) // the client checks the outcome, and asks again
	reply(m.Answer(message.Done, ""))
}

// confirmLeadership answers a LEADER that names this node. It asks a majority, because this node may have been paused, and have
// missed an election.
func (t *Transfers) confirmLeadership(r *owner.Replica, m *message.Message, reply service.Reply) {
	service.Query(t.host, m, reply, confirmTimeout, func(ctx context.Context) (any, error) {
		if err := r.CatchUp(ctx); err != nil { // a ReadIndex, which needs a majority
			return nil, message.Errorf(message.Unavailable, "node %s could not confirm its leadership of company %s with a majority; try again", t.host.ID(), m.Company)
		}
		if !r.Leads() {
			return nil, message.Errorf(message.NotLeader, "node %s is no longer the leader of company %s", t.host.ID(), m.Company)
		}
		return nil, nil
	})
}

// Start transfers a company's leadership in the background, unless a transfer is in progress.
func (t *Transfers) Start(r *owner.Replica, to message.Owner, cause string) {
	t.host.Go(func() {
		ctx, cancel := wait.Within(t.host.Context(), transferTimeout)
		defer cancel()
		_ = r.HandOver(ctx, to, cause, t.cfg.SuspendCache)
	})
}

// FromSlowDisk gives up a leadership if this node's disk alone is slow. Every write waits for the leader's disk, but a
// majority need not include a slow follower.
func (t *Transfers) FromSlowDisk(r *owner.Replica) {
	d := t.host.Directory()
	if !t.host.SlowDisk(t.host.ID()) || d.Settings.Learn {
		return
	}

	owners := slices.DeleteFunc(t.otherVoters(d.Company(r.ID)), func(o message.Owner) bool {
		return t.host.NotAlive(o.Node) || t.host.SlowDisk(o.Node)
	})
	// Unlike wait.Within, this does not extend the timeout on a slow network, because other companies wait for this call.
	ctx, cancel := context.WithTimeout(t.host.Context(), peerTimeout)
	defer cancel()
	peers := t.candidates(ctx, d, (&message.Company{Owners: owners}).OwnerNodes())
	if to, found, _ := successor(owners, r.Status(), peers); found {
		t.Start(r, to, election.SlowDisk)
	}
}

// ToServingOwner gives up a leadership that this node cannot use. After a restart, a node serves nothing until the directory has
// recorded that start, because it cannot know whether the company was recovered while it was down. If that takes longer than
// recordGrace, the directory is probably unavailable. The leadership then goes to an owner whose start is already recorded, which
// can serve without the directory.
func (t *Transfers) ToServingOwner(r *owner.Replica) {
	if t.host.StartRecorded() || t.cfg.FirstStart || time.Since(t.cfg.Started) < recordGrace {
		return
	}

	d := t.host.Directory()
	for _, o := range t.otherVoters(d.Company(r.ID)) {
		if t.host.NotAlive(o.Node) {
			continue
		}
		peers := t.candidates(t.host.Context(), d, []message.NodeID{o.Node})
		_, ready, _ := successor([]message.Owner{o}, r.Status(), peers)
		if ready && peers[o.Node].Boot == d.Node(o.Node).Boot { // the directory has recorded its start
			t.Start(r, o, election.Rebalance)
			return
		}
	}
}

// CanTransferTo reports whether the target of a transfer, the replica in s, has caught up with the leader's applied index, and
// has applied the membership change configChangeID, which made it a voter. A replica that does not know that it is a voter
// ignores the transfer, and the company then accepts no requests until the transfer times out.
func (t *Transfers) CanTransferTo(
	ctx context.Context,
	company message.CompanyID,
	s ring.Step,
	applied, configChangeID uint64,
) bool {
	return readyToLead(membership.Replica(ctx, t.host.Heap().RPC, s.Node, company, s.Replica), applied, configChangeID)
}
