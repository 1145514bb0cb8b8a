package controlplane

import (
	"fmt"
	"slices"
	"time"

	"dmalloc/client/control"
	"dmalloc/internal/client/membership"
	"dmalloc/internal/core/cluster/ring"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

const (
	// pruneAfter is how long a node without data may be down before it is removed. The failure detector keeps that time in
	// memory, so a restart of the directory's leader can only delay a removal.
	pruneAfter = 24 * time.Hour
	pruneRetry = 10 * time.Second // after a round that has left an obsolete node in place
)

// obsolete returns the nodes that the cluster can forget, each with the reason (CONTROLPLANE3). lost has the nodes that have been
// down for longer than --replace-after, and for how long. Such a node is obsolete if it holds no replica, and either a live node
// has taken over its address or it has been down for pruneAfter.
func obsolete(d *message.Directory, lost map[message.NodeID]time.Duration) map[message.NodeID]string {
	all := map[message.NodeID]string{}
	for id, down := range lost {
		if n := d.Node(id); n == nil || n.Gone || n.Leaving || ring.HasReplica(d, id) {
			continue
		}
		next, replaced := ring.Successor(d, id) // a node that joined later, and has the same address
		if _, alsoLost := lost[next]; replaced && !alsoLost {
			all[id] = fmt.Sprintf("node %s has taken over its address", next)
		} else if down >= pruneAfter {
			all[id] = fmt.Sprintf("it has been down for %d hours", int(down.Hours()))
		}
	}
	return all
}

// tick has the directory's leader remove obsolete nodes.
func (s *Service) tick() {
	if r := s.host.Replica(0); r == nil || !r.Leads() || s.pruning.Load() { // company 0 is the directory
		return
	}
	all := obsolete(s.host.Directory(), s.cfg.Lost())
	if len(all) == 0 {
		return
	}

	s.pruning.Store(true)
	s.host.Go(func() { // it fails only when the node stops
		defer s.pruning.Store(false)
		if !s.prune(all) {
			wait.Sleep(s.host.Context(), pruneRetry) // pruning stays set meanwhile, so ticks start no new round
		}
	})
}

// prune starts the removal of the given nodes, except those that a launcher manages. It reports whether it did so for all.
func (s *Service) prune(nodes map[message.NodeID]string) (all bool) {
	ctx, cancel := wait.Within(s.host.Context(), directoryTimeout)
	defer cancel()
	launched, err := s.cfg.Launcher().States(ctx) // the nodes that the launcher manages
	// Unsupported means that there is no launcher to ask. After any other error, a launcher may exist and manage these nodes.
	if err != nil && !s.cfg.Standalone && message.CodeOf(err) != message.Unsupported {
		return false
	}

	all = true
	for id, why := range nodes {
		if slices.ContainsFunc(launched, func(n control.Node) bool { return n.ID == id }) {
			all = false
			continue
		}
		if err := membership.Dismiss(ctx, s.host.Heap().RPC, id); err != nil { // records in the directory that the node is leaving
			s.host.Log().Warn("failed to remove a replaced node", "node", id, "error", err)
			return false
		}
		s.host.Log().Info("removing a replaced node", "node", id, "reason", why)
	}
	_, err = s.host.Heap().RPC.Decided(ctx) // so that the next tick sees the removals
	return all && err == nil
}
