package chunkstore

import (
	"context"
	"log/slog"
	"sync"
	"time"

	"dmalloc/internal/sys/coalesce"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

const (
	fileCheckInterval = 5 * time.Second

	scrubRate = 8 << 20 // bytes a second
	// A scrub is followed by a pause of scrubPauseFactor times its duration. The pause is at least scrubInterval. If the store
	// has files that this process has not read, or has reason to doubt, the minimum is only suspectScrubDelay.
	scrubPauseFactor  = 20
	scrubInterval     = time.Hour
	suspectScrubDelay = 5 * time.Second
)

// Patrol is the periodic search for damage in a Store or a Ledger. It has no timers: the node's tick drives it. There are two
// searches: a check only looks for files that were changed or deleted, and a scrub reads everything. The store announces what they
// find, through its OnDamage. The zero value is ready for use.
type Patrol struct {
	mu        sync.Mutex // guards what follows
	checking  bool
	checkedAt time.Time

	scrubbing  bool
	scrubbedAt time.Time // when the last scrub ended, or the store was first seen
	scrubTook  time.Duration
}

// Patrolled is a Store or a Ledger.
type Patrolled interface {
	CheckFiles() error
	NeedsScrub() bool
	Scrub(pace func(bytes uint64) error) error
}

// PatrolHost is what a Patrol needs from its node.
type PatrolHost interface {
	Context() context.Context
	Log() *slog.Logger
	Go(f func()) bool // runs f in a goroutine; false if the node is stopping
}

// Tick starts the check and the scrub if they are due. It calls checkFailed if the check fails, whether or not for damage.
func (p *Patrol) Tick(host PatrolHost, s Patrolled, checkFailed func()) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.scrubbedAt.IsZero() {
		p.scrubbedAt = time.Now()
	}

	if !p.checking && time.Since(p.checkedAt) >= fileCheckInterval {
		p.checking = host.Go(func() { p.check(s, checkFailed) })
	}

	minPause := scrubInterval
	if s.NeedsScrub() {
		minPause = suspectScrubDelay
	}
	if !p.scrubbing && time.Since(p.scrubbedAt) >= max(minPause, scrubPauseFactor*p.scrubTook) {
		p.scrubbing = host.Go(func() { p.scrub(host, s) })
	}
}

// check looks for files that have been changed or deleted.
func (p *Patrol) check(s Patrolled, failed func()) {
	if s.CheckFiles() != nil {
		failed()
	}

	p.mu.Lock()
	defer p.mu.Unlock()
	p.checking = false
	p.checkedAt = time.Now()
}

// scrub reads the whole store, at a limited rate.
func (p *Patrol) scrub(host PatrolHost, s Patrolled) {
	ctx := host.Context()
	begin := time.Now()
	err := s.Scrub(scrubPace(ctx))
	took := time.Since(begin)
	if err != nil && ctx.Err() == nil {
		host.Log().Warn("scrubbing a store failed", "error", err)
		took = max(took, scrubInterval/scrubPauseFactor) // makes the next pause at least scrubInterval, even with suspect files
	}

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
