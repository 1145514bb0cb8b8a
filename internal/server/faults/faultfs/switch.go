package faultfs

import (
	"fmt"
	"sync/atomic"
	"syscall"
	"time"
)

// Disk is consulted before each write and sync, and may fail or delay it. *Switch implements it; a nil *Switch is healthy.
type Disk interface {
	BeforeWrite(n int) error // n is the size of the write, or 0 for the creation of a file or directory
	BeforeSync() error       // may block
}

// ErrFull is the error of an injected full disk.
var ErrFull = fmt.Errorf("%w (injected fault; run `heal` to end it)", syscall.ENOSPC)

// Switch injects and clears disk faults at run time. The zero value is a healthy disk. It is safe for concurrent use.
type Switch struct {
	current atomic.Pointer[faultState] // nil while the disk is healthy
}

var _ Disk = (*Switch)(nil)

// faultState is an immutable set of active faults. Set closes replaced when it installs another one.
type faultState struct {
	full      bool
	syncDelay time.Duration
	replaced  chan struct{}
}

// Set makes the disk full or not, and delays every sync by slow. Syncs that are being delayed continue immediately.
func (s *Switch) Set(full bool, slow time.Duration) {
	var c *faultState
	if full || slow > 0 {
		c = &faultState{full: full, syncDelay: slow, replaced: make(chan struct{})}
	}
	if old := s.current.Swap(c); old != nil {
		close(old.replaced)
	}
}

// State returns the arguments of the last Set.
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

// BeforeWrite returns ErrFull while the disk is full (FAULTFS1).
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
