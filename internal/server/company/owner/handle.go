package owner

import (
	"errors"
	"io"
	"sync/atomic"

	sm "github.com/lni/dragonboat/v4/statemachine"
)

// machineHandle is Dragonboat's reference to a machine, to which it forwards all calls. Dragonboat's worker pools keep pointers
// to stopped replicas, and each of those would keep a whole state in memory. Close therefore clears the handle's pointer, so
// that the machine can be garbage collected.
type machineHandle struct{ open atomic.Pointer[machine] }

func (c *machine) handle() sm.IConcurrentStateMachine {
	h := new(machineHandle)
	h.open.Store(c)
	return h
}

func (h *machineHandle) Update(entries []sm.Entry) ([]sm.Entry, error) {
	if c := h.open.Load(); c != nil {
		return c.Update(entries)
	}
	return entries, nil // the replica has stopped, so the entries are ignored
}

// Lookup is Dragonboat's read path, which is unused: reads go through Replica.Read.
func (h *machineHandle) Lookup(any) (any, error) { return nil, errors.ErrUnsupported }

func (h *machineHandle) PrepareSnapshot() (any, error) {
	if c := h.open.Load(); c != nil {
		return c.PrepareSnapshot()
	}
	return nil, nil // Dragonboat would panic at an error here, so SaveSnapshot refuses instead
}

func (h *machineHandle) SaveSnapshot(s any, w io.Writer, files sm.ISnapshotFileCollection, done <-chan struct{}) error {
	if c := h.open.Load(); c != nil {
		return c.SaveSnapshot(s, w, files, done)
	}
	return sm.ErrSnapshotStopped
}

func (h *machineHandle) RecoverFromSnapshot(r io.Reader, files []sm.SnapshotFile, done <-chan struct{}) error {
	if c := h.open.Load(); c != nil {
		return c.RecoverFromSnapshot(r, files, done)
	}
	return sm.ErrSnapshotStopped
}

func (h *machineHandle) Close() error {
	if c := h.open.Swap(nil); c != nil {
		return c.Close()
	}
	return nil
}
