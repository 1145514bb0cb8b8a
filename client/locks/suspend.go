package locks

import "time"

const (
	// clockCheck is how often a client that holds locks looks for a suspend of the machine.
	clockCheck = 250 * time.Millisecond
	// maxLag is how far the handles' timers may fall behind the uptime. A handle's context ends a tenth of its TTL early, and
	// maxLag is half of that margin for the shortest TTL.
	maxLag = MinTTL / marginShare / 2
)

// suspendDetector notices that Go's timers have stood still, as they do while the machine is suspended. A client has one for all its
// handles, so a held lock costs nothing between its renewals. shared.mu guards it.
type suspendDetector struct {
	timer *time.Timer   // runs while there are handles
	since time.Time     // when all handles' timers were last known to be right
	was   time.Duration // the uptime then
}

// add registers a handle, before it sets its timer. The caller holds s.mu.
func (s *shared) add(h *Handle) {
	s.handles[h] = struct{}{}
	if len(s.handles) > 1 {
		return // the detector is already running
	}

	s.suspend.was = s.uptime.Exact()
	s.suspend.since = time.Now()
	if s.suspend.timer == nil {
		s.suspend.timer = time.AfterFunc(clockCheck, s.checkSuspend)
	}
	s.suspend.timer.Reset(clockCheck)
}

// remove unregisters a handle, and stops the detector after the last one.
func (s *shared) remove(h *Handle) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.handles, h)
	if len(s.handles) == 0 {
		s.suspend.timer.Stop()
	}
}

// checkSuspend corrects the timers of all handles if the uptime has run ahead of them.
func (s *shared) checkSuspend() {
	s.mu.Lock()
	defer s.mu.Unlock()
	d := &s.suspend

	// The uptime is read first, so that a pause between the two readings does not hide a later suspend.
	uptime := s.uptime.Exact()
	now := time.Now()
	elapsed := uptime - d.was
	elapsedForTimers := now.Sub(d.since) // Go's monotonic clock, which stops during a suspend
	if elapsed-elapsedForTimers > maxLag {
		d.was = uptime
		d.since = now
		for h := range s.handles {
			h.wake() // checks the lock's expiry by the uptime, and sets the handle's timer again
		}
	}

	if len(s.handles) > 0 {
		d.timer.Reset(clockCheck)
	}
}
