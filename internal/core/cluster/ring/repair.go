package ring

import (
	"cmp"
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

// separation is a move that reduces a company's Crowding.
type separation struct {
	from message.Owner
	to   message.NodeID
	gain int // in Crowding
	gap  int // how many more companies the old node owns than the new one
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
			switch needs, fits := p.fits(c, s.to); {
			case needs != nil:
				return Change{Op: message.NEEDS, Needs: needs}, true
			case fits:
				return p.move(c, s.to, s.from.Replica)
			}
			full[s.to] = true
		}
	}
	return Change{}, false
}

// separations lists the moves for a company whose owners are all up, the best first. Uneven load costs capacity, so a replica moves
// to a busier node only if the company is Misplaced.
func (p *planner) separations(c *message.Company, targets []message.NodeID) (all []separation) {
	owners := c.OwnerNodes()
	if c.Changing() || slices.ContainsFunc(owners, func(n message.NodeID) bool { return p.away(n) || !p.isUsable[n] }) {
		return nil
	}
	anywhere := c.ID == 0 || Misplaced(p.d, owners, targets) // the directory takes no capacity
	for _, o := range slices.Backward(c.Owners) {            // the first is the preferred leader
		others := p.sites(c, o.Replica)
		now := Crowding(p.d.Site(o.Node), others)
		for _, to := range targets {
			gain := now - Crowding(p.d.Site(to), others)
			if gain <= 0 || slices.Contains(owners, to) {
				continue
			}
			if gap := p.load[o.Node] - p.load[to]; anywhere || gap >= 0 {
				all = append(all, separation{o, to, gain, gap})
			}
		}
	}
	slices.SortStableFunc(all, func(a, b separation) int { return cmp.Or(b.gain-a.gain, b.gap-a.gap) })
	return all
}

// fits reports whether a node has the memory for a replica of c. The needs are those of [Fit].
func (p *planner) fits(c *message.Company, n message.NodeID) (needs Usage, ok bool) {
	if c.ID == 0 || p.used == nil {
		return nil, true
	}
	used := p.used()
	if used == nil {
		return nil, false
	}
	next := p.d.Clone()
	grown := next.Company(c.ID)
	grown.Owners = append(grown.Owners, message.Owner{Node: n})
	SetCapacities(next)
	needs, why := Fit(p.d, next, used)
	return needs, why == ""
}
