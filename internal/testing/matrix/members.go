package matrix

import (
	"context"
	"fmt"
	"slices"
	"time"

	"dmalloc/client"
	"dmalloc/internal/lab/history"
	"dmalloc/message"
)

// addAndRemove replaces a node: replicas, registers and snapshots move to the new one, and away from the old one.
func addAndRemove(r *run) {
	old := r.running()[0]
	r.snapshot()
	addNode(r)
	r.pass(r.lasts())
	r.removeNode(old)
}

func addNode(r *run) {
	r.result.Operations++
	r.note("add a node")
	r.Join(1 + r.dice.Uint64N(1<<32)) // a random key identifies the request to join
	r.Announce()                      // tells the nodes each other's addresses
	r.publish()                       // and the HTTP clients
	if r.cfg.Operation.drawn && r.dice.IntN(2) == 0 {
		r.meanwhile(r.between(0, time.Second)) // performs another operation while the replicas move
	}
}

// removeNode removes a node, which may be down.
func (r *run) removeNode(id message.NodeID) {
	r.command("remove node "+id.String(), func(ctx context.Context, c *client.Conn) error {
		// An earlier attempt may have succeeded, so read the current directory first. That also tells the client about the nodes
		// that will remain, as it does in the shell.
		if d, err := c.Decided(ctx); err != nil || d.Node(id).Gone {
			return err
		}
		_, err := c.Control.RemoveNode(ctx, id, nil)
		return err
	})
	if r.Nodes[id] != nil {
		r.Stop(id)
	}
	r.publish()
}

// hasSpareNode reports whether everything can have all its replicas with one node less.
func hasSpareNode(d *message.Directory) bool {
	return len(d.Present()) > max(d.Settings.Replicas, d.Registers.Replicas)
}

// tolerated asks `status` how many nodes may fail.
func (r *run) tolerated() (n int) {
	r.await("ask for the status", func(ctx context.Context) error {
		report, err := r.admin.Status(ctx)
		n = report.Cluster.Tolerates
		return err
	})
	return n
}

// loseNode loses a node for good. The cluster replaces its replicas by itself if it is set up to, and otherwise on request.
func loseNode(r *run) {
	r.awaitHealth() // during another fault, no failure may be tolerated, and the operation would do nothing
	if r.tolerated() == 0 {
		return
	}
	id := r.running()[0]
	r.fault("node %s is lost", id)
	r.PowerOff(r.dice, id)
	r.pass(r.lasts())
	// A cluster with a positive ReplaceAfter moves the replicas by itself. For any other, this wait ends at once.
	r.await("wait for the replacement", func(context.Context) error {
		for _, c := range r.directory().Companies[1:] {
			if r.Settings.ReplaceAfter > 0 && slices.Contains(c.OwnerNodes(), id) {
				return fmt.Errorf("node %s still owns company %s", id, c.ID)
			}
		}
		return nil
	})
	r.removeNode(id)
}

// destroyTolerated tests the promise of `status`. It destroys as many nodes with their disks as `status` says may fail, and does so
// again as soon as the cluster is called healthy, until no original disk is left.
func destroyTolerated(r *run) {
	r.snapshot()
	r.awaitHealth()
	for left := r.running(); len(left) > 0; {
		before := r.snapshotCopies()
		ids := left[:min(len(left), r.tolerated())]
		left = left[len(ids):]
		if len(ids) == 0 {
			return
		}

		r.fault("destroy nodes %v with their disks", ids)
		r.Kill(ids...)
		r.pass(r.between(0, 500*time.Millisecond))
		for _, id := range ids {
			r.operate("replace the disk of node "+id.String(), func(ctx context.Context) error { return r.Wipe(ctx, id) })
		}
		r.restart(ids...)
		r.awaitHealth()

		for id, n := range r.snapshotCopies() {
			if n < before[id] {
				r.fail(history.Defect, "the cluster is called healthy, but snapshot %.8s has only %d of its %d copies back",
					id, n, before[id])
			}
		}
	}
}

// spreadRegisters moves the registers three times: to as few nodes as possible, to all but one, and to all. After each move, the
// cluster must not spread them to further nodes by itself.
func spreadRegisters(r *run) {
	all := r.running()
	for _, ids := range [][]message.NodeID{all[:r.directory().Registers.Replicas], all[1:], all} {
		r.command(fmt.Sprint("move the registers to nodes ", ids), func(ctx context.Context, c *client.Conn) error {
			return c.SpreadRegisters(ctx, ids, nil)
		})
		r.pass(time.Second + r.lasts())
		if now := r.directory().Registers.Members; len(now) > len(ids) {
			r.fail(history.Defect, "the registers were moved to nodes %v, but are now on %v", ids, now)
		}
	}
}

// chooseMaster has one node lead all its companies for a while.
func chooseMaster(r *run) {
	id := r.running()[0]
	r.command("lead all "+id.String(), func(ctx context.Context, c *client.Conn) error {
		_, err := c.LeadAll(ctx, id)
		return err
	})
	r.pass(r.lasts())
	r.operate("clear the master", r.admin.ClearMaster)
}

// changeAddress restarts a node on another host. The clients must find it there.
func changeAddress(r *run) {
	id := r.victims()[0]
	r.fault("node %s restarts at a new address", id)
	r.PowerOff(r.dice, id)
	r.pass(r.lasts())
	r.truth.started(r.Start(id)) // unlike Restart, Start uses a new address, and does not record the node in the timeline
	r.publish()
}

// missWrites checks two promises about a replica that is down. No change of a block with acks "all" succeeds without it. And
// after its restart, it fetches the register writes that it has missed.
func missWrites(r *run) {
	var a message.Allocation
	r.await("allocate", func(ctx context.Context) (err error) {
		options := client.MallocOptions{Name: "w-all", Acks: message.AcksAll} // with this prefix, the workloads' cleanup frees it
		a, _, err = r.admin.MakeBlock(ctx, 32, options)
		return err
	})
	r.writeRegister(ownRegisters, "old")

	id := r.running()[0]
	r.fault("kill node %s", id)
	r.Kill(id)
	r.writeRegister(ownRegisters, "new")
	r.pass(election)

	changes := []func(context.Context) error{
		func(ctx context.Context) error {
			_, err := r.admin.WriteAt(ctx, []byte{1}, a.Address)
			return err
		},
		func(ctx context.Context) error {
			_, err := r.admin.FetchAdd(ctx, a.Address+8, 1)
			return err
		},
		func(ctx context.Context) error {
			return r.admin.Atomically(ctx, func(tx *client.Tx) error { return tx.Store(a.Address+16, 1) })
		},
	}
	// While the node is down, each kind of change must fail or time out.
	for i, change := range changes {
		ctx, cancel := context.WithTimeout(r.ctx, election/2)
		if change(ctx) == nil {
			r.fail(history.Defect, "change %d of %s succeeded without node %s, despite acks \"all\"", i, a.Address, id)
		}
		cancel()
	}

	r.restart(id)
	r.await("wait for the register", func(ctx context.Context) error {
		x, err := r.admin.RegisterAt(ctx, id, ownRegisters)
		if string(x.Value) != "new" {
			return fmt.Errorf("node %s has %q (%v)", id, x.Value, err)
		}
		return nil
	})
}

// ownRegisters is the first register that no workload uses.
const ownRegisters = 1000

func (r *run) writeRegister(address uint64, value string) {
	r.await("write a register", func(ctx context.Context) error {
		_, err := r.admin.WriteRegister(ctx, address, []byte(value))
		return err
	})
}

// mirrored reports whether three nodes each have everything, and two can go on alone.
func mirrored(d *message.Directory) bool {
	return survivesANode(d) && len(d.Nodes) == 3
}
