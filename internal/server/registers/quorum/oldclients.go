package quorum

import (
	"slices"
	"time"

	"dmalloc/internal/core/cluster/ring"
	"dmalloc/internal/core/registers"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

// This file is for compatibility with old clients, which are those from before data format 8. That format introduced layouts,
// which spread a register's replicas over zones and hosts. An old client ignores the layout, so the nodes that it asks may not
// be the true replicas, and a majority of them would not be a quorum (QUORUM9). A node therefore computes which replicas the
// client has chosen, and treats its read or write as follows:
//
//	the client has chosen                         the node
//	the true replicas                             serves the request as usual
//	other nodes                                   coordinates: it runs the whole operation on the true replicas itself
//	other nodes, of which too many are down       sends it a detour configuration, which lists only live members (detour.go)
//	nodes from a detour configuration             coordinates

const (
	maxCoordinated    = 256 // requests of older clients at once; more fail with Busy
	coordinateTimeout = 10 * time.Second
)

// UpgradeClient returns the error for a request that fails because its client does not know the layout of the registers. The code is
// Forbidden, because an old client reports only that code immediately and without adding a prefix to the text.
func UpgradeClient(consequence string) error {
	const advice = "upgrade this dmalloc client, because it does not know how the cluster places registers on zones and hosts"
	return message.Errorf(message.Forbidden, "%s; %s", advice, consequence)
}

// errOldSigner refuses an old client's request for a signed register. It is short, because the client quotes only the beginning
// of a signed replica's error.
var errOldSigner = message.Errorf(message.Unsupported, "upgrade this dmalloc client")

// handleOldClient answers the request of a client that ignores Registers.Sites and NextLayout. It returns false, and leaves the
// request to the usual handlers, if the client chose the right replicas anyway.
//
// Otherwise each node that the client asks acts as a client itself: it runs a whole read, write or listing on the right
// replicas. Each reply then stands for a quorum, so it does not matter which replies the old client counts. A node cannot do
// that for signed registers, whose clients trust no node to act for them.
func (k *Server) handleOldClient(m *message.Message, reply func(*message.Message)) bool {
	switch m.Op {
	case message.REGLIST:
		return k.handleOldList(m, reply)
	case message.REGSHOW, message.REGPERMIT, message.REGSTORE:
		return k.handleOldSigned(m, reply)
	case message.REGTAG, message.REGGET, message.REGPUT:
		return k.handleOldAccess(m, reply)
	}
	return false
}

// handleOldList serves REGLIST. Like the two functions after it, it returns false if it leaves the request to the usual handlers.
func (k *Server) handleOldList(m *message.Message, reply func(*message.Message)) bool {
	config := k.Registers()

	// Only a backup asks for full pages (m.Value is the page size) of all shards (m.Data would select some). Any other listing is
	// about this node alone, and does not depend on the layout.
	isBackup := m.Value >= MaxRows && len(m.Data) == 0 && m.Register().Space == message.UserSpace
	hasLayout := len(config.Sites) > 0 || config.NextLayout != nil
	if !isBackup || !hasLayout {
		return false
	}

	list := *m
	list.SetReplica(config.Epoch, k.cfg.Self.Incarnation) // for the reply
	k.coordinate(&list, reply)
	return true
}

// handleOldSigned rejects a request for a signed register unless the client is certain to have chosen the right replicas.
func (k *Server) handleOldSigned(m *message.Message, reply func(*message.Message)) bool {
	config := k.Registers()
	switch {
	case config.NextLayout != nil || len(config.Sites) > 0 || len(config.Former) > 0: // a future, present or past layout
		reply(m.Fail(errOldSigner))
	case m.RegisterEpoch() > config.Epoch: // the newer epoch may have another layout
		k.refreshDirectory(func() {})
		reply(m.Answer(message.Busy, "the node is fetching a newer register configuration"))
	default:
		return false
	}
	return true
}

// handleOldAccess serves REGTAG, REGGET and REGPUT.
func (k *Server) handleOldAccess(m *message.Message, reply func(*message.Message)) bool {
	q := k.decodeRequest(m)
	inspects := q.Epoch == 0
	invalidPut := q.Kind == registers.Put && q.Tag.TS == 0
	if inspects || invalidPut {
		return false // neither counts toward a quorum
	}

	if isDetourEpoch(q.Epoch) { // the client follows a detour configuration, so its choice of nodes means nothing
		if isExpiredDetourEpoch(q.Epoch) {
			reply(redirect(m, k.cfg.Outage().DetourConfig()))
		} else {
			k.coordinate(m, reply)
		}
		return true
	}

	k.mu.RLock()
	replica := k.replica
	place := k.place
	k.mu.RUnlock()

	// A request for another epoch or member must be refused here, and not left to the usual handlers. The replica could adopt the
	// request's epoch before those run, and they would then serve the request without the check of the client's choice below.
	if replica.Decide(q) == registers.Refuse {
		reply(k.encodeReply(m, replica.Refused(q)))
		return true
	}

	shard := ring.Shard(q.Register)
	chosen := ring.Groups(withoutLayouts(replica.Config), shard) // the replicas as the old client computes them
	actual := place.Groups(shard)
	if slices.EqualFunc(chosen, actual, slices.Equal) {
		return false
	}

	// The client has chosen the wrong replicas. It is stranded if too many of those are down, although the right ones have a
	// quorum.
	outage := k.cfg.Outage()
	stranded := outage.hasQuorums(actual) && !outage.hasQuorums(chosen)
	switch {
	case stranded && outage.allowsDetours():
		reply(redirect(m, outage.DetourConfig()))
	// Without detours, tell the user to upgrade. That error says that nothing was changed, so it is wrong for a put, which may
	// have taken effect through another node.
	case stranded && q.Kind != registers.Put:
		const consequence = "the register is available, but the nodes that this client chose for it are down; nothing was changed"
		reply(m.Fail(UpgradeClient(consequence)))
	default:
		k.coordinate(m, reply)
	}
	return true
}

// redirect returns the reply that makes a client restart its operation in a detour configuration.
func redirect(m *message.Message, detour message.Registers) *message.Message {
	a := m.Answer(message.Stale, "this client must use other nodes")
	a.SetReplica(detour.Epoch, 0)
	a.Data = message.JSON(detour)
	return a
}

// coordinate runs the whole operation for an old client in the background, and replies with its result.
func (k *Server) coordinate(m *message.Message, reply func(*message.Message)) {
	running := k.coordinating.Add(1)
	if running > maxCoordinated || k.ctx.Err() != nil {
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
