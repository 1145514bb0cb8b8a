package ring

import (
	"slices"

	"dmalloc/message"
)

// Shards is the number of register shards, each of which has its own replicas. It must never change, because it determines where
// stored registers are. With 1024 shards, the loads of twenty nodes differ by about a tenth.
const Shards = 1024

// Shard returns the shard of a register.
func Shard(r message.RegisterID) int {
	// The multiplier, the golden ratio in 64 bits, spreads the small numbers of address spaces over all bits.
	return int(mix(r.Address^uint64(r.Space)*0x9e3779b97f4a7c15) >> (64 - 10)) // the top 10 bits select one of the 1024 shards
}

// Replicas returns the l.Replicas members that store a shard, highest rendezvous weight first. As in Owners, the weight depends
// only on the node ID, so a node's new incarnation takes the place of its old one. members must not contain a node twice.
func Replicas(shard int, members []message.Member, l message.RegisterLayout) []message.Member {
	key := mix(uint64(shard))
	node := func(m message.Member) message.NodeID { return m.Node }
	if len(l.Sites) > 0 { // prefer members in different zones and on different hosts
		ranked := heaviest(key, members, len(members), node)
		site := func(m message.Member) Site { return l.Site(m.Node) }
		members = Spread(ranked, l.Replicas, site)
	}
	return heaviest(key, members, l.Replicas, node)
}

// Placement holds the replicas of every shard in one register configuration. It is immutable.
type Placement struct {
	Epoch  uint64
	groups [Shards][][]message.Member // by shard: see Placement.Groups
}

// Place computes the placement for a configuration.
func Place(r message.Registers) *Placement {
	p := &Placement{Epoch: r.Epoch}
	for s := range p.groups {
		p.groups[s] = Groups(r, s)
	}
	return p
}

// Groups computes the replicas of a single shard. They are one group or, if a reconfiguration changes them, the old and the new
// group.
func Groups(r message.Registers, shard int) [][]message.Member {
	groups := [][]message.Member{Replicas(shard, r.Members, r.Layout())}
	if len(r.Next) > 0 { // the registers are moving to the members Next, with the layout Target
		if next := Replicas(shard, r.Next, r.Target()); !slices.Equal(groups[0], next) {
			groups = append(groups, next)
		}
	}
	return groups
}

// Groups returns the replicas of a shard: one group or, during a reconfiguration, the old and the new group. An operation needs a
// quorum of each. The caller must not modify the result.
func (p *Placement) Groups(shard int) [][]message.Member { return p.groups[shard] }

// ShardWithoutQuorum looks for a shard that has fewer than a quorum of available replicas among r.Members, and returns that shard's
// replicas.
func ShardWithoutQuorum(
	r message.Registers,
	quorum func(replicas int) int,
	available func(message.Member) bool,
) (replicas []message.Member, few bool) {
	for s := range Shards {
		all := Replicas(s, r.Members, r.Layout())
		n := 0
		for _, m := range all {
			if available(m) {
				n++
			}
		}
		if n < quorum(len(all)) {
			return all, true
		}
	}
	return nil, false
}

// HasReplica reports whether m is a replica of the shard in any group.
func (p *Placement) HasReplica(shard int, m message.Member) bool {
	for _, g := range p.groups[shard] {
		if slices.Contains(g, m) {
			return true
		}
	}
	return false
}

// Moving reports whether the shard's replicas are changing.
func (p *Placement) Moving(shard int) bool { return len(p.groups[shard]) > 1 }
