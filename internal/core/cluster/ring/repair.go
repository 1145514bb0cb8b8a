package ring

import (
	"cmp"
	"iter"
	"slices"

	"dmalloc/message"
)

// sites returns the sites of c's final owners, ignoring the replica without.
func (p *planner) sites(c *message.Company, without uint64) (all []Site) {
	for _, o := range finalOwners(c) {
		if o.Replica != without {
			all = append(all, p.d.Site(o.Node))
		}
	}
	return all
}

// crowding returns the Crowding of a node among c's final owners, ignoring the replica without.
func (p *planner) crowding(c *message.Company, n message.NodeID, without uint64) int {
	return Crowding(p.d.Site(n), p.sites(c, without))
}

// relocation is a possible move of a replica.
type relocation struct {
	c    *message.Company
	from message.Owner
	to   message.NodeID
	gain int // in Crowding
	gap  int // how many more companies the old node owns than the new one
}

// relocations yields the moves of an owner that increase neither Crowding, so that none undoes another, nor exposure.
func (p *planner) relocations(c *message.Company, o message.Owner, targets []message.NodeID) iter.Seq[relocation] {
	return func(yield func(relocation) bool) {
		owners := c.OwnerNodes()
		moved := c.OwnerNodes() // the owners after the move
		others := p.sites(c, o.Replica)
		at := slices.Index(owners, o.Node)
		crowdingNow := Crowding(p.d.Site(o.Node), others)

		for _, to := range targets {
			gain := crowdingNow - Crowding(p.d.Site(to), others)
			moved[at] = to
			if gain < 0 || slices.Contains(owners, to) {
				continue
			}
			if gain > 0 && exposure(p.d, moved) > exposure(p.d, owners) {
				continue
			}

			gap := p.load[o.Node] - p.load[to]
			if !yield(relocation{c: c, from: o, to: to, gain: gain, gap: gap}) {
				return
			}
		}
	}
}

// separate moves a replica out of a zone or host that it shares with another, if the data still fits afterward.
func (p *planner) separate() (Change, bool) {
	if p.moves >= MaxConcurrentMoves {
		return Change{}, false
	}

	targets := slices.DeleteFunc(slices.Clone(p.usable), func(n message.NodeID) bool { return p.away(n) || p.down(n) })
	full := map[message.NodeID]bool{}
	for i := range p.d.Companies {
		c := &p.d.Companies[i]
		for _, s := range p.separations(c, targets) {
			if full[s.to] {
				continue
			}
			change, fits := p.admit(p.moveOf(c, s.to, s.from.Replica), automatic)
			if fits {
				return change, true
			}
			full[s.to] = true
		}
	}
	return Change{}, false
}

// separations lists the moves for a company whose owners are all up, the best first. Uneven load costs capacity, so a replica moves
// to a busier node only if the company is Misplaced.
func (p *planner) separations(c *message.Company, targets []message.NodeID) (all []relocation) {
	owners := c.OwnerNodes()
	unavailable := func(n message.NodeID) bool { return p.away(n) || !p.isUsable[n] }
	if c.Changing() || slices.ContainsFunc(owners, unavailable) {
		return nil
	}

	anywhere := c.ID == 0 || Misplaced(p.d, owners, targets) // the directory takes no capacity
	for _, o := range slices.Backward(c.Owners) {            // the first is the preferred leader
		for r := range p.relocations(c, o, targets) {
			if r.gain > 0 && (anywhere || r.gap >= 0) {
				all = append(all, r)
			}
		}
	}
	slices.SortStableFunc(all, func(a, b relocation) int { return cmp.Or(b.gain-a.gain, b.gap-a.gap) })
	return all
}
