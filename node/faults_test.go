package node

import (
	"log/slog"
	"testing"
	"time"

	"dmalloc/election"
	"dmalloc/internal/core/faults"
	"dmalloc/internal/server/cluster/latency"
	"dmalloc/internal/server/observe/raftstate"
	"dmalloc/internal/server/observe/statuswatch"
	"dmalloc/internal/transport"
	"dmalloc/message"
)

// SetFaults replaces the previous faults, and clears those that the new view lacks.
func TestSetFaults(t *testing.T) {
	link, err := transport.New(transport.Config{Self: 1})
	if err != nil {
		t.Fatal(err)
	}
	defer link.Close()
	n := &Node{latency: latency.New(latency.Config{}), cfg: Config{ID: 1, Settings: message.Settings{Nodes: 3}, Log: slog.New(slog.DiscardHandler)}, transport: link, statusWatch: statuswatch.New(nil, statuswatch.Config{})}
	n.raftState = raftstate.New(host{n}, raftstate.Config{Dir: t.TempDir(), Now: n.now, Slack: n.latency.Slack})
	n.SetFaults(faults.View{DiskFull: true, DiskSlow: time.Second, Clock: time.Hour, Links: map[message.NodeID]faults.Link{0: {Cut: true}, 2: {Delay: time.Second, Drop: 0.5}}})
	if full, slow := n.faults.disk.State(); !full || slow != time.Second {
		t.Errorf("the disk is %v, %v", full, slow)
	}
	if a, b := link.Fault(0), link.Fault(2); a != (transport.LinkFault{Cut: true}) || b != (transport.LinkFault{Delay: time.Second, Drop: 0.5}) {
		t.Errorf("the links are %+v and %+v", a, b)
	}
	begin := time.Now()
	n.onLeaderChange(1, 1, 0) // records an election at the skewed time
	var all []message.Tenure
	n.raftState.View(func(h *election.History) { all = h.History() })
	if len(all) != 1 || all[0].FromMS < begin.Add(time.Hour).UnixMilli() {
		t.Errorf("with a clock an hour fast: %+v, and it is %v", all, begin)
	}
	n.SetFaults(faults.View{Links: map[message.NodeID]faults.Link{2: {Delay: time.Second}}})
	if full, slow := n.faults.disk.State(); full || slow != 0 {
		t.Errorf("healed, the disk is %v, %v", full, slow)
	}
	if a, b := link.Fault(0), link.Fault(2); a != (transport.LinkFault{}) || b != (transport.LinkFault{Delay: time.Second}) {
		t.Errorf("healed, the links are %+v and %+v", a, b)
	}
	if ahead := time.Until(n.now()); ahead > time.Minute {
		t.Errorf("healed, the clock is %v ahead", ahead)
	}
}
