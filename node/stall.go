package node

import (
	"fmt"
	"time"

	"dmalloc/internal/sys/stall"
	"dmalloc/message"
)

// rejectLate answers a request that may have waited here while this process stood still; nil if there is none to refuse. Nothing
// was done, and whoever still waits sends it again.
func (n *Node) rejectLate(m *message.Message, since stall.Moment) *message.Message {
	if !m.Op.Spec().NotLate || !n.stalls.Stood(since) {
		return nil
	}
	n.stats.Refused.Add(1)
	a := m.Answer(message.Unavailable, fmt.Sprintf("node %s was stalled, and the client may already have given up on this request; nothing was changed; send it again", n.cfg.ID))
	if m.Op == message.JOB || m.Op == message.JOBRUN {
		a.Value = message.JobLeft
	}
	return a
}

// onStall hears that this process stood still for a time.
func (n *Node) onStall(duration time.Duration, slept bool) {
	n.cfg.Log.Warn("process stalled (paused, host suspended, or starved of CPU); rejecting requests that arrived earlier", "for", duration.Round(time.Millisecond))
	n.transport.AfterGap(slept)
}
