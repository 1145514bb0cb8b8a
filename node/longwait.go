package node

import (
	"log/slog"
	"time"
)

// A starting node retries without a limit, because the other nodes may start at any time. So that an operator can tell such a wait
// from a fault, the node logs why its last attempt failed.

const (
	firstWaitReport    = 10 * time.Second // longer than an election, or the start of the other nodes, usually takes
	waitReportInterval = 30 * time.Second
)

// longWait logs the failures of one retry loop, but only after a while, and then rarely.
type longWait struct {
	log        *slog.Logger
	began      time.Time
	nextReport time.Time
}

// beginWait returns a longWait for a loop that waits for goal.
func (n *Node) beginWait(goal string) *longWait {
	now := time.Now()
	return &longWait{log: n.cfg.Log.With("for", goal), began: now, nextReport: now.Add(firstWaitReport)}
}

// failed records why an attempt has failed.
func (w *longWait) failed(reason any) {
	now := time.Now()
	if now.Before(w.nextReport) {
		return
	}
	w.nextReport = now.Add(waitReportInterval)
	w.log.Warn("the node is still waiting", "waited", now.Sub(w.began).Round(time.Second), "reason", reason)
}
