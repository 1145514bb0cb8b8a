package quorum

import (
	"slices"
	"time"

	"dmalloc/internal/core/cluster/ring"
	"dmalloc/internal/core/registers"
	"dmalloc/message"
)

// This file is for compatibility with old clients, which are those from before data format 8.
//
// The problem: the cluster spreads a register's replicas over sites (zones and hosts), but an old client ignores sites, and so
// computes different replicas. If most of the nodes that it chooses are in a zone that is down, it gets too few replies,
// although the true replicas have a quorum. Such a client is called stranded.
//
// The solution: a node sends the client a detour configuration, which lists only the members that are up, and has a special
// epoch. No replica ever serves that epoch. Instead, a node that receives a request with it runs the whole operation on the true
// replicas (QUORUM9). Safety therefore depends neither on which members the detour lists, nor on the failure detector and the
// clock.
//
// A client adopts only a higher epoch, so it never returns to the true configuration. Nodes renew the detour configuration instead.

// A detour epoch has these bits, and is below 2^53 so that JSON readers keep it exact:
//
//	52      set
//	51..20  the Unix time in seconds, which makes a later detour configuration replace an earlier one
//	19..0   the true epoch
const (
	detourBit     = 1 << 52
	trueEpochBits = 20
)

// detourLifetime is how long a client may keep a detour configuration. Renewing it costs the client one round trip.
const detourLifetime = 10 * time.Second

func detourEpoch(trueEpoch uint64, now time.Time) uint64 {
	seconds := uint64(uint32(now.Unix()))
	return detourBit | seconds<<trueEpochBits | trueEpoch%(1<<trueEpochBits)
}

func isDetourEpoch(epoch uint64) bool { return epoch&detourBit != 0 }

// isExpiredDetourEpoch reports whether a detour epoch is older than detourLifetime. Such epochs are ordered by their time.
func isExpiredDetourEpoch(epoch uint64) bool {
	return epoch < detourEpoch(0, time.Now().Add(-detourLifetime))
}

// TrueEpoch returns the epoch from which a detour configuration was derived. It returns any other epoch unchanged.
func TrueEpoch(epoch uint64) uint64 {
	if !isDetourEpoch(epoch) {
		return epoch
	}
	return epoch % (1 << trueEpochBits)
}

// Outage holds the members that one node considers down. Its methods tell whether old clients are stranded by that.
type Outage struct {
	directory *message.Directory
	down      []message.Member
}

// NewOutage applies a failure detector to the members in a directory. A member whose node has lost its disk is down too.
func NewOutage(d *message.Directory, isDown func(message.NodeID) bool) Outage {
	o := Outage{directory: d}
	// The present members and, during a change, the future ones.
	for _, m := range slices.Concat(d.Registers.Members, d.Registers.Next) {
		node := d.Node(m.Node)
		if node == nil || node.Incarnation != m.Incarnation || isDown(m.Node) {
			o.down = append(o.down, m)
		}
	}
	return o
}

// MayStrandOldClients is a cheap test that is true whenever StrandsOldClients is.
func (o Outage) MayStrandOldClients() bool {
	// Without Sites, old clients choose the right replicas.
	return len(o.down) > 0 && len(o.directory.Registers.Sites) > 0 && o.allowsDetours()
}

// StrandsOldClients reports whether every shard has a quorum, but a client that ignores sites would miss one.
func (o Outage) StrandsOldClients() bool {
	config := o.directory.Registers
	return o.MayStrandOldClients() &&
		o.availableShards(config) == ring.Shards &&
		o.availableShards(withoutLayouts(config)) < ring.Shards
}

// DetourConfig returns a new detour configuration.
func (o Outage) DetourConfig() message.Registers {
	actual := o.directory.Registers
	detour := withoutLayouts(actual.Clone())
	detour.Epoch = detourEpoch(actual.Epoch, time.Now())

	// If no shard has a quorum, this node may itself be cut off from the others. It then keeps all members in the list, because
	// the client would otherwise be confined to this node's side of the partition.
	if o.availableShards(actual) > 0 {
		detour.Members = slices.DeleteFunc(detour.Members, o.isDown)
		detour.Next = slices.DeleteFunc(detour.Next, o.isDown)
	}
	return detour
}

// allowsDetours reports whether the cluster's data format permits detours. Signed registers never use them, because their
// clients trust no node to act for them.
func (o Outage) allowsDetours() bool {
	return o.directory.Format() >= message.DetourFormat && !o.directory.Settings.Signed
}

func (o Outage) isDown(m message.Member) bool { return slices.Contains(o.down, m) }

// availableShards returns the number of shards that have a quorum under config.
func (o Outage) availableShards(config message.Registers) (n int) {
	for shard := range ring.Shards {
		if o.hasQuorums(ring.Groups(config, shard)) {
			n++
		}
	}
	return n
}

// hasQuorums reports whether an operation on a shard with these groups of replicas can complete. A shard has one group, or two
// while it moves: the old replicas and the new ones.
func (o Outage) hasQuorums(groups [][]message.Member) bool {
	for _, group := range groups {
		needed := registers.Quorum(len(group))
		if o.directory.Settings.Acks == "all" {
			needed = len(group)
		}
		up := len(group) - countIn(group, o.down)
		if up < needed {
			return false
		}
	}
	return true
}

// withoutLayouts returns a configuration as a client from before format 8 decodes it.
func withoutLayouts(config message.Registers) message.Registers {
	config.Sites = nil
	config.NextLayout = nil
	return config
}
