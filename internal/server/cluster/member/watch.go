package member

import (
	"slices"
	"time"

	"dmalloc/internal/sys/coalesce"
	"dmalloc/message"
)

// tableRequest is a push-pull message with an empty table: the MessagePack map {Nodes: 0, UserStateLen: 0, Join: false}.
// memberlist responds to it with its own table.
var tableRequest = append([]byte{typePushPull}, "\x83\xa5Nodes\x00\xacUserStateLen\x00\xa4Join\xc2"...)

// watch reads memberlist's table whenever it may have changed. memberlist has no callback for suspicions, so any gossip triggers
// a refresh. Once in each watchInterval, watch also checks for a stall of this process, and for a change of the load.
func (m *Members) watch() {
	timer := time.NewTimer(0)
	defer timer.Stop()
	throttle := loadThrottle{last: time.Now()}
	last := time.Now() // when the timer last fired
	ticks := 0
	for {
		select {
		case <-m.done:
			return
		case <-m.refreshNow:
			m.refreshThrottled()
			continue
		case <-timer.C:
		}

		timer.Reset(coalesce.Until(watchInterval))
		ticks++
		if ticks%forcedRefreshTicks == 1 { // the first tick, and every tenth after it
			m.refresh()
		}

		// If the timer is far overdue, this process was stalled, and others may have declared it dead. rejoinLoop then resyncs.
		now := time.Now()
		if now.Sub(last) > stallThreshold {
			m.stalled.Store(true)
			signal(m.rejoin)
		}
		last = now

		if throttle.due(uint16(m.advertisedLoad.Load()), m.cfg.Load(), now) {
			// UpdateNode waits for the broadcast to go out. The short timeout avoids that wait.
			m.list.UpdateNode(time.Millisecond)
			m.requestRefresh()
		}
	}
}

// refreshThrottled gives memberlist time to process the gossip, refreshes the table, and then sleeps so that further changes are
// batched. A refresh takes time linear in the number of nodes, and at startup there is gossip about each of them.
func (m *Members) refreshThrottled() {
	m.sleep(gossipSettleTime)
	begin := time.Now()
	m.refresh()
	m.sleep(min(refreshPauseFactor*time.Since(begin), m.cfg.ProbeInterval/2))
}

func (m *Members) sleep(d time.Duration) {
	select {
	case <-m.done:
	case <-time.After(d):
	}
}

// refresh reads memberlist's table, publishes the result and calls Config.Changed for each state change.
func (m *Members) refresh() {
	seen, ok := m.entries()
	if !ok {
		return
	}
	old := m.table.Load()
	next, changed := old.next(m.ids(), m.cfg.Self, seen, time.Now())
	if slices.Equal(next.sorted, old.sorted) {
		return
	}
	m.table.Store(next)
	for _, s := range changed {
		m.cfg.Changed(s)
	}
}

// entries fetches memberlist's table over a stream from this node to itself.
func (m *Members) entries() (map[message.NodeID]entry, bool) {
	got := make(chan []byte, 1)
	onResponse := func(response []byte) error {
		got <- response
		return nil
	}
	if !m.network.serve(m.cfg.Self, tableRequest, onResponse) {
		return nil, false
	}

	timeout := time.NewTimer(streamTimeout)
	defer timeout.Stop()
	select {
	case response := <-got:
		list, ok := readState(response)
		seen := make(map[message.NodeID]entry, len(list))
		for _, e := range list {
			seen[e.node] = e
		}
		return seen, ok
	case <-timeout.C:
	case <-m.done:
	}
	return nil, false
}

// loadThrottle limits how often the load is advertised, because each update is gossiped to all nodes.
type loadThrottle struct{ last time.Time }

// due reports whether the load should be advertised now.
func (s *loadThrottle) due(advertised, load uint16, now time.Time) bool {
	if load == advertised {
		return false
	}
	wait := smallLoadChangeDelay
	if apart := max(load, advertised) - min(load, advertised); apart > advertised/4 { // it has changed by more than a quarter
		wait = largeLoadChangeDelay
	}
	if now.Sub(s.last) < wait {
		return false
	}
	s.last = now
	return true
}
