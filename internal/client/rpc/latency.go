package rpc

import (
	"context"
	"sync/atomic"
	"time"

	"dmalloc/internal/client/rtt"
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
func (cl *Client) RefreshSlack() {
	now := int64(coalesce.Now())
	last := cl.latency.asked.Swap(now)
	if last == 0 || time.Duration(now-last) < time.Second {
		return
	}

	m := message.New(message.TEST)
	m.Final = cl.Home()
	done := make(chan struct{})
	cancel := cl.Start(m.Final, m, func(reply *message.Message, err error) {
		if err == nil {
			cl.latency.learnSlack(reply)
		}
		close(done)
	})
	defer cancel()

	select {
	case <-done:
	case <-time.After(cl.Config.Attempt): // do not wait for a distant node: the round trip to it is already part of Slack
	}
}

// LivenessTimeout returns how long a node may be silent before the client tries another.
func (cl *Client) LivenessTimeout(n message.NodeID) time.Duration {
	return cl.latency.liveness.Get(n).Timeout(cl.Config.Attempt, rtt.Max) // derived from the round-trip time, within these bounds
}

// seemsResponsive reports whether a node was heard from just now, and usually replies quickly. It is then not asked for an ALIVE.
func (cl *Client) seemsResponsive(n message.NodeID, now time.Time) bool {
	justHeard := now.Sub(cl.Config.Carrier.Heard(n)) <= 50*time.Millisecond
	return justHeard && cl.latency.reply.Get(n).Mean() <= cl.Config.Attempt/2
}

// electionGrace returns how long a company may normally be leaderless after a failure: three minimum election timeouts.
func (cl *Client) electionGrace() time.Duration {
	s := cl.Directory().Settings
	return max(time.Second, 3*s.ElectionTimeout(), 3*cl.Slack())
}

// AssumeSlack sets the cluster's slack until a node reports it.
func (cl *Client) AssumeSlack(slack time.Duration) { cl.latency.slack.Store(int64(slack)) }

// Slack returns how much longer than usual any node may take to answer, because it is far away or the cluster is slow.
func (cl *Client) Slack() time.Duration { return cl.slackOf(message.NoNode) }

// slackOf is Slack for one node.
func (cl *Client) slackOf(n message.NodeID) time.Duration {
	switch carrier := cl.Config.Carrier.(type) {
	case slowLinks:
		ofWrites := time.Duration(cl.latency.slack.Load())
		return max(carrier.slack(n), ofWrites)
	case interface{ Slack() time.Duration }: // the carrier inside a node, which measures the slack itself
		return carrier.Slack()
	}
	return 0
}

// WithTimeout is context.WithTimeout for a limit that was chosen for a nearby cluster. It adds the [Client.Slack].
func (cl *Client) WithTimeout(ctx context.Context, limit time.Duration) (context.Context, context.CancelFunc) {
	return context.WithTimeout(ctx, max(limit, limit+cl.Slack())) // max guards against an overflow of the sum
}

// NodeTimeout returns how long a node may stay silent before an error blames it.
func (cl *Client) NodeTimeout(n message.NodeID) time.Duration {
	return max(cl.LivenessTimeout(n), cl.slackOf(n))
}

// LastHeard returns the time of a node's last sign of life.
func (cl *Client) LastHeard(n message.NodeID) time.Time { return cl.Config.Carrier.Heard(n) }
