package receipts

import (
	"cmp"
	"encoding/binary"
	"iter"
	"time"

	"dmalloc/internal/core/snapshots/translog"
	"dmalloc/internal/server/company/owner"
	"dmalloc/internal/server/service"
	"dmalloc/internal/server/snapshots/chunkstore"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

// A node can lack leaves of a company in two ways, and the backfill loop fetches both kinds from other nodes:
//
//   - Its replica has started from a snapshot, which has only the right edge of the current tree. The store then records the
//     missing leaves as a gap.
//   - The company has trees of earlier generations, of which a snapshot has nothing. No gap is recorded for those. The node finds
//     them by following the first leaf of each tree to the tree before it (lineage).
//
// The store checks the fetched leaves against the gap's Merkle root, and fails with Corrupt if they do not produce it.

const backfillRetry = 2 * time.Second // delay after a failed backfill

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
	if err != nil {
		return err
	}

	var failed error
	for _, r := range l.host.Replicas() {
		err := l.fillCompany(s, r)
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
	return failed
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

// fillCompany fetches the missing leaves of a replica's company. It first fills the recorded gaps. If that succeeds, it completes
// the trees of earlier generations.
func (l *Ledger) fillCompany(s *chunkstore.Ledger, r *owner.Replica) error {
	gaps, err := s.Gaps()
	head, _ := treeHead(r) // the checkpoint of the replica's current tree
	for _, g := range gaps {
		if g.Company != r.ID {
			continue
		}
		failed := l.fillGap(s, g)

		// Compatibility: older programs could record a gap with the root of another cluster's tree, so the fetched leaves do not
		// match it. Find this cluster's checkpoint of the gap's generation, and retry with its root and size.
		for c := range lineage(s, head) {
			wrongRoot := message.CodeOf(failed) == message.Corrupt
			sameTree := c.Origin.Cluster == l.cluster && c.Origin.Generation == g.Generation
			coversGap := c.Size >= g.To
			if wrongRoot && sameTree && coversGap && c.Root != g.Root {
				failed = l.fillGap(s, chunkstore.Gap{Tree: g.Tree, From: g.From, To: c.Size, Root: c.Root})
			}
		}
		err = cmp.Or(failed, err)
	}

	// Complete the trees of the earlier generations.
	for c := range lineage(s, head) {
		if err != nil || c.Origin == head.Origin { // do nothing after a failure, and skip the current tree
			continue
		}
		g := chunkstore.Gap{Tree: treeOf(c), To: c.Size, Root: c.Root}
		g.From, err = s.Size(g.Tree, g.To) // the first leaf after those that are stored
		if err == nil && g.From < g.To {
			err = l.fillGap(s, g)
		}
	}
	return err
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

// fillGap durably fills a gap from the first node that has the leaves. The error has the code Missing only if all nodes have
// answered, and none has them.
func (l *Ledger) fillGap(s *chunkstore.Ledger, g chunkstore.Gap) error {
	failed := error(message.Errorf(message.Missing, "no other node has the receipts of company %s", g.Company))
	for _, to := range service.Peers(l.host.Directory(), l.host.ID(), g.Company) {
		err := s.Fill(g, func(from int64) ([][]byte, error) {
			return l.fetchLeaves(to, g, from)
		})
		if err == nil {
			return s.Sync()
		}
		if message.CodeOf(err) != message.Missing {
			failed = err
		}
	}
	return failed
}

// fetchLeaves fetches the next batch of a gap's leaves from a node.
func (l *Ledger) fetchLeaves(to message.NodeID, g chunkstore.Gap, from int64) (all [][]byte, err error) {
	ctx, cancel := wait.Within(l.host.Context(), service.QueryTimeout)
	defer cancel()
	m := message.New(message.LEAVES)
	m.Company = g.Company
	message.Set(m, message.TreeRequest{Generation: g.Generation, Size: uint64(g.To), Leaf: uint64(from)})

	a, err := l.host.Heap().Ask(ctx, to, m)
	if err != nil {
		return nil, err
	}

	// Each leaf is preceded by its length.
	for b := a.Data; len(b) > 0; {
		size, n := binary.Uvarint(b)
		if n <= 0 || size > uint64(len(b)-n) {
			return nil, message.Errorf(message.Corrupt, "node %s sent truncated leaves", to)
		}
		end := n + int(size)
		all = append(all, b[n:end])
		b = b[end:]
	}
	if len(all) == 0 {
		return nil, message.Errorf(message.Missing, "node %s does not have leaf %d of company %s", to, from, g.Company)
	}
	return all, nil
}
