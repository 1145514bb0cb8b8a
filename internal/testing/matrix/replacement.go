package matrix

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"dmalloc/client"
	"dmalloc/client/batches"
	"dmalloc/client/tables"
	"dmalloc/internal/core/observe/health"
	"dmalloc/internal/lab/history"
	"dmalloc/message"
)

const (
	probeTable = "probe"
	// repairPause is how long the placement must stay unchanged to count as stable. It is longer than the planner, which moves
	// replicas, waits before it tries a replacement again.
	repairPause = 8 * time.Second
)

// replacesNodes reports whether the cluster stays writable without a node, and then moves its replicas by itself.
func replacesNodes(d *message.Directory) bool {
	return d.Settings.ReplaceAfter > 0 && survivesANode(d) && hasSpareNode(d)
}

// replaceInFilledHeap fills the heap to world.fill percent, loses a zone or a node, and waits until the cluster has replaced the
// lost replicas by itself. That repair must put no node above its memory limit. It must not stop writes that were still possible
// after the failure. And `status` must explain whatever stays unrepaired.
func replaceInFilledHeap(r *run) {
	endFill := r.load.MayFill()
	defer endFill()
	blocks := r.fillCompanies(r.world.fill)

	r.awaitHealth() // otherwise the loss might be one too many
	before := r.directory()
	lost := r.failureDomain()
	r.fault("nodes %v are lost while the heap is %d%% full", lost, r.world.fill)
	r.PowerOff(r.dice, lost...)
	acceptedBefore := r.acceptsKeys()

	unrepaired := r.awaitRepair(lost)
	r.note("the repair has ended; companies %v keep a lost owner", unrepaired)
	r.expectNodesWithinMemory()
	// Blame the repair only if it has reduced some capacity. Otherwise the workloads must have taken the space.
	if acceptedBefore && r.lostCapacitySince(before) && !r.acceptsKeys() {
		r.fail(history.Defect, "new keys were accepted after the failure, but are refused for lack of space after the repair")
	}
	if len(unrepaired) > 0 {
		r.expectVerdict("no space for a new replica")
	}

	r.restart(lost...)
	for _, a := range blocks {
		r.free(a)
	}
	r.awaitStableDirectory() // the replicas move back, and the shares become equal again
}

// fillCompanies fills each company to a percentage of its capacity, and returns the blocks. A client cannot choose the company, so it
// fills all of them and then frees the excess.
func (r *run) fillCompanies(percent uint64) (kept []message.Addr) {
	const size = 512 << 10
	var blocks []message.Addr
	for full := false; !full; {
		r.await("fill the heap", func(ctx context.Context) error {
			a, err := r.admin.Malloc(ctx, size)
			full = message.CodeOf(err) == message.OutOfMemory
			if err == nil {
				blocks = append(blocks, a.Address)
			} else if !full {
				return err
			}
			return nil
		})
	}

	var companies []client.Company
	r.await("list the companies", func(ctx context.Context) (err error) {
		companies, err = r.admin.Companies(ctx)
		return err
	})
	// Free blocks until each company is down to its level. Begin with the last ones, because they may span companies.
	for _, a := range slices.Backward(blocks) {
		id, _ := a.Company()
		c := &companies[id]
		if c.Used*100 <= c.Capacity*percent {
			kept = append(kept, a)
			continue
		}
		r.free(a)
		c.Used -= min(c.Used, size)
	}
	return kept
}

// failureDomain returns the nodes of a zone if the cluster can lose one, and otherwise one node.
func (r *run) failureDomain() []message.NodeID {
	victim := r.victims()[0]
	if r.zonesTolerated(r.ctx) != nil { // an error: the cluster cannot lose a zone
		return []message.NodeID{victim}
	}
	d := r.directory()
	inOtherZone := func(id message.NodeID) bool { return d.Node(id).Zone != d.Node(victim).Zone }
	return slices.DeleteFunc(r.running(), inOtherZone)
}

// lostCapacitySince reports whether some company has less capacity than in an earlier directory.
func (r *run) lostCapacitySince(before *message.Directory) bool {
	now := r.directory()
	shrunk := func(c message.Company) bool { return now.Company(c.ID).Capacity < c.Capacity }
	return slices.ContainsFunc(before.Companies, shrunk)
}

// acceptsKeys reports whether a new table can store about 128 KiB in each company. Less might fit between the values of other tables.
func (r *run) acceptsKeys() (accepted bool) {
	table := message.Table{Name: probeTable, Key: "text", Types: []json.RawMessage{message.JSON("text")}}
	var puts []tables.Put
	for i := range 16 * (len(r.directory().Companies) - 1) {
		puts = append(puts, tables.Put{Key: fmt.Sprint(i), Value: message.JSON(strings.Repeat("x", 8000))})
	}

	defer r.await("drop the table", func(ctx context.Context) error {
		return unlessMissing(r.admin.DropTable(ctx, probeTable))
	})
	r.await("store new keys", func(ctx context.Context) error {
		_, err := r.admin.MakeTable(ctx, table)
		if err == nil {
			_, err = r.admin.TablePutBatch(ctx, probeTable, puts)
		}
		accepted = err == nil
		if lacksSpace(err) {
			return nil
		}
		return err
	})
	return accepted
}

// lacksSpace reports whether a batch, or one of its elements, has failed with OutOfMemory.
func lacksSpace(err error) bool {
	if batch, ok := errors.AsType[*batches.Error](err); ok {
		return slices.ContainsFunc(batch.Errors, lacksSpace)
	}
	return message.CodeOf(err) == message.OutOfMemory
}

// awaitRepair waits until the planner has nothing more to do, and returns the companies that still have an owner on a lost node
// although another node could own them.
func (r *run) awaitRepair(lost []message.NodeID) (unrepaired []message.CompanyID) {
	r.pass(detection + time.Duration(r.Settings.ReplaceAfter)*time.Millisecond)
	d := r.awaitStableDirectory()
	for _, c := range d.Companies[1:] {
		gone := countOf(c.OwnerNodes(), func(id message.NodeID) bool { return slices.Contains(lost, id) })
		if gone > 0 && len(c.Owners)-gone < len(r.Nodes) { // some running node is not an owner yet
			unrepaired = append(unrepaired, c.ID)
		}
	}
	return unrepaired
}

// awaitStableDirectory waits until no company has changed its owners or its capacity for a while.
func (r *run) awaitStableDirectory() *message.Directory {
	r.calm() // ends the background faults
	var d *message.Directory
	var placement string
	var since time.Time
	for limit := time.Now().Add(2 * patience); time.Now().Before(limit); time.Sleep(time.Second) {
		d = r.directory()
		now := string(message.JSON(d.Companies))
		if now != placement || slices.ContainsFunc(d.Companies, func(c message.Company) bool { return c.Changing() }) {
			placement = now
			since = time.Now()
		}
		if time.Since(since) >= repairPause {
			return d
		}
	}
	r.fail(history.Stuck, "the placement is still changing after %v: %s", 2*patience, placement)
	return d
}

func (r *run) expectNodesWithinMemory() {
	d := r.directory()
	for id, n := range r.Nodes {
		var stored uint64
		for _, x := range n.Status().Replicas {
			stored += x.Used
		}
		if stored > d.Memory(id) {
			r.fail(history.Defect, "node %s stores %s, but has --memory %s",
				id, message.RoughSize(stored), message.RoughSize(d.Memory(id)))
		}
	}
}

// expectVerdict waits until `status` calls the cluster degraded, with a verdict that contains text.
func (r *run) expectVerdict(text string) {
	r.await("wait for `status` to say "+text, func(ctx context.Context) error {
		s, err := r.admin.Status(ctx)
		if err == nil && (s.State != health.Degraded || !strings.Contains(s.Verdict, text)) {
			return fmt.Errorf("it says %q", s.Verdict)
		}
		return err
	})
}
