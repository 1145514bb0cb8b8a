package quorum

import (
	"context"
	"math/bits"
	"slices"
	"time"

	"dmalloc/internal/core/cluster/ring"
	"dmalloc/internal/core/registers"
	"dmalloc/message"
)

const (
	maxCoordinated    = 256 // requests of older clients at once; more fail with Busy
	coordinateTimeout = 10 * time.Second
)

var errOldClient = message.Errorf(message.Unsupported, "this program cannot follow the placement of the registers; rebuild it with a current dmalloc client")

// handleOldClient answers the request of a client that ignores Registers.Sites and NextLayout, and reports whether it did. It does
// not if the client chooses the right replicas anyway.
//
// Otherwise each node that the client asks runs a whole read or write on the right replicas. Every reply is then as good as a
// quorum, so it does not matter which ones the client counts. A node cannot do that for signed registers.
func (k *Server) handleOldClient(m *message.Message, reply func(*message.Message)) bool {
	k.mu.RLock()
	replica, place := k.replica, k.place
	k.mu.RUnlock()
	actual, seen := replica.Config, replica.Config
	seen.Sites, seen.NextLayout = nil, nil
	switch m.Op {
	case message.REGLIST:
		if len(actual.Sites) == 0 || listingSuffices(seen, place) {
			return false
		}
		reply(m.Fail(errOldClient))
	case message.REGSHOW, message.REGPERMIT, message.REGSTORE:
		if actual.NextLayout != nil || len(actual.Former) > 0 {
			reply(m.Fail(errOldClient))
		} else if m.RegisterEpoch() > actual.Epoch { // which may have another layout
			k.refreshDirectory(func() {})
			reply(m.Answer(message.Busy, "the node is fetching a newer register configuration"))
		} else {
			return false
		}
	case message.REGTAG, message.REGGET, message.REGPUT:
		switch q, shard := k.decodeRequest(m), ring.Shard(m.Register()); {
		case q.Epoch == 0 || q.Kind == registers.Put && q.Tag.TS == 0:
			return false // neither counts toward a quorum
		case replica.Decide(q) == registers.Refuse: // now, because the replica may be about to adopt the request's epoch
			reply(k.encodeReply(m, replica.Refused(q)))
		case slices.EqualFunc(ring.Groups(seen, shard), place.Groups(shard), slices.Equal):
			return false
		default:
			k.coordinate(m, reply)
		}
	default:
		return false
	}
	return true
}

func (k *Server) coordinate(m *message.Message, reply func(*message.Message)) {
	if k.coordinating.Add(1) > maxCoordinated || k.ctx.Err() != nil {
		k.coordinating.Add(-1)
		reply(m.Answer(message.Busy, "too many register operations of older clients are in progress"))
		return
	}
	k.tasks.Go(func() {
		defer k.coordinating.Add(-1)
		ctx, cancel := context.WithTimeout(k.ctx, coordinateTimeout)
		defer cancel()
		a, err := k.cfg.Coordinate(ctx, m)
		if err != nil {
			a = m.Fail(err)
		}
		reply(a)
	})
}

// listingSuffices reports whether a backup finds every register if it asks members until it has met every quorum of seen. That is
// so if each actual quorum is among those, which is usual in small clusters.
func listingSuffices(seen message.Registers, actual *ring.Placement) bool {
	met := quorums(ring.Place(seen))
	for q := range quorums(actual) {
		if !met[q] {
			return false
		}
	}
	return true
}

// quorums returns the smallest majorities of the current replicas of all shards, each sorted by node.
func quorums(place *ring.Placement) map[[message.MaxReplicas]message.NodeID]bool {
	all := map[[message.MaxReplicas]message.NodeID]bool{}
	for shard := range ring.Shards {
		group := place.Groups(shard)[0]
		for subset := range uint(1) << len(group) {
			if bits.OnesCount(subset) != registers.Quorum(len(group)) {
				continue
			}
			var q [message.MaxReplicas]message.NodeID
			for i, m := range group {
				if subset&(1<<i) != 0 {
					q[i] = m.Node
				}
			}
			slices.Sort(q[:])
			all[q] = true
		}
	}
	return all
}
