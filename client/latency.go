package client

import (
	"sync/atomic"
	"time"

	"dmalloc/client/internal/rtt"
	"dmalloc/internal/core/cluster/timing"
	"dmalloc/internal/sys/coalesce"
	"dmalloc/message"
)

// latencies holds the client's estimates of the latency to each node.
type latencies struct {
	liveness rtt.Table    // from a request to the first sign of life: the network round trip
	reply    rtt.Table    // from a request to its reply: the round trip plus the leader's work
	slack    atomic.Int64 // a time.Duration: how much longer than usual the cluster says that its writes may take
	asked    atomic.Int64 // when RefreshSlack was last called, by coalesce.Now
}

// learnSlack takes the slack from the reply to a TEST.
func (l *latencies) learnSlack(reply *message.Message) {
	slack := time.Duration(reply.Index) * time.Millisecond // in this reply, Index is the slack in milliseconds
	l.slack.Store(int64(min(slack, timing.MaxTimeout)))
}

// RefreshSlack asks the home node for the cluster's current slack, if the last call was at least a second ago. The cluster may
// have become slow during such a pause, without any request noticing. The first call asks nothing: Dial has just learned the
// slack.
func (c caller) RefreshSlack() {
	now := int64(coalesce.Now())
	last := c.h.latency.asked.Swap(now)
	if last == 0 || time.Duration(now-last) < time.Second {
		return
	}

	m := message.New(message.TEST)
	m.Final = c.Home()
	done := make(chan struct{})
	cancel := c.h.start(m.Final, m, func(reply *message.Message, err error) {
		if err == nil {
			c.h.latency.learnSlack(reply)
		}
		close(done)
	})
	defer cancel()

	select {
	case <-done:
	case <-time.After(c.h.cfg.Attempt): // do not wait for a distant node: the round trip to it is already part of Slack
	}
}

// nodeTimeout returns how long a node may be silent before the client tries another.
func (h *Heap) nodeTimeout(n message.NodeID) time.Duration {
	return h.latency.liveness.Get(n).Timeout(h.cfg.Attempt, rtt.Max) // derived from the round-trip time, within these bounds
}

// seemsResponsive reports whether a node was heard from just now, and usually replies quickly. It is then not asked for an ALIVE.
func (h *Heap) seemsResponsive(n message.NodeID, now time.Time) bool {
	justHeard := now.Sub(h.cfg.Carrier.Heard(n)) <= 50*time.Millisecond
	return justHeard && h.latency.reply.Get(n).Mean() <= h.cfg.Attempt/2
}

// electionGrace returns how long a company may normally be leaderless after a failure: three minimum election timeouts.
func (h *Heap) electionGrace() time.Duration {
	s := h.directory().Settings
	return max(time.Second, 3*s.ElectionTimeout(), 3*caller{h}.Slack(message.NoNode))
}
