package recovery

import (
	"context"
	"fmt"
	"slices"
	"sync"

	"dmalloc/internal/core/company"
	"dmalloc/internal/server/cluster/member"
	"dmalloc/internal/server/company/owner"
	"dmalloc/internal/server/service"
	"dmalloc/message"
)

// Host is what this package needs of its node.
type Host interface {
	service.Host

	// StartRecorded reports whether the cached directory records this start of the node.
	StartRecorded() bool
	// FreshDirectory reads the directory linearizably, and updates the node's copy.
	FreshDirectory(context.Context) (*message.Directory, error)
	// PeerState returns the failure detector's state of a node.
	PeerState(message.NodeID) member.State
	// Exited reports whether the launcher has reported that a node's process has exited.
	Exited(message.NodeID) bool
}

// Service tracks the generations of one node's replicas.
type Service struct {
	host        Host
	incarnation uint64

	unannounced unannouncedGenerations
	startErrors sync.Map // by replicaKey: the last error in saving, fetching or loading the replica's state, or nil
}

// replicaKey identifies a replica.
type replicaKey struct {
	company message.CompanyID
	replica uint64
}

// New returns the service for the given incarnation of a node.
func New(host Host, incarnation uint64) *Service {
	return &Service{host: host, incarnation: incarnation}
}

// SetStartError records the outcome of an attempt to save, fetch or load the state of a replica. err may be nil.
func (s *Service) SetStartError(id message.CompanyID, replica uint64, err error) {
	s.startErrors.Store(replicaKey{id, replica}, err)
}

// Founder returns this node's entry among the founders of c, or nil. The founders are the initial members of the company's current
// generation. Recovering or restoring a company starts a new generation: a new Raft group, which starts from an initial state.
func (s *Service) Founder(c *message.Company) *message.Founder {
	i := slices.IndexFunc(c.Founders, func(f message.Founder) bool {
		return f.Node == s.host.ID() && f.Incarnation == s.incarnation
	})
	if i < 0 {
		return nil
	}
	return &c.Founders[i]
}

// Unstarted returns the replicas with which this node has failed to found the current generations of these companies.
func (s *Service) Unstarted(companies ...message.Company) (all []message.ReplicaStatus) {
	for _, c := range companies {
		f := s.Founder(&c)
		r := s.host.Replica(c.ID)
		if f == nil || c.Owner(f.Replica) == nil { // this node is no founder, or its replica has been removed since
			continue
		}
		if started := r != nil && r.Replica >= f.Replica; started { // a later replica has a higher ID
			continue
		}
		if err, _ := s.startErrors.Load(replicaKey{c.ID, f.Replica}); err != nil {
			all = append(all, message.ReplicaStatus{
				Company: c.ID,
				Replica: f.Replica,
				State:   fmt.Sprintf("it failed to start, and keeps trying: %v", err),
			})
		}
	}
	return all
}

// InCurrentGeneration reports whether a local replica may act for its company. While this node was down, the company may have
// started a new generation without it. Several such nodes that restart together form a majority of the old generation: they would
// elect a leader and serve stale data. A replica therefore acts only after its node has seen a directory that records the current
// start, because that directory contains every decision from before the start. Replicas of the directory may always act: they are
// needed to answer this question, and company 0 never starts a new generation.
func (s *Service) InCurrentGeneration(r *owner.Replica) bool {
	if r.ID == 0 {
		return true
	}
	c := s.host.Directory().Company(r.ID)
	return s.host.StartRecorded() && c != nil && c.Generation <= r.Generation
}

// RejectReusedGeneration keeps a restore from issuing versions a second time. It returns true if it has refused m.
//
// Versions contain the generation that issued them. Normally a restore starts a generation above all that the company's versions
// contain. But if a release before data format 8 has restored another cluster's snapshot, the company can have versions of a
// generation that this cluster has yet to start.
//
// A restore begins by freezing each company's writes. If m is that freeze, and r has versions of the generation that the restore
// would start or a later one, this node makes the directory skip those generations, and refuses m. The client's next attempt
// then succeeds.
func (s *Service) RejectReusedGeneration(r *owner.Replica, m *message.Message, reply service.Reply) bool {
	// SnapHold is the freeze, which taking a snapshot uses too. Length is its time limit, and only a restore has none.
	if m.Op != message.SNAP || m.Value != message.SnapHold || m.Length != 0 {
		return false
	}

	var used uint64 // the generation of the newest version that the company has
	if err := service.View(r, func(c *company.Company) { used = c.VersionGeneration() }); err != nil {
		reply(m.Fail(err))
		return true
	}
	if used < s.host.Directory().NextGeneration(r.ID) {
		return false
	}

	// Slow runs the function in the background, and replies with its error.
	s.host.Slow(m, reply, service.QueryTimeout, func(ctx context.Context) (*message.Message, error) {
		// Ask the directory (company 0) to skip. The request for that is the one that cancels a restore, whose Length is the
		// lowest generation that the next restore may start.
		skip := message.New(message.RESTORE)
		skip.Value = message.RestoreCancel
		skip.Length = used + 1
		if _, err := s.host.Heap().RPC.Forward(ctx, 0, skip); err != nil {
			return nil, err
		}

		if _, err := s.host.FreshDirectory(ctx); err != nil { // for the next attempt
			return nil, err
		}
		return nil, message.Errorf(message.Stale, "company %s has already issued versions of generation %d; nothing was changed; try again", r.ID, used)
	})
	return true
}
