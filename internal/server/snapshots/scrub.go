package snapshots

import (
	"context"
	"fmt"
	"os"
	"path/filepath"

	"dmalloc/internal/core/snapshots/image"
	"dmalloc/internal/server/service"
	"dmalloc/message"
)

// handleCheck serves CHECK.
func (s *Service) handleCheck(m *message.Message, reply service.Reply) {
	service.Query(s.host, m, reply, untilDone, func(ctx context.Context) (any, error) { return s.scrub(ctx, string(m.Data)) })
}

// scrub verifies all local chunks of a snapshot, and repairs damaged ones from other nodes.
func (s *Service) scrub(ctx context.Context, id string) (c message.Checked, err error) {
	c.Node = s.host.ID()
	if s.neverUsed() {
		return c, nil
	}
	st, err := s.openStore()
	if message.CodeOf(err) == message.Corrupt {
		c.Anew = true
		return c, s.resetStore(ctx, err)
	}
	if err != nil {
		return c, err
	}
	others := s.peerSource(ctx, s.host.Directory(), 0)
	c.Pieces, err = st.Check(ctx, snapshotPrefix+id, func(name image.Name) error {
		p, err := others.Get([]image.Name{name})
		if code := message.CodeOf(err); code == message.Missing || code == message.Corrupt {
			c.Lost++
			return nil
		}
		if err == nil {
			err = st.Repair(name, p[0])
		}
		if err == nil {
			c.Mended++
		}
		return err
	})
	if message.CodeOf(err) == message.Corrupt { // the index is damaged, not just chunks
		c.Anew = true
		return c, s.resetStore(ctx, err)
	}
	return c, err
}

// resetStore empties a store whose index is corrupt, so that reconcile fetches everything again. It refuses unless
// other nodes hold every snapshot in full (SNAPSHOTS3).
func (s *Service) resetStore(ctx context.Context, why error) error {
	all, err := s.host.Heap().KeptElsewhere(ctx, s.host.ID())
	if err != nil {
		return err
	}
	for _, k := range all {
		if k.Copies < 1 {
			return message.Errorf(message.Corrupt, "node %s cannot repair its snapshots, because the reachable nodes have no complete copy of %.8s; check `status` for unreachable nodes, or remove the snapshot with `snap rm %.8s`: %v", s.host.ID(), k.ID, k.ID, why)
		}
	}
	s.storeMu.Lock()
	if s.opened != nil {
		err = s.opened.Clear()
	} else {
		err = os.RemoveAll(filepath.Join(s.host.Dir(), storeDir))
	}
	s.storeMu.Unlock()
	if err != nil {
		return fmt.Errorf("discard corrupt snapshots: %w", err)
	}
	s.host.Log().Warn("this node's snapshots were corrupt; fetching them from other nodes", "error", why)
	s.triggerReconcile()
	return nil
}
