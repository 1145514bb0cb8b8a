package client

// snapshotClient holds the methods that Heap gets from package snapshots.
type snapshotClient struct{}

// bindSnapshots connects snapshotClient to h. from is the Heap that h is derived from, or nil.
func (h *Heap) bindSnapshots(from *Heap) { h.snapshotClient = snapshotClient{} }
