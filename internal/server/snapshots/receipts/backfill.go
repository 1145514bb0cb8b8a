package receipts

import (
	"context"
	"encoding/binary"
	"errors"
	"time"

	"dmalloc/internal/server/service"
	"dmalloc/internal/server/snapshots/chunkstore"
	"dmalloc/message"
)

const backfillRetry = 2 * time.Second // delay after a failed backfill

// backfillLoop fetches missing leaves from other nodes until the node stops.
func (l *Ledger) backfillLoop() {
	timer := time.NewTimer(time.Hour)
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

func (l *Ledger) backfill() error {
	if l.empty() {
		return nil
	}
	s, err := l.openStore()
	if err != nil {
		return err
	}
	gaps, err := s.Gaps()
	for _, g := range gaps {
		err = errors.Join(err, l.fillGap(s, g))
	}
	return err
}

// fillGap fills a gap from the first node that has the leaves.
func (l *Ledger) fillGap(s *chunkstore.Ledger, g chunkstore.Gap) error {
	err := error(message.Errorf(message.Missing, "no other node has the receipts of company %s", g.Company))
	for _, to := range service.Peers(l.host.Directory(), l.host.ID(), g.Company) {
		if err = s.Fill(g, func(from int64) ([][]byte, error) { return l.fetchLeaves(to, g, from) }); err == nil || l.host.Context().Err() != nil {
			return err
		}
	}
	return err
}

// fetchLeaves fetches the next batch of a gap's leaves from a node.
func (l *Ledger) fetchLeaves(to message.NodeID, g chunkstore.Gap, from int64) (all [][]byte, err error) {
	ctx, cancel := context.WithTimeout(l.host.Context(), service.QueryTimeout)
	defer cancel()
	m := message.New(message.LEAVES)
	m.Company = g.Company
	message.Set(m, message.TreeRequest{Generation: g.Generation, Size: uint64(g.To), Leaf: uint64(from)})
	a, err := l.host.Heap().Ask(ctx, to, m)
	if err != nil {
		return nil, err
	}
	for b := a.Data; len(b) > 0; {
		size, n := binary.Uvarint(b)
		if n <= 0 || size > uint64(len(b)-n) {
			return nil, message.Errorf(message.Corrupt, "node %s sent truncated leaves", to)
		}
		all, b = append(all, b[n:n+int(size)]), b[n+int(size):]
	}
	if len(all) == 0 {
		return nil, message.Errorf(message.Missing, "node %s does not have leaf %d of company %s", to, from, g.Company)
	}
	return all, nil
}
