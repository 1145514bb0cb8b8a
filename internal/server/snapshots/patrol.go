package snapshots

import (
	"context"
	"sync"
	"time"

	"dmalloc/internal/server/snapshots/chunkstore"
	"dmalloc/internal/sys/coalesce"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

const (
	fileCheckInterval = 5 * time.Second

	scrubRate = 8 << 20 // bytes a second
	// A scrub reads all chunks to find damage. It is followed by a pause of scrubPauseFactor times its duration. The pause is at
	// least scrubInterval. If the store has suspect files, which make snapshots slower, the minimum is only suspectScrubDelay.
	scrubPauseFactor  = 20
	scrubInterval     = time.Hour
	suspectScrubDelay = 5 * time.Second
)

// patrol is the state of the periodic search for damage (SNAPSHOTS9). It has no timers: the node's tick drives it. There are two
// searches: a check only looks for files that were changed or deleted, and a scrub reads every chunk.
type patrol struct {
	mu        sync.Mutex // guards what follows
	checking  bool
	checkedAt time.Time

	scrubbing  bool
	scrubbedAt time.Time // when the last scrub ended, or the store was first seen
	scrubTook  time.Duration
}

// runPatrol starts the check and the scrub if they are due. When either finds damage, the store triggers a reconciliation, which
// repairs it.
func (s *Service) runPatrol() {
	st := s.storeIfOpen()
	if st == nil {
		return
	}

	p := &s.patrol
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.scrubbedAt.IsZero() {
		p.scrubbedAt = time.Now()
	}

	if !p.checking && time.Since(p.checkedAt) >= fileCheckInterval {
		p.checking = s.host.Go(func() { s.checkFiles(st) }) // false if the node is stopping
	}

	minPause := scrubInterval
	if st.NeedsScrub() {
		minPause = suspectScrubDelay
	}
	if !p.scrubbing && time.Since(p.scrubbedAt) >= max(minPause, scrubPauseFactor*p.scrubTook) {
		p.scrubbing = s.host.Go(func() { s.scrubStore(st) })
	}
}

// storeIfOpen returns the store, or nil if it is not open yet. It does not block.
func (s *Service) storeIfOpen() *chunkstore.Store {
	if !s.storeMu.TryLock() {
		return nil
	}
	defer s.storeMu.Unlock()
	return s.opened
}

// checkFiles looks for files of the store that have been changed or deleted.
func (s *Service) checkFiles(st *chunkstore.Store) {
	if err := st.CheckFiles(); err != nil {
		s.triggerReconcile() // which meets the same error, and reports it
	}

	p := &s.patrol
	p.mu.Lock()
	defer p.mu.Unlock()
	p.checking = false
	p.checkedAt = time.Now()
}

// scrubStore reads all chunks of the store, at a limited rate.
func (s *Service) scrubStore(st *chunkstore.Store) {
	ctx := s.host.Context()
	begin := time.Now()
	err := st.Scrub(scrubPace(ctx))
	took := time.Since(begin)
	if err != nil && ctx.Err() == nil {
		s.host.Log().Warn("scrubbing the snapshots failed", "error", err)
		took = max(took, scrubInterval/scrubPauseFactor) // makes the next pause at least scrubInterval, even with suspect files
	}

	p := &s.patrol
	p.mu.Lock()
	defer p.mu.Unlock()
	p.scrubbing = false
	p.scrubbedAt = time.Now()
	p.scrubTook = took
}

// scrubPace returns the function that the store calls before each read of a scrub. After every scrubRate bytes, the function
// sleeps until the next full second. That limits the rate, and lets it wake up together with the node's other timers.
func scrubPace(ctx context.Context) func(bytes uint64) error {
	var spent uint64
	return func(bytes uint64) error {
		spent += max(bytes, message.PageSize) // a short read costs the disk as much as a page
		if spent > scrubRate {
			spent -= scrubRate
			wait.Sleep(ctx, coalesce.Until(time.Second))
		}
		return ctx.Err()
	}
}
