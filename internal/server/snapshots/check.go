package snapshots

import (
	"context"
	"fmt"
	"os"
	"path/filepath"

	"dmalloc/internal/core/snapshots/image"
	"dmalloc/internal/server/service"
	"dmalloc/internal/server/snapshots/chunkstore"
	"dmalloc/message"
)

// handleCheck serves CHECK, the request of `snap check`. m.Data is the snapshot's ID.
func (s *Service) handleCheck(m *message.Message, reply service.Reply) {
	service.Query(s.host, m, reply, untilDone, func(ctx context.Context) (any, error) {
		return s.check(ctx, string(m.Data))
	})
}

// check reads the index and all local chunks of a snapshot, and repairs damaged ones from other nodes, or else from the heap.
func (s *Service) check(ctx context.Context, id string) (c message.Checked, err error) {
	c.Node = s.host.ID()
	if s.neverUsed() { // this node has no store
		return c, nil
	}

	st, err := s.checkedStore()
	if err == nil {
		err = st.VerifyIndex()
	}
	if err == nil {
		err = s.checkChunks(ctx, st, id, &c)
	}
	if err == nil && c.Lost > 0 { // no other node has some of the damaged chunks
		err = s.recheckWithHeap(ctx, st, id, &c)
	}
	if message.CodeOf(err) == message.Corrupt { // the index is damaged, not just chunks
		c.Anew = true // tells the client that the node fetches everything again
		return c, s.resetStore(ctx, st, err)
	}
	return c, err
}

// checkChunks reads the local chunks of a snapshot, and repairs damaged ones from other nodes. It counts the chunks in c: Pieces
// were read, Mended were repaired, and Lost could not be repaired because no other node has them.
func (s *Service) checkChunks(ctx context.Context, st *chunkstore.Store, id string, c *message.Checked) (err error) {
	others := s.peerSource(ctx, s.host.Directory(), noPreferredCompany)
	// The store calls the function for each damaged chunk.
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
	return err
}

// recheckWithHeap rebuilds lost chunks from the data of this node's replicas (the heap). It then checks the snapshot again, and
// counts the chunks that are no longer lost as repaired.
func (s *Service) recheckWithHeap(ctx context.Context, st *chunkstore.Store, id string, c *message.Checked) error {
	if err := s.repairFromHeap(st); err != nil {
		return err
	}
	lost := c.Lost
	c.Lost = 0
	err := s.checkChunks(ctx, st, id, c)
	c.FromHeap = lost - min(lost, c.Lost)
	c.Mended += c.FromHeap
	return err
}

// resetStore empties a store whose index is corrupt, so that reconcile fetches everything again. Unless other nodes hold
// every snapshot in full, it sets the store aside instead (SNAPSHOTS3). st is nil if the store could not be opened.
func (s *Service) resetStore(ctx context.Context, st *chunkstore.Store, why error) error {
	// Have the other nodes read their copies, so that the counts below include only intact ones.
	if err := s.host.Heap().VerifySnapshots(ctx, message.AllSnapshots); err != nil {
		return err
	}
	all, err := s.host.Heap().KeptElsewhere(ctx, s.host.ID()) // each snapshot, with the number of its copies on other nodes
	if err != nil {
		return err
	}
	for _, k := range all {
		if k.Copies < 1 {
			return s.setAside(st, why)
		}
	}

	s.storeMu.Lock()
	defer s.storeMu.Unlock()
	switch {
	case s.opened != st: // it has been replaced meanwhile
		return nil
	case st != nil:
		err = st.Clear()
	default:
		err = os.RemoveAll(filepath.Join(s.host.Dir(), storeDir))
	}
	if err != nil {
		return fmt.Errorf("discard corrupt snapshots: %w", err)
	}
	s.host.Log().Warn("this node's snapshots were corrupt; fetching them from other nodes", "error", why)
	s.triggerReconcile()
	return nil
}
