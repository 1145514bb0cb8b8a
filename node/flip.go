package node

import (
	"math/rand/v2"
	"slices"

	"dmalloc/internal/server/company/owner"
	"dmalloc/message"
)

// flippable is a state machine into which damage can be injected.
type flippable interface {
	Flip(seed uint64) (what string, address message.Addr, ok bool)
}

// FlipBit injects a fault: it flips one bit of a replica's stored data in memory, and leaves its checksum as it is. The node must
// find that damage by itself. The seed selects the bit. No request calls FlipBit; only the node's launcher can ask for it.
func (n *Node) FlipBit(seed uint64) (message.MemoryFlip, error) {
	if !n.open.Load() {
		return message.MemoryFlip{}, message.Errorf(message.Unavailable, "node %s has not opened its replicas; try again", n.cfg.ID)
	}

	var outOfService error
	for _, r := range flipCandidates(n.owners.Replicas(), seed) {
		flip := message.MemoryFlip{Company: r.ID, Leader: r.Leads()}
		flipped := false
		err := r.Alter(func(m owner.Machine) {
			flip.What, flip.Address, flipped = m.(flippable).Flip(seed)
		})
		if flipped {
			return flip, nil
		}
		if err != nil {
			outOfService = err
		}
	}

	if outOfService != nil {
		return message.MemoryFlip{}, message.Errorf(message.Unavailable,
			"node %s is still repairing earlier damage, and has no other data; try again", n.cfg.ID)
	}
	return message.MemoryFlip{}, message.Errorf(message.InvalidArgument,
		"node %s stores no data in which to flip a bit; run `t` to see which nodes own an allocation", n.cfg.ID)
}

// flipCandidates orders replicas by how soon a user can see the effect of damage: first those that lead a company, because they
// serve reads, then the followers, and last the directory. The seed decides among equals.
func flipCandidates(replicas []*owner.Replica, seed uint64) []*owner.Replica {
	random := rand.New(rand.NewPCG(seed, 0))
	random.Shuffle(len(replicas), func(i, j int) { replicas[i], replicas[j] = replicas[j], replicas[i] })

	var leaders, followers, directory []*owner.Replica
	for _, r := range replicas {
		switch {
		case r.ID == 0:
			directory = append(directory, r)
		case r.Leads():
			leaders = append(leaders, r)
		default:
			followers = append(followers, r)
		}
	}
	return slices.Concat(leaders, followers, directory)
}
