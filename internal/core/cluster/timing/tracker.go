package timing

import (
	"slices"
	"time"

	"dmalloc/message"
)

// A Tracker keeps the latest Report of each peer, and the round trips that those reports have measured. Its user calls Receive
// for each report that arrives, and Step periodically. Step computes this node's timeouts:
//
//  1. For each peer, Election turns the round trip and the slower of the two disks into a timeout.
//  2. For each company of this node, ofMajority takes the timeout that its fastest majority needs.
//  3. The node's timeout is the longest of those.
//
// It does so twice. Timeouts.Usual comes from the usual sync times (Report.Sync), and Timeouts.Current also from the syncs that
// are overdue right now (Report.CurrentSync). If Step says that reports are due, Reports returns them.

const (
	// MaxTimeout is the longest election timeout that measurements can cause.
	MaxTimeout = 12 * time.Second
	// FastTimeout is the default election timeout. Fixed timeouts elsewhere assume a cluster that needs no more.
	FastTimeout = 300 * time.Millisecond

	maxLoneSync = 1500 * time.Millisecond // the longest sync of a single slow disk that the other nodes wait for (TIMING4)
	syncsInARow = 8                       // the syncs that a write to the log needs when it starts a new file

	reportInterval = time.Second
	urgentInterval = 200 * time.Millisecond // replaces reportInterval during an election or an overdue sync
	silentAfter    = 3 * reportInterval     // a peer is silent if it has echoed no report for this long, plus a round trip
	farRoundTrip   = 400 * time.Millisecond // from this round trip on, the failure detector's probes may time out
	slowDiskRatio  = 4                      // a disk that is this many times slower than the others gives up its leaderships
	slowDiskAfter  = 3 * time.Second        // once it has been slow for this long
)

// Election returns the election timeout for a round trip and a sync time. A vote waits for up to two syncs on each side. A leader
// lease lasts half of the timeout, and must cover two round trips to be renewed without a gap.
func Election(roundTrip, sync time.Duration) time.Duration {
	return min(5*roundTrip+4*sync, MaxTimeout)
}

// Slack returns how much longer a write may take in a cluster that needs the given election timeout than in a fast one.
func Slack(election time.Duration) time.Duration { return max(0, election-FastTimeout) }

// peer is what a node knows about another.
type peer struct {
	last       Report          // its latest report
	arrived    time.Duration   // when that report arrived
	echoed     time.Duration   // when this node sent the newest report that the peer has echoed; 0 after a lost connection
	roundTrips []time.Duration // the last three samples
	slowSince  time.Duration   // since when its usual sync time has been at least SlowSync; 0 if it is not
}

// roundTrip returns the shortest recent sample, which leaves out the time in queues. It returns 0 until there are two samples,
// because the first may include the connection's handshake.
func (p *peer) roundTrip() time.Duration {
	if len(p.roundTrips) < 2 {
		return 0
	}
	return slices.Min(p.roundTrips)
}

// alive reports whether the peer has confirmed a recent report of this node.
func (p *peer) alive(now time.Duration) bool {
	return p.echoed != 0 && now-p.echoed < silentAfter+p.roundTrip()
}

// current reports whether the peer's last report is recent enough for its overdue syncs to count. A peer with an overdue sync
// reports every urgentInterval. If it stops, its machine may have failed, and must not keep the timeouts extended.
func (p *peer) current(now time.Duration) bool {
	return p.alive(now) && now-p.arrived < 2*urgentInterval
}

// record stores the peer's latest report.
func (p *peer) record(now time.Duration, r Report) {
	p.last, p.arrived = r, now
	if r.Sync < SlowSync {
		p.slowSince = 0
	} else if p.slowSince == 0 {
		p.slowSince = now
	}
}

// Tracker holds one node's measurements. All times come from one monotonic clock, and are positive.
type Tracker struct {
	Disk Disk

	self      message.NodeID
	peers     []peer        // indexed by node ID; this node's own entry has the result of its last Step
	announced Report        // the report that Step last found due, and that Reports sends
	distance  time.Duration // see Distance
}

// New returns the tracker of a node.
func New(self message.NodeID) *Tracker { return &Tracker{self: self, peers: make([]peer, self+1)} }

// peer returns a node's entry, or an empty one.
func (t *Tracker) peer(id message.NodeID) *peer {
	if int(id) < len(t.peers) {
		return &t.peers[id]
	}
	return &peer{}
}

// Receive records another node's report.
func (t *Tracker) Receive(now time.Duration, from message.NodeID, r Report) {
	if from == t.self || from >= message.MaxNodes {
		return
	}
	for len(t.peers) <= int(from) {
		t.peers = append(t.peers, peer{})
	}

	p := &t.peers[from]
	// The report echoes when this node sent an earlier one, and says how long the peer held that before it replied. Echo is 0 if
	// the peer has had no report yet. An echo from the future, or an implausibly long trip, is no measurement either.
	trip := now - r.Echo - r.Held
	if r.Echo > 0 && r.Echo <= now && trip < MaxTimeout {
		if r.Echo != p.last.Echo { // reports that queued up while this node was paused count once
			lastTwo := p.roundTrips[max(0, len(p.roundTrips)-2):]
			p.roundTrips = append(lastTwo, max(0, trip))
		}
		p.echoed = r.Echo
	}
	p.record(now, r)
}

// Disconnected records that the connection to a node has closed.
func (t *Tracker) Disconnected(id message.NodeID) { t.peer(id).echoed = 0 }

// Step updates the timeouts, and reports whether reports are due. electing means that one of the node's companies has no leader.
func (t *Tracker) Step(now time.Duration, d *message.Directory, electing bool) (due bool) {
	own := Report{Sent: now, Sync: t.Disk.Usual(), CurrentSync: t.Disk.current(now)}

	// These functions return the timeouts that this node needs in order to form a majority with the peer p. The slower of the two
	// disks counts, except for a disk that nobody should wait for: tolerated(a, b) returns the sync time a, but 0 if a is far
	// longer than b (TIMING4). The peer's usual sync time always counts. If the peer alone is slow, ofMajority prefers other peers.
	usualTimeout := func(p *peer) time.Duration {
		return Election(p.roundTrip(), max(p.last.Sync, tolerated(own.Sync, p.last.Sync)))
	}
	currentTimeout := func(p *peer) time.Duration {
		sync := p.last.Sync
		if p.current(now) {
			// The peer's overdue sync counts fully if it is tolerated. Otherwise it counts only up to this node's own current
			// sync time, because a delay that both disks share is not the fault of one of them.
			sync = max(sync, tolerated(p.last.CurrentSync, own.Sync), min(p.last.CurrentSync, own.CurrentSync))
		}
		return Election(p.roundTrip(), max(sync, tolerated(own.CurrentSync, p.last.Sync)))
	}

	// Take the longest timeouts, and the longest round trip, that a majority of any of this node's companies needs.
	t.distance = 0
	for i := range d.Companies {
		if c := &d.Companies[i]; owns(c, t.self) {
			own.Timeouts.Usual = max(own.Timeouts.Usual, t.ofMajority(now, c, usualTimeout))
			own.Timeouts.Current = max(own.Timeouts.Current, t.ofMajority(now, c, currentTimeout))
			t.distance = max(t.distance, t.ofMajority(now, c, (*peer).roundTrip))
		}
	}
	t.peers[t.self].record(now, own)

	// Reports are due once in each interval, and at once after a large change.
	interval := reportInterval
	old := t.announced
	if electing || own.CurrentSync > own.Sync || own.Timeouts.Current > own.Timeouts.Usual {
		interval = urgentInterval
	}
	newInterval := now/interval != old.Sent/interval
	due = newInterval || changedMuch(own, old)
	if due {
		t.announced = own
	}
	return due
}

// changedMuch reports whether the sync time or a timeout differs enough between two reports to be announced at once.
func changedMuch(a, b Report) bool {
	return differ(a.CurrentSync, b.CurrentSync, SlowSync) ||
		differ(a.Timeouts.Current, b.Timeouts.Current, FastTimeout) ||
		differ(a.Timeouts.Usual, b.Timeouts.Usual, FastTimeout)
}

// tolerated returns sync, the sync time of one disk, if the other nodes should wait for that disk. If it is so slow that its
// node should be replaced as the leader instead, tolerated returns 0 (TIMING4). usual is the sync time of the other disks.
func tolerated(sync, usual time.Duration) time.Duration {
	if sync > max(maxLoneSync, syncsInARow*usual) {
		return 0
	}
	return sync
}

// differ reports whether the longer duration is more than 1.5 times the shorter one, and also more than 1.5 times floor.
func differ(a, b, floor time.Duration) bool { return 2*max(a, b) > 3*max(min(a, b), floor) }

func owns(c *message.Company, id message.NodeID) bool {
	return slices.ContainsFunc(c.Owners, func(o message.Owner) bool { return o.Node == id })
}

// ofMajority returns the highest cost in the cheapest majority that this node can form with other voters (TIMING1). It uses the last
// known costs of silent nodes only if too few are alive.
func (t *Tracker) ofMajority(now time.Duration, c *message.Company, cost func(*peer) time.Duration) time.Duration {
	alive := make([]time.Duration, 0, 16)
	silent := make([]time.Duration, 0, 16)
	for _, o := range c.Owners {
		switch p := t.peer(o.Node); {
		case o.Node == t.self || o.Joining: // only other voters count, and a learner has no vote
		case p.alive(now):
			alive = append(alive, cost(p))
		default:
			silent = append(silent, cost(p))
		}
	}

	slices.Sort(alive)
	slices.Sort(silent)
	all := append(alive, silent...)
	if len(all) == 0 { // this node is the only voter
		return cost(&t.peers[t.self])
	}
	return slices.Max(all[:(len(all)+1)/2]) // with this node, that many others are a majority
}

// Reports returns the reports to send after a Step, by recipient. A node exchanges reports with:
//   - the other owners of its companies;
//   - the nodes that the failure detector suspects, because they may only be far away, and those known to be far away;
//   - the directory's owners, if its disk is slow, because they balance the leaderships;
//   - the directory's owners, if it owns no company, to learn from them how slow the cluster is;
//   - any node that has subscribed to its reports for one of these reasons.
func (t *Tracker) Reports(
	now time.Duration,
	d *message.Directory,
	suspected func(message.NodeID) bool,
) map[message.NodeID]Report {
	var partners []message.NodeID
	for i := range d.Companies {
		if c := &d.Companies[i]; owns(c, t.self) {
			partners = append(partners, c.OwnerNodes()...)
		}
	}
	if len(partners) == 0 || t.announced.Sync >= SlowSync {
		partners = append(partners, d.Companies[0].OwnerNodes()...)
	}

	// Subscribes asks the recipient to send its own reports in return. Echo and Held let it measure the round trip.
	all := map[message.NodeID]Report{}
	for _, n := range d.Nodes {
		p := t.peer(n.ID)
		r := t.announced
		r.Echo = p.last.Sent
		r.Held = now - p.arrived
		// Unlike roundTrip, this accepts a single sample.
		distant := p.alive(now) && len(p.roundTrips) > 0 && slices.Min(p.roundTrips) >= farRoundTrip
		r.Subscribes = distant || slices.Contains(partners, n.ID) || suspected(n.ID)
		subscribed := p.last.Subscribes && r.Held < silentAfter
		if n.ID != t.self && !n.Gone && (r.Subscribes || subscribed) {
			all[n.ID] = r
		}
	}
	return all
}

// Timeouts returns the timeouts of a local replica with the given leader, which may be NoNode. They are this node's own, raised to
// those of a live leader (TIMING2). The leader's overdue syncs count only while its report is current.
func (t *Tracker) Timeouts(now time.Duration, leader message.NodeID) Timeouts {
	own := t.peers[t.self].last.Timeouts
	p := t.peer(leader)
	if p.alive(now) {
		own.Usual = max(own.Usual, p.last.Timeouts.Usual)
		own.Current = max(own.Current, p.last.Timeouts.Usual) // Current is never below Usual
	}
	if p.current(now) {
		own.Current = max(own.Current, p.last.Timeouts.Current)
	}
	return own
}

// Slowest returns the longest usual election timeout that this node, or its link to any live peer, needs. It leaves out a
// peer whose disk alone is slow, because that one leads nothing.
func (t *Tracker) Slowest(now time.Duration) time.Duration {
	slowest := t.peers[t.self].last.Timeouts.Usual
	for i := range t.peers {
		if p := &t.peers[i]; p.alive(now) && !t.SlowDisk(now, message.NodeID(i)) {
			slowest = max(slowest, p.last.Timeouts.Usual, Election(p.roundTrip(), 0))
		}
	}
	return slowest
}

// Distance returns the longest round trip from this node to the nearest majority of one of its companies.
func (t *Tracker) Distance() time.Duration { return t.distance }

// RoundTrip returns the round-trip time to a node, or 0 if that node is silent or not measured.
func (t *Tracker) RoundTrip(now time.Duration, id message.NodeID) time.Duration {
	if p := t.peer(id); p.alive(now) {
		return p.roundTrip()
	}
	return 0
}

// Far reports whether a node is alive, but too far away to answer the failure detector in time.
func (t *Tracker) Far(now time.Duration, id message.NodeID) bool {
	return t.RoundTrip(now, id) >= farRoundTrip
}

// SlowDisk reports whether a node's disk has been slow for a while, and most other disks are neither slow nor nearly as slow.
func (t *Tracker) SlowDisk(now time.Duration, id message.NodeID) bool {
	slow := t.peer(id)
	if slow.slowSince == 0 || now-slow.slowSince < slowDiskAfter {
		return false
	}

	balance := 0 // the number of fast disks, minus that of the others
	for i := range t.peers {
		switch p := &t.peers[i]; {
		case i == int(id): // the disk in question
		case i != int(t.self) && !p.alive(now): // its measurements are out of date
		case p.last.Sync < min(SlowSync, slow.last.Sync/slowDiskRatio):
			balance++
		default:
			balance--
		}
	}
	return balance > 0
}
