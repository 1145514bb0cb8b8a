package wait

import "sync/atomic"

// SingleTask runs at most one background task at a time. It is for work that is triggered repeatedly, such as by a tick, and may
// still be running from the last time. The zero value is idle.
type SingleTask struct {
	running atomic.Bool
}

// Start runs task in the background, unless the previous task is still running. In that case task is dropped, not queued.
//
// spawn must either run its argument in a new goroutine and return true, or return false, as a node does when it is stopping.
func (s *SingleTask) Start(spawn func(func()) bool, task func()) {
	if !s.running.CompareAndSwap(false, true) {
		return
	}

	started := spawn(func() {
		defer s.running.Store(false)
		task()
	})
	if !started {
		s.running.Store(false)
	}
}

// Running reports whether a task has been started and has not returned yet.
func (s *SingleTask) Running() bool { return s.running.Load() }
