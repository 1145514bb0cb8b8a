package matrix

import (
	"bytes"
	"context"
	"fmt"
	"runtime"
	"slices"
	"time"

	"dmalloc/client/admin"
	"dmalloc/internal/core/cluster/directory"
	"dmalloc/internal/lab/history"
	"dmalloc/internal/lab/workload"
	"dmalloc/internal/testing/testcluster"
	"dmalloc/message"
)

// snapshot takes a snapshot, and returns its ID.
func (r *run) snapshot() string {
	id, _ := r.save()
	return id
}

// save takes a snapshot, and checks what it holds.
func (r *run) save() (id string, saved *workload.Saved) {
	saved, end := r.load.Snapshot()
	r.operate("take a snapshot", func(ctx context.Context) error {
		s, err := r.admin.Snap(ctx, "")
		id = s.ID
		return err
	})
	end()
	r.await("read the snapshot", func(ctx context.Context) error { return r.load.CheckSnapshot(ctx, r.admin.Heap, id, saved) })
	return id, saved
}

func (r *run) dropSnapshot(id string) {
	r.pass(r.lasts())
	r.operate("remove the snapshot", func(ctx context.Context) error { return r.admin.DropSnapshot(ctx, id) })
}

// restore goes back by a few seconds, in which the workloads change both data and schemas.
func restore(r *run) {
	id, saved := r.save()
	r.pass(2*time.Second + r.lasts())
	defer r.load.Restore(saved)()
	r.operate("restore the snapshot", func(ctx context.Context) error {
		_, err := r.admin.Restore(ctx, id)
		if err != nil {
			r.load.RestoreAgain()
		}
		return err
	})
	r.note("the restore is complete")
}

// killedRestore loses the client of a restore before its commit, which must change nothing, and that of another after it.
func killedRestore(r *run) {
	id, saved := r.save()
	r.operate("kill a restore that holds the companies", func(ctx context.Context) error { return r.KillRestore(ctx, id, testcluster.RestoreHeld) })
	r.pass(3*time.Second + r.lasts())
	defer r.load.Restore(saved)()
	r.operate("kill a committed restore", func(ctx context.Context) error { return r.KillRestore(ctx, id, testcluster.RestoreCommitted) })
	if !directory.FinishesRestores(r.directory()) {
		r.load.RestoreAgain()
		r.operate("repeat the restore", func(ctx context.Context) error { _, err := r.admin.Restore(ctx, id); return err })
	}
	r.awaitHealth()
}

// recover loses two owners of a company, and recovers every company that has lost its majority with them, one after the other. With
// stale, the third owner has been down for a while, and has missed both changes and slot moves.
func (r *run) recover(stale bool) {
	d := r.directory()
	c := d.Company(message.CompanyID(1 + r.dice.IntN(companies)))
	owners := r.owners(c)
	survivor, lost := owners[0], owners[1:]
	if stale {
		r.fault("kill node %s", survivor)
		r.Kill(survivor)
		r.shuffleSlots(c.ID)
		r.pass(r.lasts())
	}
	r.moves = false // so that each cell has one company
	defer func() { r.moves = true }()
	r.await("wait for the slot moves", func(context.Context) error {
		if i := slices.IndexFunc(r.directory().Tables, func(t message.Table) bool { return t.Move != nil }); i >= 0 {
			return fmt.Errorf("table %d is still moving", i)
		}
		return nil
	})
	var broken []message.CompanyID
	ends := map[message.CompanyID]func(){}
	for _, c := range shuffled(r.dice, r.directory().Companies[1:]) {
		if all := r.owners(&c); slices.Contains(all, lost[0]) && slices.Contains(all, lost[1]) {
			broken = append(broken, c.ID)
			r.await("locate the cells", func(ctx context.Context) (err error) {
				ends[c.ID], err = r.load.MayLose(ctx, r.admin.Heap, c.ID)
				return err
			})
		}
	}
	endRegisters := r.load.MayLoseRegisters()
	r.fault("nodes %v are lost, and with them companies %v", lost, broken)
	r.Kill(lost...)
	if stale {
		r.restart(survivor)
	}
	for i, id := range broken {
		r.operate("recover company "+id.String(), func(ctx context.Context) error { _, err := r.admin.Recover(ctx, id, true); return err })
		r.note("company %s is recovered", id)
		if ends[id](); i == 0 {
			endRegisters()
		}
		r.pass(time.Second + r.lasts())
	}
	r.restart(lost...)
}

// recoverRegisters loses two nodes while a third has missed writes, and recovers only the registers. The lost nodes then return
// with greater tags than the others have.
func recoverRegisters(r *run) {
	ids := r.running()
	stale, lost := ids[0], ids[1:3]
	r.moves = false // companies without a majority wait for the lost nodes
	defer func() { r.moves = true }()
	r.fault("kill node %s", stale)
	r.Kill(stale)
	r.pass(time.Second + r.lasts())
	end := r.load.MayLoseRegisters()
	r.fault("nodes %v are lost", lost)
	r.Kill(lost...)
	r.restart(stale)
	r.operate("recover the registers", func(ctx context.Context) error { _, err := r.admin.Recover(ctx, admin.Registers, true); return err })
	r.note("the registers are recovered")
	end()
	r.pass(r.between(200*time.Millisecond, time.Second))
	r.restart(lost...)
}

// salvage cuts the power of all nodes, makes a snapshot from the files of all but one, and restores it. That must lose nothing.
func salvage(r *run) {
	ids := r.running()
	saved, end := r.load.Snapshot()
	r.fault("power failure of all nodes")
	r.PowerOff(r.dice, ids...)
	end()
	r.salvageAndRestore(ids, ids[1:], func() func() { return r.load.Restore(saved) })
}

// salvageStale restores a snapshot of as few nodes as have every company between them. One has been down for a while, and has missed
// both changes and slot moves.
func salvageStale(r *run) {
	ids, d := r.running(), r.directory()
	survivors := ids[:1]
	for _, c := range d.Companies {
		if owners := r.owners(&c); !slices.ContainsFunc(owners, func(id message.NodeID) bool { return slices.Contains(survivors, id) }) {
			survivors = append(slices.Clip(survivors), owners[0])
		}
	}
	r.fault("kill node %s", ids[0])
	r.Kill(ids[0])
	r.shuffleSlots(message.CompanyID(1 + r.dice.IntN(companies)))
	r.pass(r.lasts())
	r.fault("power failure of the other nodes")
	r.PowerOff(r.dice, ids[1:]...)
	r.salvageAndRestore(ids, survivors, r.load.MayLoseAll)
}

// salvageAndRestore restores what survives on some stopped nodes. The clients know only this cluster, so it is reused as the
// new one, and they cannot reach it before the restore.
func (r *run) salvageAndRestore(all, survivors []message.NodeID, announce func() (end func())) {
	file, report, err := r.Salvage(survivors...)
	if err != nil {
		r.fail(history.Defect, "salvage nodes %v: %v", survivors, err)
		runtime.Goexit()
	}
	r.note("salvage nodes %v: %+v %q", survivors, report.Parts, report.Warnings)
	block := func(on bool) {
		for _, id := range all {
			r.Network.Block(r.Clients, r.Host(id), on)
		}
	}
	block(true)
	defer block(false)
	defer announce()()
	r.restart(all...)
	r.operate("restore the salvaged snapshot", func(ctx context.Context) error {
		s, err := r.Heap().LoadSnapshot(ctx, bytes.NewReader(file), nil)
		if err == nil {
			_, err = r.Heap().Restore(ctx, s.ID)
		}
		return err
	})
	r.note("the restore is complete")
}

// shuffleSlots moves slots of every table out of a company or into it.
func (r *run) shuffleSlots(c message.CompanyID) {
	for _, t := range r.directory().Tables {
		from, to := c, 1+(c+message.CompanyID(r.dice.IntN(companies-1)))%companies
		if r.dice.IntN(4) == 0 {
			from, to = to, from
		}
		slots := r.halfOf(&t, from)
		r.operate(fmt.Sprintf("move %d slots of %s from company %s to %s", len(slots), t.Name, from, to), func(ctx context.Context) error {
			if err := r.admin.MoveSlots(ctx, t.Name, slots, to); message.CodeOf(err) != message.Missing { // a workload drops its table
				return err
			}
			return nil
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
	other := r.Impostor()
	urls := urlsOf(other)
	load := r.startLoad(other, func() []string { return urls })
	time.Sleep(time.Second + r.lasts())
	r.reports = append(r.reports, load.Finish(r.ctx, 0))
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
	r.admin = r.Dial(ids[0]) // the operator knows what has happened
}
