package keywatch

import (
	"dmalloc/internal/client/kv"
	"dmalloc/internal/core/tables/fanout"
	"dmalloc/internal/sys/wait"
)

// Notifier signals that one key may have changed.
type Notifier struct {
	// C receives a value after each put, removal or expiry of the key, and whenever a change may have been missed. Signals
	// that have not been received yet count as one. A renewal of the key's deadline or a move to another company is not a change.
	C <-chan struct{}

	hub   *Hub
	table *table // nil after Close
	key   string
	wake  chan struct{} // the sending side of C
	order uint64        // fanout.Change.Order of the newest change that was heard; it is greater for later changes
	held  bool          // see Held
}

// Notify starts a Notifier for a stored key. No change that follows the call goes unsignalled, so the caller reads or tries to
// change the key afterwards, and then waits. The caller must call Close.
func (h *Hub) Notify(s *kv.Schema, key []byte) *Notifier {
	n := &Notifier{hub: h, key: string(key), wake: make(chan struct{}, 1)}
	n.C = n.wake

	h.mu.Lock()
	defer h.mu.Unlock()
	n.table = h.retain(s)
	if n.table.notifiers[n.key] == nil {
		n.table.notifiers[n.key] = map[*Notifier]bool{}
	}
	n.table.notifiers[n.key][n] = true
	return n
}

// Held reports whether the newest change that was heard set the key, and none can have been missed since. C will then signal the
// key's removal, so a caller that waits for it need not read the key.
func (n *Notifier) Held() bool {
	n.hub.mu.Lock()
	defer n.hub.mu.Unlock()
	return n.held
}

// Close stops the signals.
func (n *Notifier) Close() {
	n.hub.mu.Lock()
	defer n.hub.mu.Unlock()
	t := n.table
	if t == nil {
		return
	}

	delete(t.notifiers[n.key], n)
	if len(t.notifiers[n.key]) == 0 {
		delete(t.notifiers, n.key)
	}
	n.table = nil
	n.hub.release(t)
}

// notify signals a change to the notifiers of its key. h.mu must be held.
func (t *table) notify(c *fanout.Change) {
	for n := range t.notifiers[c.Key] {
		if c.Order() > n.order { // after a move, the old company's feed may lag
			n.order = c.Order()
			n.held = c.Version != 0 // a removal has version 0
		}
		wait.Signal(n.wake)
	}
}

// notifyAll signals that changes may have been missed. h.mu must be held.
func (t *table) notifyAll() {
	for _, all := range t.notifiers {
		for n := range all {
			n.held = false
			wait.Signal(n.wake)
		}
	}
}
