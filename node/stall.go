package node

import (
	"fmt"
	"time"

	"dmalloc/internal/sys/stall"
	"dmalloc/message"
)

// A stall is a time in which this process did not run, for example because it was paused. A request that waited through a stall
// may be one that its client has given up. Some operations (Spec.NotLate) do harm if they run after the client's later requests.

// rejectLate returns a refusal if m is such an operation, and the process has stalled after since, the earliest time at which m
// can have arrived. Otherwise it returns nil. A refused request has no effect, and a client that is still waiting resends it.
func (n *Node) rejectLate(m *message.Message, since stall.Moment) *message.Message {
	if !m.Op.Spec().NotLate || !n.stalls.StalledSince(since) {
		return nil
	}
	n.stats.Refused.Add(1)
	a := m.Answer(message.Unavailable, fmt.Sprintf("node %s was stalled, and the client may already have given up on this request; nothing was changed; send it again", n.cfg.ID))
	if m.Op == message.JOB || m.Op == message.JOBRUN {
		a.Value = message.JobAbandoned // tells the client that another node can run the job
	}
	return a
}

// onStall is called after the process has been stalled. slept says that the whole machine was suspended.
func (n *Node) onStall(duration time.Duration, slept bool) {
	n.cfg.Log.Warn("process stalled (paused, host suspended, or starved of CPU); rejecting requests that arrived earlier", "for", duration.Round(time.Millisecond))
	n.transport.AfterStall(slept)
}
