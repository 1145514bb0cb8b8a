package owner

import (
	"errors"
	"io/fs"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"dmalloc/internal/sys/wait"
)

// A leader lease must outlast two round trips to be of use. On a slow network, it therefore grows with the election timeout, and
// followers must make longer promises not to vote (see leaseGuard). Each node measures its own election timeout, so nodes may
// disagree. These rules keep leases safe nevertheless:
//
//	OWNER20  A follower that confirms a ReadIndex puts the duration of the lease that its promise covers, in milliseconds, in the
//	     unused field LogTerm. 0 means the configured duration. The leader takes the shortest that it received during the ReadIndex.
//	OWNER21  A node makes longer promises only while longPromisesFile exists. If it finds that file when it starts, OWNER13
//	     applies for the longest promise.
//	OWNER22  A lease ends before a membership change is proposed. After two changes, a majority could consist of replicas that
//	     have made only short promises.

const (
	maxLease         = 2 * time.Second // unless the configured lease is longer; it delays elections after a restart (OWNER21)
	longPromisesFile = "long-promises"
	longPromisesIdle = 30 * time.Second // the file is removed after this long without a longer promise
)

// wantedLease returns the duration of a lease that suits the measured latency of a shard. 0 means the configured duration.
func (h *Host) wantedLease(shard uint64) time.Duration {
	id, _ := splitShard(shard)
	r := h.Replica(id)
	if r == nil {
		return 0
	}

	electionTimeout := h.cfg.Latency.Timeouts(r.lead.Load().node).Usual
	return min(leaseDuration(electionTimeout), maxLease).Truncate(time.Millisecond)
}

// madeLongPromises reports whether the previous process may have made long promises. If the file cannot be checked, it assumes
// so.
func (h *Host) madeLongPromises() bool {
	_, err := h.disk.inner.Stat(filepath.Join(h.cfg.Dir, longPromisesFile))
	return !errors.Is(err, fs.ErrNotExist)
}

// longPromisesLoop keeps longPromisesFile for as long as the guard asks for it (OWNER21). If the file cannot be written, leases stay
// short.
func (h *Host) longPromisesLoop() {
	path := filepath.Join(h.cfg.Dir, longPromisesFile)
	for h.ctx.Err() == nil {
		select {
		case <-h.guard.longWanted: // the guard would like to make a longer promise
		case <-h.ctx.Done():
			return
		}

		created := h.disk.touch(path) == nil
		h.guard.allowLong(created)
		// Keep allowing longer promises until the guard has not asked for one during a whole period.
		for wait.Sleep(h.ctx, longPromisesIdle) && len(h.guard.longWanted) > 0 {
			<-h.guard.longWanted
		}

		// The file must stay until the last longer promise has expired.
		h.guard.allowLong(false)
		if wait.Sleep(h.ctx, promiseFor(maxLease)) {
			_ = h.disk.inner.Remove(path) // a leftover only delays an election
		}
	}
}

// touch durably creates an empty file in the node's directory. A failure does not stop the node.
func (s *diskGuard) touch(path string) error {
	f, err := s.inner.Create(path)
	if err != nil {
		return err
	}
	if err := errors.Join(f.Sync(), f.Close()); err != nil {
		return err
	}

	dir, err := s.inner.OpenDir(s.dir)
	if err != nil {
		return err
	}
	return errors.Join(dir.Sync(), dir.Close())
}

// leaseOffers tracks the shortest lease that followers have offered during each ReadIndex in progress (OWNER20).
type leaseOffers struct {
	mu       sync.Mutex
	shortest []*time.Duration // one for each ReadIndex
}

// collect starts tracking the offers for one ReadIndex. The function that it returns stops that, and returns the shortest offer,
// or wanted if that is shorter. The variable wanted itself holds the minimum, which add lowers through a pointer.
func (o *leaseOffers) collect(wanted time.Duration) (stop func() time.Duration) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.shortest = append(o.shortest, &wanted)
	return func() time.Duration {
		o.mu.Lock()
		defer o.mu.Unlock()
		o.shortest = slices.DeleteFunc(o.shortest, func(d *time.Duration) bool { return d == &wanted })
		return wanted
	}
}

// add records a follower's offer of a lease of ms milliseconds. It must be called before Raft gets the message.
func (o *leaseOffers) add(ms uint64) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for _, d := range o.shortest {
		*d = min(*d, time.Duration(ms)*time.Millisecond)
	}
}
