package node_test

import (
	"context"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"dmalloc/internal/client/membership"
	"dmalloc/internal/core/cluster/ring"
	"dmalloc/internal/server/company/owner"
	"dmalloc/internal/testing/testcluster"
	"dmalloc/message"
	"dmalloc/node"
)

// heapReplica returns a node and one of its replicas of a heap company.
func heapReplica(h *testcluster.Cluster, id message.NodeID) (*node.Node, *owner.Replica) {
	n := h.Nodes[id]
	for _, r := range n.Owners().Replicas() {
		if r.ID != 0 {
			return n, r
		}
	}
	h.T.Fatalf("node %s owns nothing", id)
	return nil, nil
}

// withoutReplica returns a copy of d that omits a replica, with an epoch high enough for a node to prefer it.
func withoutReplica(d *message.Directory, id message.CompanyID, replica uint64) *message.Directory {
	d = d.Clone()
	d.Epoch += 1000
	c := d.Company(id)
	c.Next++
	var kept []message.Owner
	for _, o := range c.Owners {
		if o.Replica != replica {
			kept = append(kept, o)
		}
	}
	c.Owners = kept
	return d
}

// A replica that is still a Raft member is not deleted, whatever the directory says.
func TestRaftMemberIsNotDeleted(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		h := testcluster.New(t, 3)
		n, r := heapReplica(h, 1)
		n.SetCachedDirectory(withoutReplica(n.CachedDirectory(), r.ID, r.Replica))
		for range 3 {
			n.ReconcileAssignments()
			for n.CheckingMembership() {
				time.Sleep(time.Millisecond)
			}
		}
		ctx, cancel := context.WithTimeout(context.Background(), 20*time.Second)
		defer cancel()
		if is, err := membership.HasReplica(ctx, h.Nodes[0].Heap().RPC, r.ID, r.Replica); err != nil || !is {
			t.Errorf("Member of a voter = %v, %v; want true", is, err)
		}
		if is, err := membership.HasReplica(ctx, h.Nodes[0].Heap().RPC, r.ID, 99); err != nil || is {
			t.Errorf("Member of an unknown replica = %v, %v; want false", is, err)
		}
		n.AssignMu().Lock()
		defer n.AssignMu().Unlock()
		if k := n.FindRecord(r.ID, r.Replica); k == nil || k.Removed || n.Owners().Replica(r.ID) != r {
			t.Fatalf("in company %s, replica %d is a member, but its record is %+v", r.ID, r.Replica, k)
		}
	})
}

// A deleted replica never starts again, as a founder or by joining, even if its node sees a stale directory that lists it.
func TestDroppedReplicaNeverStarts(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		h := testcluster.New(t, 3)
		n := h.Nodes[1]
		d := n.CachedDirectory().Clone()
		d.Epoch += 1000
		next := message.CompanyID(len(d.Companies))
		for i := range message.CompanyID(2) {
			c := message.Company{ID: next + i, Base: (next + i).Base(), Limit: (next + i).Limit(), Next: 9,
				Owners: []message.Owner{{Node: 1, Replica: 3, Joining: i == 1}}}
			if i == 0 {
				c.Founders = []message.Founder{{Node: 1, Replica: 3}}
			}
			d.Companies = append(d.Companies, c)
		}
		n.AssignMu().Lock()
		n.MarkDropped(next, 5)
		n.MarkDropped(next+1, 3)
		n.AssignMu().Unlock()
		n.SetCachedDirectory(d)
		n.ReconcileAssignments()
		for i := range message.CompanyID(2) {
			if r := n.Owners().Replica(next + i); r != nil {
				t.Errorf("company %s: replica %d started although it was deleted", next+i, r.Replica)
			}
		}
		d = d.Clone() // replicas with higher IDs do start
		d.Epoch++
		d.Companies[next].Owners[0].Replica, d.Companies[next].Founders[0].Replica = 6, 6
		d.Companies[next+1].Owners[0].Replica = 4
		n.SetCachedDirectory(d)
		h.Wait("new replicas start", func() bool { // only the reconcile loop may start founders
			return n.Owners().Replica(next) != nil && n.Owners().Replica(next+1) != nil
		})
	})
}

// A replica that failed to start is retried, and no replica starts unless it is recorded in the identity file.
func TestFailedStartIsRetried(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		h := testcluster.New(t, 3)
		n := h.Nodes[1]
		d := n.CachedDirectory().Clone()
		d.Epoch += 1000
		id := message.CompanyID(len(d.Companies))
		d.Companies = append(d.Companies, message.Company{ID: id, Base: id.Base(), Limit: id.Limit(), Next: 9, Owners: []message.Owner{{Node: 1, Replica: 3, Joining: true}}})
		block := filepath.Join(n.Config().Dir, node.IdentityFile+".tmp")
		reconcile := func() (running bool, record *node.ReplicaRecord) {
			n.AssignMu().Lock()
			n.ForgetFailedStarts()
			n.AssignMu().Unlock()
			n.ReconcileAssignments()
			n.AssignMu().Lock()
			defer n.AssignMu().Unlock()
			if k := n.FindRecord(id, 3); k != nil {
				copied := *k
				record = &copied
			}
			return n.Owners().Replica(id) != nil, record
		}
		n.AssignMu().Lock()
		if err := os.Mkdir(block, 0o700); err != nil {
			t.Fatal(err)
		}
		n.SetCachedDirectory(d)
		n.AssignMu().Unlock()
		if running, record := reconcile(); running || record != nil {
			t.Fatalf("the replica started although its record could not be saved: %v, %+v", running, record)
		}
		n.AssignMu().Lock()
		if err := os.Remove(block); err != nil {
			t.Fatal(err)
		}
		n.Identity().Replicas = append(n.Identity().Replicas, node.ReplicaRecord{Company: id, Replica: 3, Joined: true}) // its start failed
		n.AssignMu().Unlock()
		if running, record := reconcile(); !running || record == nil || !record.Started {
			t.Fatalf("the start was not retried: %v, %+v", running, record)
		}
		n.AssignMu().Lock()
		n.FindRecord(id, 3).Started = false // as if saving the flag had failed
		n.AssignMu().Unlock()
		if _, record := reconcile(); !record.Started {
			t.Fatalf("the replica is not recorded as started: %+v", record)
		}
	})
}

// A replica that Raft added after the directory had abandoned the move is removed, although no change is in progress.
func TestUnlistedRaftMemberIsRemoved(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		h := testcluster.New(t, 4)
		n := h.Any()
		ctx, cancel := context.WithTimeout(context.Background(), 60*time.Second)
		defer cancel()
		const id = message.CompanyID(1)
		for {
			d := h.WaitDirectory("stable placement", func(d *message.Directory) bool { return placementStable(d, noneDead) })
			c := d.Company(id)
			var spare message.NodeID
			for owners := c.OwnerNodes(); slices.Contains(owners, spare); spare++ {
			}
			// The leader checks only periodically, so the move is usually abandoned before Raft sees it.
			err := n.Heap().RPC.Change(ctx, message.MOVE, message.Move{Company: id, Node: spare, From: c.Owners[2].Replica, Epoch: d.Epoch})
			if err == nil {
				err = n.Heap().RPC.Change(ctx, message.MOVE, message.Move{Company: id, Node: message.NoNode, From: c.Next, Epoch: d.Epoch + 1})
			}
			if err == nil {
				err = n.Heap().RPC.Change(ctx, message.REPLACE, message.Move{Company: id, Node: message.NoNode, Replica: c.Next})
			}
			if err != nil {
				if ctx.Err() != nil {
					t.Fatal(err)
				}
				continue
			}
			var r *owner.Replica
			for _, x := range h.Nodes {
				if y := x.Owners().Replica(id); y != nil && y.Leads() {
					r = y
				}
			}
			if r == nil {
				continue
			}
			members, order, err := r.Members(ctx, d)
			if err != nil || members.Gone[c.Next] {
				continue
			}
			if err := r.ChangeMembership(ctx, ring.Step{Kind: ring.Join, Replica: c.Next, Node: spare}, 0, order); err != nil {
				continue
			}
			for is := true; is; time.Sleep(20 * time.Millisecond) {
				if is, err = membership.HasReplica(ctx, n.Heap().RPC, id, c.Next); err != nil {
					t.Fatalf("company %s: replica %d: %v", id, c.Next, err)
				}
			}
			return
		}
	})
}
