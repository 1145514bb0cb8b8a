package snapshots

import (
	"context"
	"slices"
	"time"

	"dmalloc/internal/client/rpc"
	"dmalloc/internal/core/cluster/ring"
	"dmalloc/internal/core/snapshots/image"
	"dmalloc/internal/core/snapshots/past"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

// This file plans a restore: which nodes found each restored company, and with what capacity. restore.go carries the plan out.

// planRestore chooses the founders (initial replicas) of each company: nodes that have its part of the snapshot, preferably
// its current owners. A node lists a part only after it has verified it by reading it.
func (sc SnapshotClient) planRestore(
	ctx context.Context,
	d *message.Directory,
	heap *past.Heap,
) (r message.Restore, err error) {
	r = message.Restore{
		Epoch:     d.Epoch,
		Names:     heap.Record.Names,
		MoreNames: heap.Record.MoreNames,
		Tables:    slices.Clone(heap.Record.Tables),
	}

	// Choose the founders repeatedly, because the choice improves as nodes fetch and verify their copies. A node is awaited
	// while it is still doing so. In the loop, err is not nil if the latest choice has left some company without a founder. The
	// loop ends in one of three ways:
	//
	//   - Every company has founders, and no node is awaited. That is the normal case.
	//   - Some company has no founder, and every awaited node has searched for its part in vain. The restore fails.
	//   - No awaited node has made progress for foundersTimeout. The latest choice stands, or the restore fails with err.
	wait.Report(ctx, "planning the restore")
	work := map[message.NodeID]uint64{} // the latest work counter of each awaited node
	advanced := time.Now()              // when one of them last changed
	for {
		inventory := sc.copiesOf(ctx, d, heap.ID.String())
		if ctx.Err() != nil {
			return r, ctx.Err()
		}
		var awaited []message.NodeID
		r.Companies, awaited, err = chooseFounders(d, heap, inventory)
		for n, c := range inventory {
			if c != nil && c.Verifying { // it does not list its parts yet, and may be the best founder of a new company
				awaited = append(awaited, message.NodeID(n))
			}
		}
		if err == nil && len(awaited) == 0 {
			break
		}

		// Give up if no awaited node can find its part anywhere. Their work counters could keep growing because of other
		// snapshots.
		stillTrying := func(n message.NodeID) bool { return !inventory[n].Lost } // Lost: the node has searched in vain
		if err != nil && len(awaited) > 0 && !slices.ContainsFunc(awaited, stillTrying) {
			return r, err
		}
		for _, n := range awaited {
			if now := inventory[n].Work; now != nil && *now != work[n] {
				work[n] = *now
				advanced = time.Now()
				wait.Report(ctx, "waiting for node %s to fetch or verify the snapshot", n)
			}
		}
		if time.Since(advanced) >= foundersTimeout+sc.freezeSlack() {
			if err != nil {
				return r, err
			}
			break // start without these owners; they join later
		}
		wait.Sleep(ctx, foundersPoll)
	}

	generation, err := heap.Generation()
	if err != nil {
		return r, err
	}
	r.MinGeneration = generation + 1 // the new generations must also exceed those in the snapshot, which may be from another cluster
	return r, planCapacity(d, heap, r.Companies)
}

// chooseFounders chooses the initial replicas of each company. awaited lists the reachable owners that are left out only because
// they have yet to fetch their part. They are worth waiting for, because another node in their place would have to divide its
// memory among more companies. inventory has each node's copy of the snapshot, by node ID, and nil if the node has not answered.
func chooseFounders(
	d *message.Directory,
	heap *past.Heap,
	inventory []*message.Copy,
) (all []message.Restored, awaited []message.NodeID, err error) {
	// Every company of the cluster or of the snapshot is restored. One that the snapshot lacks starts empty.
	images := map[message.CompanyID]image.Name{}
	last := message.CompanyID(len(d.Companies) - 1)
	for id, name := range heap.Images() {
		images[id] = name
		last = max(last, id)
	}

	for id := message.CompanyID(1); id <= last; id++ {
		x := message.Restored{Company: id}
		name, inSnapshot := images[id]
		if inSnapshot {
			x.Image = name.String()
		}

		// The candidates are the current owners, and then all other nodes.
		var candidates []message.NodeID
		if c := d.Company(id); c != nil {
			candidates = c.OwnerNodes()
		}
		for _, n := range d.From(message.NodeID(id)) { // each company starts at another node, which spreads the replicas
			if !slices.Contains(candidates, n.ID) {
				candidates = append(candidates, n.ID)
			}
		}

		for _, n := range candidates {
			if inventory[n] == nil || d.Node(n).Leaving { // the node has not answered, or is being removed
				continue
			}
			if d.Company(id) != nil && len(x.Founders) == ring.Wanted(d, id) { // an existing company has enough founders
				continue
			}

			lacksPart := inSnapshot && !slices.Contains(inventory[n].Companies, id)
			if lacksPart {
				if isVoter(d.Company(id), n) { // only owners fetch a missing part
					awaited = append(awaited, n)
				}
			} else if !slices.Contains(x.Founders, n) {
				x.Founders = append(x.Founders, n)
			}
		}

		if len(x.Founders) == 0 {
			return nil, awaited, message.Errorf(message.Missing, "no reachable node has an intact copy of company %s of the snapshot; nothing was changed; "+
				"revive a node that has one, or load the snapshot's file again; `snap check` lists what is lost", id)
		}
		// A company that the cluster does not have yet has taken every candidate that has its part. Keep only the wanted number
		// of replicas, in different zones and hosts if possible.
		x.Founders = ring.Spread(x.Founders, ring.Wanted(d, id), d.Site)
		all = append(all, x)
	}
	return all, awaited, nil
}

// isVoter reports whether a node is a voting owner of c, which may be nil.
func isVoter(c *message.Company, n message.NodeID) bool {
	if c == nil {
		return false
	}
	return slices.ContainsFunc(c.Owners, func(o message.Owner) bool { return o.Node == n && !o.Joining })
}

// planCapacity refuses a plan whose founders have too little memory. If equal shares of their memory do not suffice, it sets the
// Need of each company in all, so that the directory gives them unequal shares.
func planCapacity(d *message.Directory, heap *past.Heap, all []message.Restored) (err error) {
	// Build the directory as it would be after the restore.
	next := d.Clone()
	next.Companies = next.Companies[:1]
	for _, x := range all {
		c := message.Company{ID: x.Company, Base: x.Company.Base(), Limit: x.Company.Limit()}
		for _, n := range x.Founders {
			c.Owners = append(c.Owners, message.Owner{Node: n})
		}
		next.Companies = append(next.Companies, c)
	}
	ring.SetCapacities(next)

	needs := ring.Usage{}
	exceeds := func(x message.Restored) bool { return needs[x.Company] > next.Company(x.Company).Capacity }
	// Check whether equal shares suffice. Measure each company first by its capacity in the snapshot, which is an upper bound of
	// its need and much faster to read, and only then by its actual need.
	for _, measure := range []func(message.CompanyID) (uint64, error){heap.Capacity, heap.Need} {
		for _, x := range all {
			if x.Image == "" { // the company is not in the snapshot, and starts empty
				continue
			}
			needs[x.Company], err = measure(x.Company)
			if err != nil {
				return err
			}
		}
		if !slices.ContainsFunc(all, exceeds) {
			return nil
		}
	}

	// Equal shares are too small, so divide the memory according to the needs.
	for i, x := range all {
		all[i].Need = max(1, needs[x.Company]) // even an empty company needs some capacity
		next.Company(x.Company).Need = all[i].Need
	}
	ring.SetCapacities(next)
	if i := slices.IndexFunc(all, exceeds); i >= 0 {
		x := all[i]
		need := message.SizeText(needs[x.Company])
		capacity := message.SizeText(next.Company(x.Company).Capacity)
		advice := "give the nodes --memory " + ring.EnoughMemory(next) + " or more"
		if node, short := ring.Limiter(next, next.Company(x.Company)); short != nil {
			advice = short.Text(node) + "; provide more memory, run fewer nodes on that machine, or use --spill"
		}
		return message.Errorf(message.OutOfMemory, "company %s of the snapshot needs %s, but nodes %s can give it only %s; nothing was changed; %s",
			x.Company, need, rpc.NodeList(x.Founders), capacity, advice)
	}
	return nil
}
