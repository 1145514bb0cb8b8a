package chunkstore

import (
	"context"
	"errors"
	"io/fs"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"dmalloc/internal/sys/wait"
)

const (
	writeErrorPause = 50 * time.Millisecond
	corruptionPause = time.Second // longer, because Pebble searches the damaged block for a flipped bit at each attempt
)

// background receives the errors of Pebble's background work. Pebble repeats failed work at once, for as long as the disk is
// full or a table is damaged, so the listener also slows it down.
type background struct {
	flushErrors chan error         // for a caller that waits for a flush; capacity 1
	stop        context.CancelFunc // ends the pauses; call it before closing the database, which waits for them
}

// listen makes the background work of d, which is about to be opened with o, report to d and to the result.
func listen(o *pebble.Options, d *database) background {
	ctx, stop := context.WithCancel(context.Background())
	b := background{flushErrors: make(chan error, 1), stop: stop}
	// This scheduler differs from the default only in that it has no timer. A timer is needed only if the limit can rise.
	o.Experimental.CompactionScheduler = scheduler{pebble.NewConcurrencyLimitSchedulerWithNoPeriodicGrantingForTest(), d}

	// BackgroundError is not told where its error comes from, so it compares the error with those of the latest jobs.
	var flushErr, compactionErr atomic.Pointer[error]
	flushErr.Store(new(error))
	compactionErr.Store(new(error))
	o.EventListener.FlushEnd = func(info pebble.FlushInfo) { flushErr.Store(&info.Err) }
	o.EventListener.CompactionEnd = func(info pebble.CompactionInfo) { compactionErr.Store(&info.Err) }

	o.EventListener.BackgroundError = func(err error) {
		pause := writeErrorPause
		switch {
		case errors.Is(err, *flushErr.Load()):
			// A flush reads no file, so it can show no damage, except that the directory is gone.
			if errors.Is(err, fs.ErrNotExist) {
				_ = d.readError(err)
			}
			select {
			case b.flushErrors <- err:
			default:
			}
		case isDamage(err):
			_ = d.readError(err)
			if errors.Is(err, *compactionErr.Load()) {
				return // the scheduler starts no further compaction, and this one holds Pebble's mutex
			}
			pause = corruptionPause
		}
		wait.Sleep(ctx, pause)
	}
	return b
}

// scheduler starts no compaction in a damaged database. Pebble would repeat the one that fails without end.
type scheduler struct {
	pebble.CompactionScheduler
	d *database
}

func (s scheduler) Register(goroutines int, db pebble.DBForCompaction) {
	s.CompactionScheduler.Register(goroutines, compactionLimit{db, s.d})
}

// compactionLimit is what a scheduler sees of Pebble.
type compactionLimit struct {
	pebble.DBForCompaction
	d *database
}

// GetAllowedWithoutPermission returns the number of compactions that may run at a time.
func (l compactionLimit) GetAllowedWithoutPermission() int {
	if l.d.damaged() != nil {
		return 0
	}
	return l.DBForCompaction.GetAllowedWithoutPermission()
}
