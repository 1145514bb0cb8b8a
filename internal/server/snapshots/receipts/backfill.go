package receipts

import (
	"cmp"
	"encoding/binary"
	"iter"
	"slices"
	"time"

	"golang.org/x/mod/sumdb/tlog"

	"dmalloc/internal/core/observe/health"
	"dmalloc/internal/core/snapshots/translog"
	"dmalloc/internal/server/company/owner"
	"dmalloc/internal/server/service"
	"dmalloc/internal/server/snapshots/chunkstore"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

// A node can lack leaves of a company in three ways:
//
//   - Its replica has started from a snapshot, which has only the right edge of the current tree.
//   - The company has trees of earlier generations, of which a snapshot has nothing. The node finds them by following the first
//     leaf of each tree to the tree before it (lineage).
//   - Its store was damaged, and has been replaced (store.go).
//
// The backfill loop need not know the reason. It gives the store the size and root of each tree, and the store finds the missing
// leaves, fetches them, and verifies them against that root.

const (
	backfillRetry = 2 * time.Second // delay after a failed backfill
	// storeDelay is how long a leaf may take from a replica's state to the store. Until then, it only seems to be missing.
	storeDelay = 100 * time.Millisecond
)

// backfillLoop fetches missing leaves from other nodes until the node stops.
func (l *Ledger) backfillLoop() {
	timer := time.NewTimer(time.Hour) // only for retries: a failure resets it
	defer timer.Stop()
	for {
		select {
		case <-l.host.Context().Done():
			return
		case <-l.wake:
		case <-timer.C:
		}
		if err := l.backfill(); err != nil && l.host.Context().Err() == nil {
			l.host.Log().Debug("fetch receipts", "error", err)
			timer.Reset(backfillRetry)
		}
	}
}

// backfill makes one attempt to fetch the missing leaves of each local replica. It records the outcomes in l.fetches, from which
// the method missing reports them to the node.
func (l *Ledger) backfill() error {
	if l.empty() { // this node has no store of leaves
		return nil
	}
	s, err := l.openStore()
	if err == nil {
		err = l.salvage(s)
	}
	if err != nil {
		l.noteFailure(err)
		return err
	}

	var failed error
	var complete []message.CompanyID
	for _, r := range l.host.Replicas() {
		loaded := r.Status().Applied > 0 // until then, its tree only seems to be empty
		err := l.fillCompany(s, r)
		if err == nil && loaded {
			complete = append(complete, r.ID)
		}

		l.fetchMu.Lock()
		if err != nil {
			lost := message.CodeOf(err) == message.Missing
			l.fetches[r.ID] = l.fetches[r.ID].After(err, lost) // counts the failure; lost means that no node has the leaves
			failed = err
		} else if len(l.wake) == 0 { // keep the entry if a wake-up is pending, because the company may have a new gap
			delete(l.fetches, r.ID)
		}
		l.fetchMu.Unlock()
	}
	if failed != nil {
		return failed
	}
	return l.discardSalvaged(complete)
}

// noteFailure records an error that keeps all companies from getting their missing leaves.
func (l *Ledger) noteFailure(err error) {
	l.fetchMu.Lock()
	defer l.fetchMu.Unlock()
	for id, f := range l.fetches {
		l.fetches[id] = f.After(err, false)
	}
}

// missing reports the companies whose leaves this node has yet to fetch.
func (l *Ledger) missing() (all []message.MissingCopies) {
	replicas := l.host.Replicas()
	l.fetchMu.Lock()
	defer l.fetchMu.Unlock()
	for _, r := range replicas {
		if f, lacks := l.fetches[r.ID]; lacks {
			all = append(all, message.MissingCopies{
				Items:     []string{"the receipts of company " + r.ID.String()},
				Companies: []message.CompanyID{r.ID},
				Error:     f.Error,
				Lost:      f.Lost,
			})
		}
	}
	return all
}

// fillCompany fetches the missing leaves of a replica's company, in its current tree and in those of earlier generations.
func (l *Ledger) fillCompany(s *chunkstore.Ledger, r *owner.Replica) (failed error) {
	head, _, err := treeHead(r)
	if err != nil {
		return err
	}
	for c := range lineage(s, head) {
		if !l.hasLeaves(c) {
			continue
		}
		err := l.fillTree(s, c)
		if message.CodeOf(err) == message.Missing && c == head && wait.Sleep(l.host.Context(), storeDelay) {
			err = l.fillTree(s, c)
		}
		failed = cmp.Or(failed, err)
	}
	if kept := l.salvaged; message.CodeOf(failed) == message.Missing && len(kept) > 0 {
		return message.Errorf(message.Missing, "%s", health.KeptStore(kept[len(kept)-1]))
	}
	return failed
}

// lineage yields the checkpoint c, and then the last checkpoint of each earlier generation, newest first. It finds each of them
// in the first leaf of the following generation, and stops at a tree whose first leaf is not stored or names no earlier tree.
func lineage(s *chunkstore.Ledger, c translog.Checkpoint) iter.Seq[translog.Checkpoint] {
	return func(yield func(translog.Checkpoint) bool) {
		for yield(c) {
			first, _ := s.Leaf(treeOf(c), 0) // nil if the leaf is missing, which then fails to parse
			link, err := translog.ParseAfter(first)
			if err != nil {
				return
			}
			c = link.Before
		}
	}
}

func treeOf(c translog.Checkpoint) chunkstore.Tree {
	return chunkstore.Tree{Company: c.Origin.Company, Generation: c.Origin.Generation}
}

// fillTree durably fetches the missing leaves of a checkpoint's tree. The error has the code Missing only if all nodes have
// answered, and none has them.
func (l *Ledger) fillTree(s *chunkstore.Ledger, c translog.Checkpoint) error {
	var sources []chunkstore.LeafSource
	for _, node := range service.Peers(l.host.Directory(), l.host.ID(), c.Origin.Company) {
		sources = append(sources, peerTree{l.host, node, c})
	}
	return s.Complete(treeOf(c), c.Size, c.Root, sources)
}

// peerTree is another node's copy of a checkpoint's tree. It implements chunkstore.LeafSource.
type peerTree struct {
	host       service.Host
	node       message.NodeID
	checkpoint translog.Checkpoint
}

// ask sends a request about the tree.
func (p peerTree) ask(op message.Op, q message.TreeRequest) (*message.Message, error) {
	ctx, cancel := wait.Within(p.host.Context(), service.QueryTimeout)
	defer cancel()
	m := message.New(op)
	m.Company = p.checkpoint.Origin.Company
	q.Generation = p.checkpoint.Origin.Generation
	q.Size = uint64(p.checkpoint.Size)
	message.Set(m, q)
	return p.host.Heap().RPC.AskNode(ctx, p.node, m)
}

func (p peerTree) Extends(old int64) (proof tlog.TreeProof, err error) {
	a, err := p.ask(message.PROVE, message.TreeRequest{OldSize: uint64(old)})
	if err != nil {
		return nil, err
	}
	if len(a.Data)%tlog.HashSize != 0 {
		return nil, message.Errorf(message.Corrupt, "node %s sent a truncated proof", p.node)
	}
	for h := range slices.Chunk(a.Data, tlog.HashSize) {
		proof = append(proof, tlog.Hash(h))
	}
	return proof, nil
}

func (p peerTree) Leaves(from int64) (all [][]byte, err error) {
	a, err := p.ask(message.LEAVES, message.TreeRequest{Leaf: uint64(from)})
	if err != nil {
		return nil, err
	}

	// Each leaf is preceded by its length.
	for b := a.Data; len(b) > 0; {
		size, n := binary.Uvarint(b)
		if n <= 0 || size > uint64(len(b)-n) {
			return nil, message.Errorf(message.Corrupt, "node %s sent truncated leaves", p.node)
		}
		end := n + int(size)
		all = append(all, b[n:end])
		b = b[end:]
	}
	if len(all) == 0 {
		return nil, message.Errorf(message.Missing, "node %s does not have leaf %d of company %s", p.node, from, p.checkpoint.Origin.Company)
	}
	return all, nil
}
