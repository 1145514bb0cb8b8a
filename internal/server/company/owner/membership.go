package owner

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/lni/dragonboat/v4"
	pb "github.com/lni/dragonboat/v4/raftpb"

	"dmalloc/internal/core/cluster/ring"
	"dmalloc/internal/server/company/owner/raftpeek"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

// membershipTimeout is how long to wait before repeating a membership query. Raft silently drops queries while its leader
// changes.
const membershipTimeout = time.Second

// queryMembership makes one attempt at a linearizable read of the membership.
func (r *Replica) queryMembership(ctx context.Context) (m *dragonboat.Membership, err error) {
	if r.Held() { // under the fault `raft hold`, Dragonboat's query would not complete
		if r.confirmHeld(ctx, r.lead.Load()) { // first confirm the leadership, then read Dragonboat's memory
			m = raftpeek.Membership(r.host.nh, r.shard())
		}
		if m == nil {
			err = dragonboat.ErrShardNotReady
		}
		return m, err
	}

	err = r.syncRequest(ctx, func(ctx context.Context) error {
		m, err = r.host.nh.SyncGetShardMembership(ctx, r.shard())
		return err
	})
	return m, err
}

// membership reads the membership, and tries again after each timeout until ctx ends.
func (r *Replica) membership(ctx context.Context) (*dragonboat.Membership, error) {
	for {
		short, cancel := wait.Within(ctx, membershipTimeout)
		m, err := r.queryMembership(short)
		cancel()
		if !errors.Is(err, dragonboat.ErrTimeout) || ctx.Err() != nil {
			return m, err
		}
	}
}

// Members returns the company's current membership and its ConfigChangeID, which is the log index of the last membership change.
// It uses d to find the voters that have lost their disks.
func (r *Replica) Members(ctx context.Context, d *message.Directory) (ring.Members, uint64, error) {
	m, err := r.membership(ctx)
	if err != nil {
		return ring.Members{}, 0, fmt.Errorf("get the members of company %s: %w", r.ID, err)
	}
	r.lastMembership.Store(m) // for KnownMembers
	return r.classifyMembers(m, d), m.ConfigChangeID, nil
}

// KnownMembers returns the membership that Members last read, without contacting other nodes. known is false if there is none, or
// if it is not the latest one that this replica has applied.
func (r *Replica) KnownMembers(d *message.Directory) (_ ring.Members, known bool) {
	m := r.lastMembership.Load()
	if m == nil {
		return ring.Members{}, false
	}
	latest := r.host.configChangeIndexes()[replicaKey{r.shard(), r.Replica}]
	if latest != m.ConfigChangeID {
		return ring.Members{}, false
	}
	return r.classifyMembers(m, d), true
}

// classifyMembers converts Dragonboat's membership. A voter is lost if d has a later incarnation of its node.
func (r *Replica) classifyMembers(m *dragonboat.Membership, d *message.Directory) ring.Members {
	cluster := r.host.cfg.Settings.Cluster
	out := ring.Members{
		Voting:  map[uint64]message.NodeID{},
		Joining: map[uint64]message.NodeID{},
		Gone:    map[uint64]bool{},
		Lost:    map[uint64]bool{},
	}
	for replica, address := range m.Nodes {
		node, incarnation, _ := parseTarget(cluster, address)
		out.Voting[replica] = node
		if n := d.Node(node); n != nil && incarnation < n.Incarnation {
			out.Lost[replica] = true
		}
	}
	for replica, address := range m.NonVotings {
		out.Joining[replica], _, _ = parseTarget(cluster, address)
	}
	for replica := range m.Removed {
		out.Gone[replica] = true
	}
	return out
}

// configChangeIndexes returns the log index of each replica's last membership change. Dragonboat reports all groups in one call.
func (h *Host) configChangeIndexes() map[replicaKey]uint64 {
	members := map[replicaKey]uint64{}
	if info := h.info(dragonboat.NodeHostInfoOption{SkipLogInfo: true}); info != nil {
		for _, s := range info.ShardInfoList {
			members[replicaKey{s.ShardID, s.ReplicaID}] = s.ConfigChangeIndex
		}
	}
	return members
}

// Status returns the status of all replicas on this node, ordered by company.
func (h *Host) Status() []message.ReplicaStatus {
	// Dragonboat is locked while it creates or removes a replica's files. Waiting for it would make this node seem dead, so the
	// previous indexes are reported meanwhile.
	var members map[replicaKey]uint64
	if changingFiles := h.disk.counting.Load() != nil; !changingFiles { // set by countSyncs
		members = h.configChangeIndexes()
	}

	var all []message.ReplicaStatus
	for _, r := range h.Replicas() {
		s := r.Status()
		if index, ok := members[replicaKey{r.shard(), r.Replica}]; ok {
			r.reportedMembers.Store(index)
		}
		s.Members = r.reportedMembers.Load() // the index of the last membership change
		all = append(all, s)
	}
	return all
}

// IsMember reports whether a replica is currently a member of the company, voting or not.
func (r *Replica) IsMember(ctx context.Context, replica uint64) (bool, error) {
	m, err := r.queryMembership(ctx)
	if err != nil {
		return false, message.Errorf(message.Unavailable, "cannot get the members of company %s: %v", r.ID, err)
	}
	_, votes := m.Nodes[replica]
	_, joins := m.NonVotings[replica]
	_, witness := m.Witnesses[replica]
	return votes || joins || witness, nil
}

// ErrHeld is the result of a membership change that waits for the steps of a hold.
var ErrHeld = errors.New("the company is held")

// ChangeMembership executes a Join, Remove or Promote step. incarnation is that of the node s.Node. configChangeID identifies
// the membership that the step was planned for; Raft rejects the step if the membership has changed since.
func (r *Replica) ChangeMembership(ctx context.Context, s ring.Step, incarnation, configChangeID uint64) error {
	nh, shard := r.host.nh, r.shard()
	if r.Held() {
		// Raft allows one membership change at a time, and would append an empty entry instead of a second one. Changing means
		// that an earlier change is not applied yet, and Busy that Raft has work left, which may include one.
		if now, _ := raftpeek.Read(nh, shard); now.Changing || now.Busy {
			return ErrHeld
		}
	}

	r.memberChanges.Add(1) // ends the leader lease (OWNER22)
	address := dragonboat.Target(target(r.host.cfg.Settings.Cluster, s.Node, incarnation))
	r.beginRequest()
	defer r.endRequest(false) // false: the request is too small to make Raft limit the rate of proposals

	deadline, _ := ctx.Deadline()
	timeout := r.host.scheduler.timeout(max(0, time.Until(deadline)))
	var (
		state *dragonboat.RequestState
		err   error
	)
	switch s.Kind {
	case ring.Join:
		state, err = nh.RequestAddNonVoting(shard, s.Replica, address, configChangeID, timeout)
	case ring.Remove:
		state, err = nh.RequestDeleteReplica(shard, s.Replica, configChangeID, timeout)
	default: // ring.Promote
		state, err = nh.RequestAddReplica(shard, s.Replica, address, configChangeID, timeout)
	}

	if r.Held() { // the change commits only when the user delivers its messages, so do not wait for it
		return ErrHeld
	}
	if err == nil {
		select {
		case result := <-state.ResultC():
			if !result.Completed() {
				err = fmt.Errorf("the change was not applied (rejected: %t, timed out: %t)", result.Rejected(), result.Timeout())
			}
		case <-ctx.Done():
			err = ctx.Err()
		}
	}
	if err != nil {
		return fmt.Errorf("change replica %d of company %s: %w", s.Replica, r.ID, err)
	}
	return nil
}

// SendHeartbeat sends a leader's heartbeat to a learner, whose reply makes Raft resume its replication. Dragonboat sends no
// heartbeats to learners while a ReadIndex is pending, and a ReadIndex stays pending forever if the last other voter was removed
// before it answered.
func (r *Replica) SendHeartbeat(to message.Owner, incarnation uint64) {
	l := r.lead.Load()
	if !l.mine {
		return
	}
	heartbeat := pb.Message{
		Type:    pb.Heartbeat,
		ShardID: r.shard(),
		From:    r.Replica,
		To:      to.Replica,
		Term:    raftTerm(l.term),
	}
	r.host.scheduler.send(nodeAddr{to.Node, incarnation}, []pb.Message{heartbeat})
}

// Sized reports whether this replica has already led its company with an acceptable capacity; see AwaitsSize.
func (r *Replica) Sized() bool { return r.sized.Load() }

// AwaitsSize reports whether the company has no capacity, or whether this replica leads it and has yet to lower its capacity to the
// target. A company that is founded at run time starts without a capacity.
func (r *Replica) AwaitsSize(target uint64) bool {
	var now, lowest uint64
	_ = r.View(func(m Machine) { // without a state, there is no capacity
		if h, ok := m.(*Heap); ok {
			now = h.Company.Status().Capacity
			lowest = h.Company.ClampCapacity(target)
		}
	})
	if now == 0 || !r.Leads() {
		return now == 0
	}
	r.sized.Store(now <= lowest)
	return now > lowest
}

// NeedsResize reports whether a CAPACITY request for the given target would change the company's capacity. The company adjusts a
// target to its limits, so the comparison uses the adjusted value.
func (r *Replica) NeedsResize(to uint64) (needed bool) {
	err := r.View(func(m Machine) {
		if h, ok := m.(*Heap); ok {
			needed = h.Company.ClampCapacity(to) != h.Company.Status().Capacity
		}
	})
	return needed && err == nil
}
