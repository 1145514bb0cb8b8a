package receipts

import (
	"context"
	"encoding/binary"
	"time"

	"golang.org/x/mod/sumdb/tlog"

	"dmalloc/internal/core/snapshots/translog"
	"dmalloc/internal/server/company/owner"
	"dmalloc/internal/server/service"
	"dmalloc/internal/server/snapshots/chunkstore"
	"dmalloc/message"
)

// maxLeaves is the limit on the size of a tree, as in package translog.
const maxLeaves = 1 << 62

// signTimeout bounds how long SIGN waits for the replica to apply the requested entry.
const signTimeout = time.Second

// handleSign serves SIGN, once the local replica has applied the entry that the request names.
func (l *Ledger) handleSign(m *message.Message, reply service.Reply) {
	r := l.host.Replica(m.Company)
	if r == nil || m.Company == 0 { // the directory has no receipts
		l.host.Redirect(m, reply)
		return
	}
	if r.Status().Applied >= m.Index { // m.Index is the log entry that the checkpoint must include
		reply(l.sign(r, m))
		return
	}

	// The replica is behind. Wait for it in the background, because a handler must not block.
	l.host.Slow(m, reply, signTimeout, func(ctx context.Context) (*message.Message, error) {
		for r.Status().Applied < m.Index {
			select {
			case <-time.After(time.Millisecond):
			case <-ctx.Done():
				return nil, message.Errorf(message.Unavailable, "node %s has not applied entry %d of company %s yet; try again", l.host.ID(), m.Index, m.Company)
			}
		}
		return l.sign(r, m), nil
	})
}

// sign signs the current checkpoint, or the earlier one that m names (RECEIPTS1).
func (l *Ledger) sign(r *owner.Replica, m *message.Message) *message.Message {
	index := r.Status().Applied // read first, so that the tree is at least as new as the index
	now, _, err := treeHead(r)  // the current checkpoint
	if err != nil {
		return m.Fail(err)
	}
	q := m.TreeRequest()
	isCurrent := q.Generation == now.Origin.Generation && q.Size == uint64(now.Size)
	if q.Size != 0 && !isCurrent { // size 0 asks for the current checkpoint
		c, err := l.pastCheckpoint(now, m)
		if err != nil {
			return m.Fail(err)
		}
		now = c
	}
	if now.Size == 0 {
		return m.Answer(message.Missing, "company "+m.Company.String()+" has no receipts yet; run `set receipts on`, then make a change")
	}

	signed, err := translog.Sign(now, l.key)
	if err != nil {
		return m.Fail(err)
	}
	a := m.Answer(message.Done, "")
	a.Index = index
	a.Data = signed
	message.Set(a, message.SignReply{Generation: now.Origin.Generation, Size: uint64(now.Size)})
	return a
}

// pastCheckpoint computes, from the stored hashes, the checkpoint for the size and generation that a SIGN names. now is the
// current checkpoint.
func (l *Ledger) pastCheckpoint(now translog.Checkpoint, m *message.Message) (translog.Checkpoint, error) {
	q := m.TreeRequest()
	sameGeneration := now.Origin.Generation == q.Generation
	inFuture := q.Generation > now.Origin.Generation || (sameGeneration && q.Size > uint64(now.Size))
	if inFuture || l.empty() { // empty: this node has stored no leaf
		return now, message.Errorf(message.Missing, "company %s has %d receipts in generation %d, but the request is for a tree of %d in generation %d", m.Company, now.Size, now.Origin.Generation, q.Size, q.Generation)
	}

	s, err := l.openStore()
	if err != nil {
		return now, err
	}
	tree := chunkstore.Tree{Company: m.Company, Generation: q.Generation}
	c := translog.Checkpoint{
		Origin: translog.Origin{Cluster: l.cluster, Company: m.Company, Generation: q.Generation},
		Size:   int64(q.Size),
	}
	// The size of an earlier generation's tree is known only from the stored leaves.
	if !sameGeneration {
		last, err := s.Size(tree, maxLeaves)
		if err != nil {
			return now, err
		}
		if c.Size > last {
			return now, message.Errorf(message.Missing, "node %s has only %d receipts of generation %d of company %s, not %d", l.host.ID(), last, q.Generation, m.Company, c.Size)
		}
	}
	c.Root, err = tlog.TreeHash(c.Size, s.Hashes(tree))
	return c, err
}

// handleProve serves PROVE. If the request has an OldSize, the reply proves that the tree of q.Size leaves extends the tree of
// that size (a consistency proof). Otherwise it proves that leaf q.Leaf is in the tree (an inclusion proof), and the leaf
// follows.
func (l *Ledger) handleProve(m *message.Message, reply service.Reply) {
	l.serveFromStore(m, reply, func(s *chunkstore.Ledger, tree chunkstore.Tree, a *message.Message) error {
		q := m.TreeRequest()
		if q.OldSize > 0 {
			if q.OldSize > q.Size || q.Size > maxLeaves {
				return message.Errorf(message.InvalidArgument, "a tree with %d leaves cannot extend one with %d", q.Size, q.OldSize)
			}
			path, err := tlog.ProveTree(int64(q.Size), int64(q.OldSize), s.Hashes(tree))
			a.Data = appendHashes(nil, path)
			a.Size = uint64(len(a.Data))
			return err
		}

		if q.Leaf >= q.Size || q.Size > maxLeaves {
			return message.Errorf(message.InvalidArgument, "leaf %d is out of range for a tree with %d leaves", q.Leaf, q.Size)
		}
		path, err := tlog.ProveRecord(int64(q.Size), int64(q.Leaf), s.Hashes(tree))
		if err != nil {
			return err
		}
		text, err := s.Leaf(tree, int64(q.Leaf))
		a.Data = appendHashes(nil, path)
		a.Size = uint64(len(a.Data)) // the length of the proof, which the leaf follows
		a.Data = append(a.Data, text...)
		return err
	})
}

func appendHashes(b []byte, all []translog.Hash) []byte {
	for _, h := range all {
		b = append(b, h[:]...)
	}
	return b
}

// handleLeaves serves LEAVES: as many of the leaves from q.Leaf up to q.Size as fit into one message, each after its length.
func (l *Ledger) handleLeaves(m *message.Message, reply service.Reply) {
	l.serveFromStore(m, reply, func(s *chunkstore.Ledger, tree chunkstore.Tree, a *message.Message) error {
		q := m.TreeRequest()
		for i := q.Leaf; i < q.Size && i < maxLeaves; i++ {
			text, err := s.Leaf(tree, int64(i))
			if err != nil && a.Value == 0 { // not even the first leaf could be read
				return err
			}
			if err != nil || len(a.Data)+binary.MaxVarintLen64+len(text) > message.MaxData {
				break
			}
			a.Data = binary.AppendUvarint(a.Data, uint64(len(text)))
			a.Data = append(a.Data, text...)
			a.Value++ // the number of leaves
		}
		return nil
	})
}

// storeQuery fills in the answer a from the stored leaves and hashes of a tree.
type storeQuery func(s *chunkstore.Ledger, tree chunkstore.Tree, a *message.Message) error

// serveFromStore replies to m with the result of f. It runs f in the background, because f reads the disk.
func (l *Ledger) serveFromStore(m *message.Message, reply service.Reply, f storeQuery) {
	l.host.Slow(m, reply, service.QueryTimeout, func(context.Context) (*message.Message, error) {
		if l.empty() {
			return nil, message.Errorf(message.Missing, "node %s has no receipts of company %s", l.host.ID(), m.Company)
		}
		s, err := l.openStore()
		if err != nil {
			return nil, err
		}
		a := m.Answer(message.Done, "")
		tree := chunkstore.Tree{Company: m.Company, Generation: m.TreeRequest().Generation}
		salvaging := l.isSalvageDue() // read first, because the salvage may end during f
		err = f(s, tree, a)
		// Missing would say that the leaves are not coming, and Corrupt that they are beyond repair.
		if err != nil && (s.Damage() != nil || (salvaging && message.CodeOf(err) == message.Missing)) {
			return nil, message.Errorf(message.Unavailable, "node %s is repairing its store of receipts; try again", l.host.ID())
		}
		return a, err
	})
}
