package latency

import (
	"sync"
	"sync/atomic"
	"time"

	"dmalloc/internal/core/cluster/timing"
	"dmalloc/internal/sys/coalesce"
	"dmalloc/message"
)

// Config configures a Monitor. With the zero value, the cluster always counts as fast.
type Config struct {
	Self        message.NodeID
	Directory   func() *message.Directory
	Suspected   func(message.NodeID) bool                    // reports whether a node seems to be down
	Send        func(to message.NodeID, packet []byte) error // must not block
	ObserveSync func(time.Duration)                          // receives the duration of each sync, for metrics; may be nil
}

// Monitor is a timing.Tracker that is safe for concurrent use. That type documents the methods that they share.
type Monitor struct {
	cfg   Config
	slack atomic.Int64 // the result of Slack; atomic, because many requests read it

	mu      sync.Mutex
	tracker *timing.Tracker
}

// New returns a Monitor without measurements.
func New(cfg Config) *Monitor { return &Monitor{cfg: cfg, tracker: timing.New(cfg.Self)} }

// Step updates the timeouts, and sends other nodes the reports of this node's measurements that are due. It returns the
// round-trip time from this node to its majorities. electing says that one of its replicas has no leader.
func (m *Monitor) Step(electing bool) (distance time.Duration) {
	if m.cfg.Directory == nil {
		return 0
	}

	var reports map[message.NodeID]timing.Report
	m.mu.Lock()
	now := coalesce.Now()
	d := m.cfg.Directory()
	if m.tracker.Step(now, d, electing) { // true if it is time for reports
		reports = m.tracker.Reports(now, d, m.cfg.Suspected)
		m.slack.Store(int64(timing.Slack(m.tracker.Slowest(now))))
	}
	distance = m.tracker.Distance()
	m.mu.Unlock()

	for to, r := range reports {
		_ = m.cfg.Send(to, r.Encode()) // the next report replaces a lost one
	}
	return distance
}

// Receive handles a packet from another node. It ignores one that is not a report.
func (m *Monitor) Receive(from message.NodeID, packet []byte) {
	if r, ok := timing.Decode(packet); ok {
		m.mu.Lock()
		defer m.mu.Unlock()
		m.tracker.Receive(coalesce.Now(), from, r)
	}
}

// TimeWrite runs a write that Raft waits for, and measures it. While it runs, the tracker knows that the disk is busy. syncs says
// that the write is known to sync. Any other write counts as a sync only if it is slow.
func (m *Monitor) TimeWrite(syncs bool, write func() error) error {
	m.mu.Lock()
	began := coalesce.Now()
	m.tracker.Disk.Begin(began)
	m.mu.Unlock()

	err := write()

	m.mu.Lock()
	m.tracker.Disk.End(began)
	m.mu.Unlock()

	if took := coalesce.Now() - began; syncs || took >= timing.SlowSync {
		m.AddSync(took)
		if m.cfg.ObserveSync != nil {
			m.cfg.ObserveSync(took)
		}
	}
	return err
}

// AddSync records the duration of a sync.
func (m *Monitor) AddSync(took time.Duration) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.tracker.Disk.Add(took)
}

// AddProbe records the duration of a probe of the disk.
func (m *Monitor) AddProbe(took time.Duration) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.tracker.Disk.AddProbe(took)
}

// ResetSyncs discards the measurements of a disk that is known to have changed.
func (m *Monitor) ResetSyncs() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.tracker.Disk.Reset()
}

// Sync returns the usual duration of a sync.
func (m *Monitor) Sync() time.Duration {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.tracker.Disk.Usual()
}

// Slack returns how much longer a write may take than in a fast cluster.
func (m *Monitor) Slack() time.Duration { return time.Duration(m.slack.Load()) }

// Allowance returns the time to add to a timeout that was chosen for a fast cluster. It covers several consecutive writes.
func (m *Monitor) Allowance() time.Duration { return 3 * m.Slack() }

// Disconnected records that the connection to a node has closed.
func (m *Monitor) Disconnected(id message.NodeID) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.tracker.Disconnected(id)
}

// Timeouts returns the election timeouts of a replica with the given leader.
func (m *Monitor) Timeouts(leader message.NodeID) timing.Timeouts {
	return query(m, m.tracker.Timeouts, leader)
}

func (m *Monitor) RoundTrip(id message.NodeID) time.Duration {
	return query(m, m.tracker.RoundTrip, id)
}

func (m *Monitor) Far(id message.NodeID) bool      { return query(m, m.tracker.Far, id) }
func (m *Monitor) SlowDisk(id message.NodeID) bool { return query(m, m.tracker.SlowDisk, id) }

// query calls a method of the tracker under the lock, with the current time.
func query[T any](m *Monitor, f func(now time.Duration, id message.NodeID) T, id message.NodeID) T {
	m.mu.Lock()
	defer m.mu.Unlock()
	return f(coalesce.Now(), id)
}
