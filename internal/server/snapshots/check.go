package snapshots

import (
	"context"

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

	setAside := len(s.oldStores())
	st, err := s.checkedStore()
	c.Anew = len(s.oldStores()) > setAside // the opening has found damage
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
		return c, s.replaceStore(st, err)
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
