package keeper

import (
	"encoding/json"
	"slices"
	"time"

	"dmalloc/internal/core/cluster/ring"
	"dmalloc/internal/core/registers"
	"dmalloc/internal/core/registers/signed"
	"dmalloc/internal/server/registers/quorum"
	"dmalloc/internal/server/service"
	"dmalloc/internal/sys/wait"
	"dmalloc/internal/transport"
	"dmalloc/message"
)

// From data format 8 on, the placement of the registers' replicas depends on the sites of the nodes. An older client ignores the
// sites, and so looks for a register on the wrong nodes. Package quorum serves its reads and writes all the same. This file handles
// its requests to the directory, which depend on that wrong placement too.

// layoutProbeTimeout is how long a reply waits for a client to say whether it knows sites. It is shorter than the time after which
// a client gives up on a node.
const layoutProbeTimeout = 500 * time.Millisecond

// outage returns the register members that this node considers down.
func (s *Service) outage() quorum.Outage {
	return quorum.NewOutage(s.host.Directory(), s.host.DeadOrUnknown)
}

// WithDetourConfig wraps the reply to a DIRECTORY. An outage strands a client that ignores sites if too many of the nodes that it
// chooses are down, although the true replicas have a quorum. Such a client then gets a directory with a detour configuration,
// which lists only the members that are up. It can then reach every register, and does not report a quorum as lost.
//
// from.Layouts finds out whether the client knows sites. If it is nil, the reply is left alone.
func (s *Service) WithDetourConfig(from transport.Peer, m *message.Message, reply service.Reply) service.Reply {
	if m.Op != message.DIRECTORY || from.Layouts == nil || !s.host.Serving() || !s.outage().MayStrandOldClients() {
		return reply
	}

	return func(a *message.Message) {
		if a.Op != message.OK || a.Status != message.Done {
			reply(a)
			return
		}

		// Finding out the client's age may take a round trip, so continue in a goroutine, with a copy of the reply.
		own := *a
		started := s.host.Go(func() {
			ctx, cancel := wait.Within(s.host.Context(), layoutProbeTimeout)
			defer cancel()
			if from.Layouts.Predates(ctx) { // the client ignores sites
				s.insertDetourConfig(&own)
			}
			reply(&own)
		})
		if !started {
			reply(a)
		}
	}
}

// insertDetourConfig puts a directory with a detour configuration into the reply a, if old clients are stranded. It does so even
// if the reply had no directory, because the client already has that epoch.
func (s *Service) insertDetourConfig(a *message.Message) {
	d := *s.host.Directory() // at least as new as the one in the reply
	outage := quorum.NewOutage(&d, s.host.DeadOrUnknown)
	if !outage.StrandsOldClients() {
		return
	}

	d.Registers = outage.DetourConfig()
	a.Epoch = d.Epoch
	a.Data = message.JSON(&d)
}

// handleChange serves REGCHANGE, a change of the registers' members. A client may have based it on a detour configuration, whose
// special epoch the directory does not know, so that is replaced by the true one.
func (s *Service) handleChange(m *message.Message, reply service.Reply) {
	request := m.RegChangeRequest()
	if !request.Planned { // it comes from a user's client, and not from a node
		request.Epoch = quorum.TrueEpoch(request.Epoch)
		message.Set(m, request)
	}
	s.host.Submit(m, reply)
}

// handleRecover serves REGRECOVER. Only a client that ignores sites plans a recovery although every shard has enough replicas
// left. It would make the missing nodes delete their registers for nothing.
func (s *Service) handleRecover(m *message.Message, reply service.Reply) {
	d := s.host.Directory()
	// m.Value is the epoch for which the client has planned the recovery. If that is not the one known here, the directory
	// decides.
	sameEpoch := m.Value == d.Registers.Epoch
	if sameEpoch && len(d.Registers.Sites) > 0 && !needsRecovery(d, m.Data) {
		reply(m.Fail(quorum.UpgradeClient("the registers have not lost their quorum, and need no recovery; nothing was changed")))
		return
	}
	s.host.Submit(m, reply)
}

// needsRecovery reports whether some shard has too few replicas on the surviving nodes, which the Data of a REGRECOVER lists. It
// returns true for invalid data, which leaves the refusal to the directory.
func needsRecovery(d *message.Directory, data []byte) bool {
	var survivors []message.NodeID
	if err := json.Unmarshal(data, &survivors); err != nil {
		return true
	}

	needed := registers.IntersectionSize // enough to meet every quorum, and so to have every completed write
	if d.Settings.Signed {
		needed = signed.Quorum
	}
	survives := func(m message.Member) bool {
		return slices.Contains(survivors, m.Node) && d.Node(m.Node).Incarnation == m.Incarnation
	}
	_, short := ring.ShardWithoutQuorum(d.Registers, needed, survives)
	return short
}
