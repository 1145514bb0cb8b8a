package ring

import (
	"cmp"
	"iter"
	"slices"

	"dmalloc/message"
)

// sites returns the sites of c's final owners, except for the replica whose ID is without.
func (p *planner) sites(c *message.Company, without uint64) (all []Site) {
	for _, o := range finalOwners(c) {
		if o.Replica != without {
			all = append(all, p.d.Site(o.Node))
		}
	}
	return all
}

// crowding returns the Crowding of a node among c's final owners, except for the replica whose ID is without.
func (p *planner) crowding(c *message.Company, n message.NodeID, without uint64) int {
	return Crowding(p.d.Site(n), p.sites(c, without))
}

// relocation is a possible move of a replica.
type relocation struct {
	c    *message.Company
	from message.Owner
	to   message.NodeID
	gain int // by how much the move reduces Crowding
	gap  int // how many more companies the old node owns than the new one
}

// relocations yields the moves of the owner o to one of the targets that increase neither Crowding nor exposure. Because
// Crowding never increases, no move can undo one that reduced it.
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
	full := map[message.NodeID]bool{} // the targets that had no space for a replica
	for i := range p.d.Companies {
		c := &p.d.Companies[i]
		for _, s := range p.separations(c, targets) {
			if full[s.to] {
				continue
			}
			change, fits := p.admit(p.moveOf(c, s.to, s.from.Replica), automatic) // checks that the target has space
			if fits {
				return change, true
			}
			full[s.to] = true
		}
	}
	return Change{}, false
}

// separations lists the moves that reduce a company's Crowding, the best first. It lists none unless all owners are up. Uneven
// load costs capacity, so a replica moves to a busier node only if the company is Misplaced, which means that other owners would
// better survive the loss of a zone or host.
func (p *planner) separations(c *message.Company, targets []message.NodeID) (all []relocation) {
	owners := c.OwnerNodes()
	unavailable := func(n message.NodeID) bool { return p.away(n) || !p.isUsable[n] }
	if c.Changing() || slices.ContainsFunc(owners, unavailable) {
		return nil
	}

	anywhere := c.ID == 0 || Misplaced(p.d, owners, targets) // the directory takes no capacity, so it may go to a busier node
	for _, o := range slices.Backward(c.Owners) {            // backward, so that the preferred leader is the last choice
		for r := range p.relocations(c, o, targets) {
			if r.gain > 0 && (anywhere || r.gap >= 0) {
				all = append(all, r)
			}
		}
	}
	slices.SortStableFunc(all, func(a, b relocation) int { return cmp.Or(b.gain-a.gain, b.gap-a.gap) })
	return all
}
