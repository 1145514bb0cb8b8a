package repair

import (
	"cmp"
	"context"
	"time"

	"dmalloc/internal/core/company"
	"dmalloc/internal/sys/coalesce"
	"dmalloc/internal/sys/wait"
)

const (
	// scrubInterval is the least time between the starts of two passes. Thresholds.ScrubMS overrides it.
	scrubInterval = 30 * time.Second
	// scrubStep is how many bytes are checked while a replica's read lock is held, and so bounds the delay of a write.
	scrubStep = 128 << 10
	// scrubBurst is how many bytes are checked at each coalesce.Beat. That makes 1.17 GiB in a minute.
	scrubBurst = 2 << 20
)

// scrubLoop checks all replicas again and again, until the node stops. A node with little data wakes once for each pass, at a
// time at which its other timers fire too.
func (s *Service) scrubLoop() {
	ctx := s.host.Context()
	configured := time.Duration(s.host.Directory().Settings.Thresholds.ScrubMS) * time.Millisecond
	interval := cmp.Or(configured, scrubInterval)

	next := time.Now().Add(coalesce.Until(interval))
	for wait.Sleep(ctx, time.Until(next)) && ctx.Err() == nil {
		next = time.Now().Add(coalesce.Until(interval))
		s.scrub(ctx)
	}
}

// scrub makes one pass over all replicas.
func (s *Service) scrub(ctx context.Context) {
	checked := 0 // since the last pause; a replica's last step does not count, because it is usually short
	for _, r := range s.host.Replicas() {
		var at company.ScrubPosition
		for !r.Scrub(&at, scrubStep) {
			checked += scrubStep
			if checked < scrubBurst {
				continue
			}
			checked = 0
			if !wait.Sleep(ctx, coalesce.Until(coalesce.Beat)) {
				return
			}
		}
	}
}
