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

func (s *Service) outage() quorum.Outage {
	return quorum.NewOutage(s.host.Directory(), s.host.DeadOrUnknown)
}

// WithDetourConfig wraps the reply to a DIRECTORY. While an outage strands the clients that ignore sites, their directory has a detour
// configuration. They can then reach every register, and do not report a quorum as lost.
func (s *Service) WithDetourConfig(from transport.Peer, m *message.Message, reply service.Reply) service.Reply {
	if m.Op != message.DIRECTORY || from.Layouts == nil || !s.host.Serving() || !s.outage().MayStrandOldClients() {
		return reply
	}

	return func(a *message.Message) {
		if a.Op != message.OK || a.Status != message.Done {
			reply(a)
			return
		}

		own := *a
		started := s.host.Go(func() {
			ctx, cancel := wait.Within(s.host.Context(), layoutProbeTimeout)
			defer cancel()
			if from.Layouts.Predates(ctx) {
				s.insertDetourConfig(&own)
			}
			reply(&own)
		})
		if !started {
			reply(a)
		}
	}
}

// insertDetourConfig changes the reply to a DIRECTORY, even if the client already has the directory's epoch.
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

// handleChange serves REGCHANGE, which a client may have planned in a detour configuration.
func (s *Service) handleChange(m *message.Message, reply service.Reply) {
	request := m.RegChangeRequest()
	if !request.Planned {
		request.Epoch = quorum.TrueEpoch(request.Epoch)
		message.Set(m, request)
	}
	s.host.Submit(m, reply)
}

// handleRecover serves REGRECOVER. Only a client that ignores sites plans a recovery although every shard has enough replicas
// left. It would make the missing nodes delete their registers for nothing.
func (s *Service) handleRecover(m *message.Message, reply service.Reply) {
	d := s.host.Directory()
	plannedHere := m.Value == d.Registers.Epoch // otherwise the directory decides
	if plannedHere && len(d.Registers.Sites) > 0 && !needsRecovery(d, m.Data) {
		reply(m.Fail(quorum.UpgradeClient("the registers have not lost their quorum, and need no recovery; nothing was changed")))
		return
	}
	s.host.Submit(m, reply)
}

// needsRecovery reports whether some shard has too few replicas on the nodes in the Data of a REGRECOVER. The directory refuses
// invalid data.
func needsRecovery(d *message.Directory, data []byte) bool {
	var survivors []message.NodeID
	if err := json.Unmarshal(data, &survivors); err != nil {
		return true
	}

	needed := registers.IntersectionSize
	if d.Settings.Signed {
		needed = signed.Quorum
	}
	survives := func(m message.Member) bool {
		return slices.Contains(survivors, m.Node) && d.Node(m.Node).Incarnation == m.Incarnation
	}
	_, short := ring.ShardWithoutQuorum(d.Registers, needed, survives)
	return short
}
