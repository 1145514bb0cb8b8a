package matrix

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"time"

	"dmalloc/client/admin"
	"dmalloc/internal/core/cluster/ring"
	"dmalloc/internal/lab/history"
	"dmalloc/internal/testing/testcluster"
	"dmalloc/message"
)

// recoverable reports whether the cluster suits the operations that lose two nodes and then recover. The loss of two nodes must
// be able to cost a company its majority without costing the directory its own. And while one node is down, the cluster must
// keep accepting writes, and must not replace it.
func recoverable(d *message.Directory) bool {
	// With zones of unequal size, the directory may have fewer owners than usual.
	if len(d.Present()) >= ring.DirectoryOwners && ring.Wanted(d, 0) < ring.DirectoryOwners {
		return false
	}
	s := d.Settings
	fewReplicas := s.Replicas == 3 && d.Registers.Replicas < 5 // two lost nodes can be a majority
	// A negative ReplaceAfter means that dead nodes are never replaced.
	unchangedByOutage := s.ReplaceAfter < 0 && s.Acks != "all"
	return fewReplicas && unchangedByOutage
}

// recover loses two of a company's three owners, and recovers every company that has lost its majority with them, one after the
// other. The third owner is the survivor. With stale, it is killed first, and returns only after the loss, so that the recovery
// starts from a replica that has missed both changes and slot moves.
func (r *run) recover(stale bool) {
	d := r.directory()
	c := d.Company(r.someCompany())
	owners := r.owners(c) // in random order
	survivor, lost := owners[0], owners[1:]
	if stale {
		r.fault("kill node %s", survivor)
		r.killWithPendingName(c.ID, survivor) // kills it in the middle of a named allocation; see pendingname.go
		r.shuffleSlots(c.ID)
		r.pass(r.lasts())
	}

	r.moves = false // stops the slot moves of pass, because MayLose needs each key of the workloads to stay in one company
	defer func() { r.moves = true }()
	r.await("wait for the slot moves", func(context.Context) error {
		i := slices.IndexFunc(r.directory().Tables, func(t message.Table) bool { return t.Move != nil })
		if i >= 0 {
			return fmt.Errorf("table %d is still moving", i)
		}
		return nil
	})

	// Tell the workloads which companies may lose data. Those are the ones with a replica on both lost nodes.
	var broken []message.CompanyID
	ends := map[message.CompanyID]func(){} // ends the announcement for a company
	for _, c := range shuffled(r.dice, r.directory().Companies[1:]) {
		nodes := r.owners(&c)
		if slices.Contains(nodes, lost[0]) && slices.Contains(nodes, lost[1]) {
			broken = append(broken, c.ID)
			r.await("locate the cells", func(ctx context.Context) (err error) {
				ends[c.ID], err = r.load.MayLose(ctx, r.admin.Heap, c.ID)
				return err
			})
		}
	}

	// Lose the two nodes, and bring the stale survivor back.
	endRegisters := r.load.MayLoseRegisters()
	r.fault("nodes %v are lost, and with them companies %v", lost, broken)
	r.Kill(lost...)
	r.archive.receipts = nil // the recovery may lose them
	if stale {
		r.restart(survivor)
	}

	// Recover the companies, with a pause after each.
	for i, id := range broken {
		r.operate("recover company "+id.String(), func(ctx context.Context) error {
			_, err := r.admin.Recover(ctx, id, true) // true confirms that data may be lost
			return err
		})
		r.note("company %s is recovered", id)
		ends[id]()  // from now on, a loss in this company is a finding again
		if i == 0 { // the first recovery has also recovered the registers
			endRegisters()
		}
		if id == c.ID { // the name from killWithPendingName must not appear during this company's pause
			r.expectSettledName(func() { r.pass(time.Second + r.lasts()) })
		} else {
			r.pass(time.Second + r.lasts())
		}
	}
	r.restart(lost...)
}

// recoverRegisters loses two nodes while a third has missed writes, and recovers only the registers. The lost nodes then return.
// Their values have higher tags, and so look newer, than those that the recovery has kept.
func recoverRegisters(r *run) {
	ids := r.running()
	stale, lost := ids[0], ids[1:3]
	r.moves = false // stops the slot moves of pass, because some companies lack a majority until the lost nodes return
	defer func() { r.moves = true }()
	r.fault("kill node %s", stale)
	r.Kill(stale)
	r.pass(time.Second + r.lasts())

	end := r.load.MayLoseRegisters()
	r.fault("nodes %v are lost", lost)
	r.Kill(lost...)
	r.restart(stale)
	for r.Settings.Signed && len(r.Nodes) < r.Settings.RegisterReplicas { // signed registers cannot do with fewer replicas
		r.note("add a node")
		r.Join(1 + r.dice.Uint64N(1<<32)) // a random key identifies the request to join
		r.Announce()                      // tells the nodes each other's addresses
		r.publish()                       // and the HTTP clients
	}

	r.operate("recover the registers", func(ctx context.Context) error {
		_, err := r.admin.Recover(ctx, admin.Registers, true) // true confirms that data may be lost
		return err
	})
	r.note("the registers are recovered")
	end()
	r.pass(r.between(200*time.Millisecond, time.Second))
	r.restart(lost...)
}

// salvage cuts the power of all nodes, and starts a new cluster from their files. It leaves out as many nodes as `status` says
// may fail. That must lose nothing.
func salvage(r *run) {
	r.checkCluster() // the final checks, because this cluster is about to be replaced
	ids := r.running()
	lost := r.tolerated() // the salvage leaves out ids[:lost]
	// Sometimes make one of the survivors stale.
	if lost > 0 && r.Settings.ReplaceAfter < 0 && r.dice.IntN(2) == 0 {
		r.fault("kill node %s", ids[lost]) // the other survivors have what it misses
		r.Kill(ids[lost])
		r.pass(election + r.lasts())
	}

	r.burst()                       // in a sequence, the power failure meets many requests in flight
	saved, end := r.load.Snapshot() // for the workloads, the power failure is the instant of a snapshot
	r.fault("power failure of all nodes")
	r.PowerOff(r.dice, r.running()...)
	end()
	endRestore := r.load.Restore(saved)
	defer endRestore()
	r.moveToNewCluster(r.salvage(ids[lost:]))
}

// salvageCopies copies the data directories of the running nodes at several busy instants, as if all had crashed. It salvages
// each set of copies, and adds the result to the cluster's snapshots.
func salvageCopies(r *run) {
	for range 3 {
		r.awaitHealth()
		r.burst()
		saved, end := r.load.Snapshot() // for the workloads, the copy is a snapshot
		file := r.salvage(r.running())
		r.pass(election) // the file may have entries that were not committed yet, so keep the snapshot's window open until they are
		end()
		r.keep(r.loadFile(file), saved) // the final checks read it like any other snapshot
	}
}

// salvageStale salvages just enough nodes to have one replica of every company, and continues in a new cluster. One of those
// nodes has been down for a while, and has missed both changes and slot moves.
func salvageStale(r *run) {
	r.checkCluster()
	ids, d := r.running(), r.directory()
	// Begin with the node that will be stale, and add an owner of each company that has none among the survivors yet.
	survivors := ids[:1]
	for _, c := range d.Companies {
		owners := r.owners(&c)
		covered := slices.ContainsFunc(owners, func(id message.NodeID) bool { return slices.Contains(survivors, id) })
		if !covered {
			survivors = append(slices.Clip(survivors), owners[0])
		}
	}

	r.fault("kill node %s", ids[0])
	r.Kill(ids[0])
	r.shuffleSlots(r.someCompany())
	r.pass(r.lasts())
	r.fault("power failure of the other nodes")
	r.PowerOff(r.dice, ids[1:]...)
	endLoss := r.load.MayLoseAll()
	defer endLoss()
	r.moveToNewCluster(r.salvage(survivors))
}

// salvage returns a snapshot file of what survives on some nodes.
func (r *run) salvage(survivors []message.NodeID) []byte {
	file, report, err := r.SalvageCopies(survivors...)
	if err != nil {
		r.fail(history.Defect, "salvage nodes %v: %v", survivors, err)
		runtime.Goexit() // ends the run
	}
	r.note("salvage nodes %v: %+v %q", survivors, report.Parts, report.Warnings)
	return file
}

// checkDisk checks that a salvage of one stopped node has every entry that the node had applied at before, the last moment of the
// timeline at which it ran. It uses only one node, because several would hide each other's losses.
func (r *run) checkDisk(id message.NodeID, before *moment) {
	defer os.Remove(filepath.Join(r.Dir(id), "cluster.json")) // Salvage adds it, and it is none of a node's FileKinds
	_, report, err := r.Salvage(id)
	if err != nil { // the node may have no replica of the directory
		r.note("node %s cannot be salvaged alone: %v", id, err)
		return
	}
	for c, part := range report.Parts { // by company; Detail begins with "up to index N,"
		text, _, _ := strings.Cut(strings.TrimPrefix(part.Detail, "up to index "), ",")
		index, err := message.ParseIndex(text)
		applied := before.replica(message.CompanyID(c), id).Applied
		sameGeneration := message.GenerationOf(index) == message.GenerationOf(applied)
		if err == nil && sameGeneration && index < applied {
			r.fail(history.Lost, "node %s had applied entry %s, but a salvage reports %+v", id, message.IndexText(applied), part)
		}
	}
}

// someCompany returns a random company other than the directory's.
func (r *run) someCompany() message.CompanyID {
	return oneOf(r.dice, r.directory().Companies[1:]...).ID
}

// shuffleSlots moves slots of every table out of a company or into it.
func (r *run) shuffleSlots(c message.CompanyID) {
	d := r.directory()
	others := slices.Clone(d.Companies[1:])
	others = slices.DeleteFunc(others, func(other message.Company) bool { return other.ID == c })
	if len(others) == 0 {
		return
	}
	for _, t := range d.Tables {
		from, to := c, oneOf(r.dice, others...).ID
		if r.dice.IntN(4) == 0 {
			from, to = to, from
		}
		slots := r.halfOf(&t, from)
		what := fmt.Sprintf("move %d slots of %s from company %s to %s", len(slots), t.Name, from, to)
		r.operate(what, func(ctx context.Context) error {
			return unlessMissing(r.admin.MoveSlots(ctx, t.Name, slots, to)) // a workload drops its table
		})
	}
}

// anotherCluster has a new cluster answer at the addresses for a while, as when the hosts boot without their volumes. It has users
// of its own, whose histories are checked too.
func anotherCluster(r *run) {
	ids := r.running()
	r.fault("kill all nodes, and start another cluster at their addresses")
	r.Kill(ids...)
	time.Sleep(time.Second)
	endFault := r.truth.begin(fault{kind: replaced}, func(bool) {}) // only records the fault in the timeline
	defer endFault()

	other := r.Impostor() // a new, empty cluster at the same addresses
	urls := urlsOf(other)
	load := r.startLoad(func() *testcluster.Cluster { return other }, func() []string { return urls })
	time.Sleep(time.Second + r.lasts())
	r.reports = append(r.reports, load.Finish(r.ctx, 0)) // 0: no idle time before the last requests

	for id, n := range other.Nodes {
		select {
		case err := <-n.Failed():
			r.fail(history.Defect, "node %s of the other cluster has failed: %v", id, err)
		default:
		}
	}

	other.Kill(ids...)
	r.restart(ids...)
	r.publish()
	r.admin = r.Dial(ids[0]) // the operator knows what has happened, and so connects again
}
