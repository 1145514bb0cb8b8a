package timing

import (
	"testing"
	"time"

	"dmalloc/message"
)

const ms = time.Millisecond

// group is one company whose nodes exchange reports. Their clocks differ by hours.
type group struct {
	d        *message.Directory
	trackers []*Tracker
	oneWay   []time.Duration // the delay between two nodes is the larger of theirs
	dead     map[int]bool
	now      time.Duration
	arrivals map[time.Duration][]func()
}

func newGroup(oneWay ...time.Duration) *group {
	g := &group{d: &message.Directory{Companies: make([]message.Company, 1)}, oneWay: oneWay, dead: map[int]bool{}, arrivals: map[time.Duration][]func(){}}
	for id := range message.NodeID(len(oneWay)) {
		g.trackers = append(g.trackers, New(id))
		g.d.Nodes = append(g.d.Nodes, message.Node{ID: id})
		g.d.Companies[0].Owners = append(g.d.Companies[0].Owners, message.Owner{Node: id})
	}
	return g
}

func (g *group) clock(i int) time.Duration { return g.now + time.Duration(i+1)*time.Hour }

func (g *group) run(d time.Duration) {
	for end := g.now + d; g.now < end; g.now += 10 * ms {
		for i, t := range g.trackers {
			if g.dead[i] || !t.Step(g.clock(i), g.d, false) {
				continue
			}
			for to, r := range t.Reports(g.clock(i), g.d, func(message.NodeID) bool { return false }) {
				r, _ = Decode(r.Encode())
				at := g.now + max(g.oneWay[i], g.oneWay[to])
				g.arrivals[at] = append(g.arrivals[at], func() { g.trackers[to].Receive(g.clock(int(to)), t.self, r) })
			}
		}
		for _, deliver := range g.arrivals[g.now] {
			deliver()
		}
	}
}

func (g *group) expect(t *testing.T, node int, leader message.NodeID, want Timeouts) {
	t.Helper()
	if got := g.trackers[node].Timeouts(g.clock(node), leader); got != want {
		t.Errorf("after %v, node %d with leader %s has the timeouts %v, want %v", g.now, node, leader, got, want)
	}
}

func TestTimeoutFollowsTheFastestMajority(t *testing.T) {
	g := newGroup(10*ms, 10*ms, 300*ms)
	near, far := Timeouts{100 * ms, 100 * ms}, Timeouts{3 * time.Second, 3 * time.Second}
	g.run(5 * time.Second)
	g.expect(t, 0, 1, near) // TIMING1
	g.expect(t, 2, 1, far)
	g.expect(t, 0, 2, far) // TIMING2
	if x := g.trackers[0]; x.Far(g.clock(0), 1) || !x.Far(g.clock(0), 2) || x.Distance() != 20*ms {
		t.Errorf("only node 2 should be far, and the majority 20ms away, not %v", x.Distance())
	}
	g.dead[1] = true
	g.run(4 * time.Second)
	g.expect(t, 0, 1, far)
	g.dead[2] = true
	if g.run(4 * time.Second); g.trackers[0].Far(g.clock(0), 2) {
		t.Error("a dead node is kept from the failure detector")
	}
}

func TestFollowersGiveUpOnAHangingDisk(t *testing.T) {
	g := newGroup(0, 0, 0)
	g.run(3 * time.Second)
	g.trackers[0].Disk.Begin(g.clock(0))
	g.run(100 * ms)
	g.expect(t, 1, 0, Timeouts{0, 4 * time.Second})
	g.expect(t, 1, 2, Timeouts{})
	g.run(maxLoneSync)
	g.expect(t, 1, 0, Timeouts{}) // TIMING4
	g.trackers[2].Disk.Begin(g.clock(2))
	g.run(100 * ms)
	g.dead[2] = true
	g.run(2 * urgentInterval)
	g.expect(t, 1, 2, Timeouts{})
}

func TestOnlyALoneSlowDiskIsAvoided(t *testing.T) {
	g := newGroup(0, 0, 0)
	for i, want := range []bool{true, false, false} {
		for range 3 {
			g.trackers[i].Disk.Add(200 * ms)
		}
		g.run(5 * time.Second)
		for at, x := range g.trackers {
			if x.SlowDisk(g.clock(at), 0) != want {
				t.Errorf("with %d slow disks, node %d does not report %v for node 0", i+1, at, want)
			}
		}
	}
}

func FuzzReport(f *testing.F) {
	f.Add(Report{Sent: 1, Echo: time.Hour, Held: -1 << 63, Sync: 1 << 62, Timeouts: Timeouts{-1, 1 << 62}}.Encode())
	f.Fuzz(func(t *testing.T, packet []byte) {
		g := newGroup(0, 0)
		if r, ok := Decode(packet); ok {
			g.trackers[0].Receive(g.clock(0), 1, r)
		}
		g.trackers[0].Step(g.clock(0), g.d, false)
		if got := g.trackers[0].Timeouts(g.clock(0), 1); min(got.Usual, got.Current) < 0 || max(got.Usual, got.Current) > MaxTimeout {
			t.Errorf("timeouts %v", got)
		}
	})
}

func TestProbesOnlyConfirmOrRefute(t *testing.T) {
	var d Disk
	for _, c := range []struct{ write, probes, want time.Duration }{{ms, time.Second, ms}, {time.Second, time.Second, time.Second}, {time.Second, ms, ms}} {
		d.Add(c.write)
		for range 3 {
			d.AddProbe(c.probes)
		}
		if d.Usual() != c.want {
			t.Errorf("after a write of %v and probes of %v, the sync time is %v", c.write, c.probes, d.Usual())
		}
	}
}
