package ring

import (
	"slices"

	"dmalloc/message"
)

// NearlyFullPercent is the usage of its capacity at which a company counts as nearly full.
const NearlyFullPercent = 90

// Occupied returns the bytes of its capacity that a replica cannot give up. That is more than it uses if small allocations are
// scattered over many pages, so only the largest possible allocation (Room) counts as free.
func Occupied(r message.ReplicaStatus) uint64 {
	if r.Used == 0 {
		return 0
	}
	free := min(r.Room, r.Capacity)
	return max(r.Used, r.Capacity-free)
}

// withHeadroom returns the capacities with which no company would be nearly full.
func withHeadroom(used Usage) Usage {
	wanted := make(Usage, len(used))
	for id, bytes := range used {
		wanted[id] = bytes*100/NearlyFullPercent + message.PageSize
	}
	return wanted
}

// origin says who wants a change.
type origin int

const (
	// automatic changes must leave headroom, because nobody has agreed that the cluster should stop accepting data.
	automatic origin = iota
	// requested changes carry out `node remove` or `replicas`. Like those commands, they may use all the space.
	requested
)

// admit decides whether the planner may propose a MOVE or a FOUND that gives nodes another replica (RING8). It returns that change,
// or the NEEDS that must precede it. NEEDS divides the nodes' memory by the companies' usage, which can make space.
func (p *planner) admit(change Change, by origin) (Change, bool) {
	if p.measure == nil { // without Liveness.Used, all data is assumed to fit
		return change, true
	}
	if by == automatic && p.stopsWrites(change) {
		return Change{}, false
	}
	// A new replica takes a share of its node's memory. The usage matters only if that lowers some company's capacity.
	next := during(p.d, change)
	if !lowersCapacity(p.d, next) {
		return change, true
	}

	wanted := p.usage()
	if wanted == nil { // the usage is unknown now
		return Change{}, false
	}
	if by == automatic {
		wanted = withHeadroom(wanted)
	}
	needs, why := Fit(p.d, next, wanted)
	if why != "" {
		return Change{}, false
	}
	if needs == nil {
		return change, true
	}

	// The change fits only after NEEDS has been recorded, and is then planned again. Check that it will pass at that point, with
	// no company short of capacity. Otherwise two changes could keep replacing each other's needs forever.
	recorded := placementOf(p.d)
	SetNeeds(recorded, needs)
	if shortfall(recorded, during(recorded, change), wanted) != nil {
		return Change{}, false
	}
	return Change{Op: message.NEEDS, Needs: needs}, true
}

// stopsWrites reports whether a change moves a company to a node whose disk is nearly full. The company would then refuse new data.
func (p *planner) stopsWrites(change Change) bool {
	return change.Op == message.MOVE && change.Move.Company != 0 && p.d.Nodes[change.Move.Node].DiskFull
}

// usage returns the usage of the companies, which it measures at most once.
func (p *planner) usage() Usage {
	if !p.measured {
		p.used = p.measure()
		p.measured = true
	}
	return p.used
}

// during predicts the owners and capacities once a MOVE or a FOUND has begun. The replica that is being replaced still takes its share.
func during(d *message.Directory, change Change) *message.Directory {
	next := placementOf(d)
	if change.Op == message.FOUND {
		next.Companies = append(next.Companies, change.Company)
	} else {
		c := next.Company(change.Move.Company)
		c.Owners = append(c.Owners, message.Owner{Node: change.Move.Node})
	}
	SetCapacities(next)
	return next
}

// lowersCapacity reports whether some company has less capacity in next than in d.
func lowersCapacity(d, next *message.Directory) bool {
	return slices.ContainsFunc(d.Companies, func(c message.Company) bool {
		return next.Company(c.ID).Capacity < c.Capacity
	})
}

// placementOf returns a copy of d whose companies the caller may change. It shares all the rest, which can be large.
func placementOf(d *message.Directory) *message.Directory {
	copied := *d
	copied.Companies = slices.Clone(d.Companies)
	for i := range copied.Companies {
		copied.Companies[i].Owners = slices.Clone(d.Companies[i].Owners)
	}
	return &copied
}
