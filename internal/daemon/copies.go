package daemon

import (
	"context"
	"slices"
	"time"

	"dmalloc/client"
	"dmalloc/internal/core/cluster/founding"
	"dmalloc/internal/server/cluster/discovery"
	"dmalloc/message"
)

// This file keeps an outdated copy of a data directory, such as a restored backup, from running as a node. Such a copy lacks the
// votes and writes that the original recorded later.
//
// The cluster's directory refuses a start whose boot number does not increase. But that is not enough under a service manager:
// every restart raises the copy's number, until it has overtaken the original's. So a node also stores the last boot number that
// it has announced. If the cluster has recorded a later one, the node has run from other files since, and these are outdated
// (DAEMON5).
//
// For example, a backup is made after start 3, and the original goes on to start 5. The restored backup still has Announced 3. It
// sees that the cluster has recorded start 5, sets Outdated, and never runs again.
//
// The comparison is made twice: with the peers' copies of the directory before the ports open (refuseCopy), and again just before
// the node announces its start (beforeAnnouncing).

// starts is the part of join.json that distinguishes a data directory from its older copies. It is embedded in membership, so
// its fields appear below as those of s.me, this node's membership.
type starts struct {
	Boot      uint64 `json:"boot,omitempty"`      // the boot number of the last start without a launcher
	Announced uint64 `json:"announced,omitempty"` // the last boot number that may have been sent to the directory
	Outdated  bool   `json:"outdated,omitempty"`  // the cluster has recorded a start that these files did not announce

	current uint64 // the boot number of this run
}

// next returns the starts for a new run. boot is the number of the last start according to identity.json, which the node itself
// writes at every start, with or without a launcher.
func (s starts) next(boot uint64) starts {
	// If the two files disagree, a launcher or an early release ran the node last. Those do not maintain Announced, so assume
	// that they announced their last start.
	if s.Boot != boot {
		s.Announced = boot
	}
	s.current = boot + 1
	return s
}

// stragglerTime is how long a starting node waits for other peers after one member has answered.
const stragglerTime = 300 * time.Millisecond

// refuseCopy asks the peers that are up whether this node runs elsewhere, or has run with newer files. It is called before the
// ports are open, so that nodes which start together do not wait for each other.
func (s *standalone) refuseCopy(ctx context.Context) error {
	if s.me.Outdated {
		return s.outdatedError()
	}

	prober, addresses, err := s.knownPeers()
	if err != nil {
		return err
	}
	for _, a := range s.askMembers(ctx, prober, addresses) {
		n := a.Report.Node // the node that has answered
		if n.ID == s.me.ID && n.Incarnation == s.me.Incarnation {
			return message.Errorf(message.InvalidArgument,
				"%s holds the files of node %s, which is already running at %s; do not copy a data directory, but start a new node with an empty one",
				s.Node.Dir, n.ID, a.Address)
		}
		for _, recorded := range a.Report.Recorded { // the nodes as that member's directory has them
			if err := s.compare(recorded); err != nil {
				return err
			}
		}
	}
	return nil
}

// knownPeers returns the addresses at which a member may find the others, and a prober with its credentials.
func (s *standalone) knownPeers() (discovery.Prober, []string, error) {
	own, err := s.certificate(s.me.ID) // nil if the cluster has no certificates
	if err != nil {
		return discovery.Prober{}, nil, err
	}
	prober := discovery.Prober{TLS: client.Options{Certs: own}.TLS(), Guard: s.portGuard(), Keys: s.keys()}
	addresses := slices.Concat(s.seeds(), s.me.Known) // from the command line, and from the last run
	slices.Sort(addresses)
	return prober, slices.Compact(addresses), nil
}

// askMembers probes the addresses concurrently, and returns the answers of this cluster's members.
func (s *standalone) askMembers(
	ctx context.Context,
	prober discovery.Prober,
	addresses []string,
) (members []founding.Answer) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	answers := make(chan founding.Answer, len(addresses))
	for _, address := range addresses {
		go func() { answers <- prober.Probe(ctx, address) }() // the loop below waits for it
	}

	for range addresses {
		a := <-answers
		isMember := a.Report != nil && a.Report.Cluster == s.me.Settings.Cluster
		if !isMember {
			continue
		}
		members = append(members, a)
		if len(members) == 1 { // after the first member has answered, give the others only a short time
			stragglers := time.AfterFunc(stragglerTime, cancel)
			defer stragglers.Stop()
		}
	}
	return members
}

// compare checks one node's entry in the directory against these files. It fails if the entry is for this node, and has a later
// start than the files have announced. It then also marks the files as outdated, so that every later start fails too.
func (s *standalone) compare(recorded message.Node) error {
	s.mu.Lock()
	own := message.Node{ID: s.me.ID, Incarnation: s.me.Incarnation, Boot: s.me.Announced}
	s.mu.Unlock()

	sameNode := recorded.ID == own.ID && !recorded.Gone
	outdated := sameNode && discovery.Compare(recorded, own) > 0 // a later incarnation, or a later boot number
	if !outdated {
		return nil
	}

	if err := s.update(func(m *membership) { m.Outdated = true }); err != nil {
		s.Log.Warn("failed to mark the data directory as outdated", "error", err)
	}
	return s.outdatedError()
}

// beforeAnnouncing implements node.Config.CheckLastStart. It refuses outdated files, and otherwise saves the boot number that the
// node is about to announce.
func (s *standalone) beforeAnnouncing(recorded message.Node) error {
	if err := s.compare(recorded); err != nil {
		return err
	}
	return s.update(func(m *membership) {
		m.Boot = m.current
		m.Announced = m.current
	})
}

func (s *standalone) outdatedError() error {
	return message.Errorf(message.Corrupt, "%s is an older copy of the files of node %s: the node has since run from another copy, so this one may lack acknowledged writes; "+
		"use its newest data directory, or start it with an empty one to copy the data from the other nodes", s.Node.Dir, s.me.ID)
}
