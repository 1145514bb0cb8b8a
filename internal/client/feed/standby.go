package feed

import (
	"context"
	"time"

	"dmalloc/message"
)

// An owner buffers a company's recent changes only while somebody polls it. If the polled owner fails, its replacement would
// lack them. The client therefore sends the other owners, the standbys, an occasional request that keeps their buffers alive.

// standbyInterval is how often the owners that are not being polled are asked to keep their buffers. An owner drops its buffer
// 15 seconds after the last request.
const standbyInterval = 5 * time.Second

// standbys holds the last request to each owner that buffers a company's changes in case of a failover.
type standbys map[message.NodeID]standby

type standby struct {
	sent   time.Time
	cancel func()
}

// renew sends a request to each owner, other than the polled one, that has had none for standbyInterval. It does not wait for the
// replies, so an unreachable owner delays nothing.
func (all standbys) renew(s *Source, q Request, polled message.NodeID) {
	for n, last := range all {
		if time.Since(last.sent) >= standbyInterval {
			last.cancel()
			delete(all, n)
		}
	}

	q.Cursor = 0 // the owner replies at once, and without changes
	for _, n := range s.Owners(q) {
		if _, ok := all[n]; !ok && n != polled {
			all[n] = standby{
				sent:   time.Now(),
				cancel: s.Client.Start(n, q.message(n, 0), ignoreReply),
			}
		}
	}
}

func (all standbys) cancel() {
	for _, last := range all {
		last.cancel()
	}
}

// findBuffer looks for an owner that has buffered the changes, after a failover. failed is the owner that stopped working, and
// asked is its replacement, whose reply gap says that it lacks the changes. findBuffer returns the first other owner that has
// them, and that owner's reply. If there is none, it returns asked and gap.
func (s *Source) findBuffer(
	ctx context.Context,
	q Request,
	asked message.NodeID,
	gap *message.Message,
	failed message.NodeID,
) (message.NodeID, *message.Message) {
	for _, n := range s.Owners(q) {
		if n == asked || n == failed {
			continue
		}
		a, err := s.Fetch(ctx, n, q)
		if err == nil && !a.FeedReply().Gap {
			return n, a
		}
	}
	return asked, gap
}
