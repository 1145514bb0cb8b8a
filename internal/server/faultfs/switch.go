package faultfs

import (
	"fmt"
	"sync/atomic"
	"syscall"
	"time"
)

// Disk is asked before a disk is used. *Switch is one, and a nil *Switch is a healthy one.
type Disk interface {
	BeforeWrite(n int) error // n bytes are to be written, or 0: a file or directory is to be made
	BeforeSync() error       // what was written is to be made durable; may wait
}

// ErrFull is what a disk says that is full by command.
var ErrFull = fmt.Errorf("%w (injected fault; run `heal` to end it)", syscall.ENOSPC)

// Switch breaks and heals a disk at run time. The zero value is a healthy disk; any goroutine may use it.
type Switch struct {
	current atomic.Pointer[faultState] // nil: healthy
}

var _ Disk = (*Switch)(nil)

// condition is what is wrong with a disk. A new one replaces it and closes over.
type faultState struct {
	full      bool
	syncDelay time.Duration
	replaced  chan struct{}
}

// Set makes the disk full or not, and every sync longer by slow. What waits in a sync goes on at once.
func (s *Switch) Set(full bool, slow time.Duration) {
	var c *faultState
	if full || slow > 0 {
		c = &faultState{full, slow, make(chan struct{})}
	}
	if old := s.current.Swap(c); old != nil {
		close(old.replaced)
	}
}

// State is what Set has set.
func (s *Switch) State() (full bool, slow time.Duration) {
	if c := s.load(); c != nil {
		return c.full, c.syncDelay
	}
	return false, 0
}

func (s *Switch) load() *faultState {
	if s == nil {
		return nil
	}
	return s.current.Load()
}

// BeforeWrite refuses with ErrFull while the disk is full (FAULTFS1).
func (s *Switch) BeforeWrite(int) error {
	if c := s.load(); c != nil && c.full {
		return ErrFull
	}
	return nil
}

// BeforeSync waits while the disk is slow (FAULTFS2). It does not fail.
func (s *Switch) BeforeSync() error {
	if c := s.load(); c != nil && c.syncDelay > 0 {
		t := time.NewTimer(c.syncDelay)
		defer t.Stop()
		select {
		case <-t.C:
		case <-c.replaced:
		}
	}
	return nil
}
