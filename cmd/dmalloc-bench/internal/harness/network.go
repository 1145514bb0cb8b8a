package harness

import (
	"context"
	"fmt"
	"time"

	"dmalloc/cmd/dmalloc-bench/internal/compare"
	"dmalloc/cmd/dmalloc-bench/internal/peer"
)

// delayed measures a task on a server with added delays. The clients run next to its leader.
func (c *Comparison) delayed(ctx context.Context, s *peer.Server, t compare.Task, u compare.Unit) (compare.Sample, error) {
	leader, err := s.Leader(ctx)
	if err != nil {
		return compare.Sample{}, err
	}

	commit := s.Delays.Sync // the least time that a durable write can take
	if c.cfg.Replicas > 1 {
		commit += s.Delays.RoundTrip
	}
	o := s.Beside(leader, c.order(t, t.Work)) // an order whose clients reach the leader without delay
	o.Warmup += 5 * commit                    // so that a measurement has enough writes, however slow they are
	o.Length += 40 * commit

	syncsBefore := s.Delays.Syncs.Load()
	r, err := c.client(ctx, o)
	if err != nil {
		return compare.Sample{}, err
	}
	syncs := s.Delays.Syncs.Load() - syncsBefore

	// Check that the delays took effect. Each write must take at least the time commit, and one sync can cover at most the
	// writes that are in flight.
	if t.Writes() && r.Count > 0 {
		median := time.Duration(r.P50 * float64(time.Microsecond))
		if median < commit || syncs < int64(r.Count/t.InFlight) {
			return compare.Sample{}, fmt.Errorf(
				"the delays were not applied: %d writes had %d delayed syncs, and a median of %v; expected at least %v",
				r.Count, syncs, median, commit)
		}
	}

	sample := sampleOf(r, u)
	leaderAfter, err := s.Leader(ctx)
	sample.Measured = s.Measured // the round-trip and sync times that the delays really produce
	if leaderAfter != leader {
		sample.Warning = t.Peer + " changed its leader during a measurement"
	}
	return sample, err
}
