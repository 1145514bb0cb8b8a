package matrix

import (
	"context"
	"fmt"
	"slices"
	"time"

	"dmalloc/internal/lab/history"
	"dmalloc/message"
)

// snapshot takes a snapshot, and returns its ID.
func (r *run) snapshot() (id string) {
	defer r.load.Snapshot()()
	r.operate("take a snapshot", func(ctx context.Context) error {
		s, err := r.admin.Snap(ctx, "")
		id = s.ID
		return err
	})
	return id
}

func (r *run) dropSnapshot(id string) {
	r.pass(r.lasts())
	r.operate("remove the snapshot", func(ctx context.Context) error { return r.admin.DropSnapshot(ctx, id) })
}

// restore goes back by a few seconds, in which the workloads change both data and schemas.
func restore(r *run) {
	id := r.snapshot()
	r.pass(2*time.Second + r.lasts())
	defer r.load.Restore()()
	r.operate("restore the snapshot", func(ctx context.Context) error { _, err := r.admin.Restore(ctx, id); return err })
	r.note("the restore is complete")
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
	r.fault("nodes %v are lost, and with them companies %v", lost, broken)
	r.Kill(lost...)
	if stale {
		r.restart(survivor)
	}
	for _, id := range broken {
		r.operate("recover company "+id.String(), func(ctx context.Context) error { _, err := r.admin.Recover(ctx, id, true); return err })
		r.note("company %s is recovered", id)
		ends[id]()
		r.pass(time.Second + r.lasts())
	}
	r.restart(lost...) // the registers need them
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
