package owner

import (
	"dmalloc/internal/core/company"
	"dmalloc/message"
)

// Scrub checks about the given number of bytes of the state, and advances at. It withdraws the replica if they are damaged. It
// reports whether the pass is over, as it also is if the state cannot be used. Raft is not involved, so an idle group stays idle.
func (r *Replica) Scrub(at *company.ScrubPosition, bytes int) (done bool) {
	if r.applyWatch.stuck.Load() { // it may never release its lock
		return true
	}
	err := r.machine.view(message.FoundByScrub, func(m Machine) { done = m.Scrub(at, bytes) })
	return done || err != nil
}
