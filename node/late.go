package node

import (
	"fmt"
	"time"

	"dmalloc/internal/sys/stall"
	"dmalloc/message"
)

// tooLate answers a request that may have waited here while this process stood still; nil if there is none to refuse. Nothing
// was done, and whoever still waits sends it again.
func (n *Node) tooLate(m *message.Message, since stall.Moment) *message.Message {
	if !m.Op.Spec().NotLate || !n.gap.Stood(since) {
		return nil
	}
	n.stats.Refused.Add(1)
	a := m.Answer(message.Unavailable, fmt.Sprintf("node %s stood still, and this request may have waited for longer than its client; nothing was done, send it again", n.cfg.ID))
	if m.Op == message.JOB || m.Op == message.JOBRUN {
		a.Value = message.JobLeft
	}
	return a
}

// stood hears that this process stood still for a time.
func (n *Node) stood(long time.Duration, slept bool) {
	n.cfg.Log.Warn("the process stood still: it was stopped, its machine slept, or there was no processor for it; requests from before are refused", "for", long.Round(time.Millisecond))
	n.transport.AfterGap(slept)
}
