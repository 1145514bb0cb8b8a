package quorum

import (
	"slices"
	"time"

	"dmalloc/internal/core/cluster/ring"
	"dmalloc/internal/core/registers"
	"dmalloc/internal/sys/wait"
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
// Otherwise each node that the client asks runs a whole read, write or listing on the right replicas. Every reply is then as good as a
// quorum, so it does not matter which ones the client counts. A node cannot do that for signed registers.
func (k *Server) handleOldClient(m *message.Message, reply func(*message.Message)) bool {
	k.mu.RLock()
	replica, place := k.replica, k.place
	k.mu.RUnlock()
	actual, seen := replica.Config, replica.Config
	seen.Sites, seen.NextLayout = nil, nil
	switch m.Op {
	case message.REGLIST:
		// Only a backup asks for full pages of all shards. Any other listing is about this node alone.
		if m.Value < MaxRows || len(m.Data) > 0 || m.Register().Space != message.UserSpace || len(actual.Sites) == 0 && actual.NextLayout == nil {
			return false
		}
		list := *m
		list.SetReplica(actual.Epoch, k.cfg.Self.Incarnation) // for the reply
		k.coordinate(&list, reply)
	case message.REGSHOW, message.REGPERMIT, message.REGSTORE:
		if actual.NextLayout != nil || len(actual.Sites) > 0 || len(actual.Former) > 0 {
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
		ctx, cancel := wait.Within(k.ctx, coordinateTimeout)
		defer cancel()
		a, err := k.cfg.Coordinate(ctx, m)
		if err != nil {
			a = m.Fail(err)
		}
		reply(a)
	})
}
