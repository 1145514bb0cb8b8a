package founding

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"dmalloc/message"
)

// disk is what survives a crash.
type disk struct {
	nonce       uint64
	record      *Record
	id          message.NodeID
	incarnation uint64
}

// process is a running node. Each call of world.step does one thing that another node could observe.
type process struct {
	now     Survey
	seen    []uint64
	decided *Step // not stored yet
}

// world is a set of hosts that crash and lose their disks between any two steps.
type world struct {
	peers   []string
	disks   []disk
	running []*process
	clock   int
	nonces  uint64
	voters  map[string]uint64 // cluster, node and incarnation → the nonce of the disk that ran it
	hasty   bool              // a planted bug: the first node does not wait for the others to see each other
}

func newWorld(n int) *world {
	w := &world{disks: make([]disk, n), running: make([]*process, n), voters: map[string]uint64{}}
	for i := range n {
		w.peers = append(w.peers, fmt.Sprintf("host-%d:7000", i))
	}
	return w
}

func (w *world) report(i int) *Report {
	switch d := w.disks[i]; {
	case w.running[i] == nil:
		return nil
	case d.record == nil:
		return &Report{Nonce: d.nonce, Peers: w.peers, Seen: w.running[i].seen, Settings: message.Settings{Nodes: len(w.peers)}}
	default:
		return &Report{Cluster: d.record.Settings.Cluster, Node: message.Node{ID: d.id, Boot: 1, Incarnation: d.incarnation}, Record: d.record}
	}
}

// members counts the disks of each cluster.
func (w *world) members() map[string]int {
	count := map[string]int{}
	for _, d := range w.disks {
		if d.record != nil {
			count[d.record.Settings.Cluster]++
		}
	}
	return count
}

func (w *world) step(i int) error {
	w.clock++
	d, p := &w.disks[i], w.running[i]
	switch {
	case p == nil:
		if d.nonce == 0 {
			w.nonces++
			d.nonce = w.nonces
		}
		w.running[i] = &process{}
	case d.record != nil:
	case p.decided != nil:
		d.record, d.id = &p.decided.Record, p.decided.ID
		return w.run(i)
	case len(p.now) < len(w.peers):
		p.now = append(p.now, Answer{Address: w.peers[len(p.now)], Report: w.report(len(p.now))})
	default:
		return w.decide(i)
	}
	return nil
}

func (w *world) decide(i int) error {
	d, p := &w.disks[i], w.running[i]
	s := Next(*w.report(i), w.peers[i], p.now)
	if w.hasty && i == 0 && s.Seen != nil {
		s = Step{Action: Found, Record: newRecord(w.report(i).Settings, p.now)}
	}
	switch s.Action {
	case Wait:
		p.seen = s.Seen
	case Found, Adopt:
		p.decided = &s
	case Join:
		if r := s.Via.Report.Record; 2*w.members()[r.Settings.Cluster] > len(w.peers) { // the directory needs a majority
			d.record, d.id, d.incarnation = r, message.NodeID(i), uint64(w.clock)
			return w.run(i)
		}
	}
	p.now = nil
	return nil
}

// run notes that a disk takes part in its cluster.
func (w *world) run(i int) error {
	d := w.disks[i]
	if members := w.members(); len(members) > 1 {
		return fmt.Errorf("FOUNDING1: there are two clusters: %v", members)
	}
	if d.id != message.NodeID(i) {
		return fmt.Errorf("host %d became node %s", i, d.id)
	}
	voter := fmt.Sprint(d.record.Settings.Cluster, d.id, d.incarnation)
	if other, ran := w.voters[voter]; ran && other != d.nonce {
		return fmt.Errorf("FOUNDING3: two disks have run as %s", voter)
	}
	w.voters[voter] = d.nonce
	return nil
}

// disturb runs random steps and crashes, and wipes disks if wipes is set.
func (w *world) disturb(seed uint64, wipes bool) error {
	r := rand.New(rand.NewPCG(seed, 0))
	calm := 5 + r.IntN(40) // few faults let a cluster form, and many hit the moments in between
	for range 150 {
		i := r.IntN(len(w.peers))
		if r.IntN(calm) == 0 {
			if w.running[i] = nil; wipes && r.IntN(3) > 0 {
				w.disks[i] = disk{}
			}
		}
		for range 1 + r.IntN(len(w.peers)+2) {
			if err := w.step(i); err != nil {
				return err
			}
		}
	}
	return nil
}

// settle runs all hosts without faults.
func (w *world) settle() error {
	for range 8 * (len(w.peers) + 2) {
		for i := range w.peers {
			if err := w.step(i); err != nil {
				return err
			}
		}
	}
	return nil
}

const seeds = 3000

func TestCrashesYieldOneCluster(t *testing.T) {
	for seed := range uint64(seeds) {
		w := newWorld(1 + int(seed%5))
		err := w.disturb(seed, false)
		if err == nil {
			err = w.settle()
		}
		if err != nil {
			t.Fatalf("seed %d: %v", seed, err)
		}
		members := w.members()
		if len(members) != 1 || len(w.voters) != len(w.peers) {
			t.Fatalf("seed %d: clusters %v, with the voters %v", seed, members, w.voters)
		}
		for i, d := range w.disks {
			if d.record == nil || d.incarnation != 0 {
				t.Fatalf("seed %d: host %d lost nothing, but is %+v", seed, i, d)
			}
		}
	}
}

func TestModelFindsAHastyFounder(t *testing.T) {
	for seed := range uint64(seeds) {
		w := newWorld(2 + int(seed%4))
		w.hasty = true
		if err := w.disturb(seed, true); err != nil && strings.HasPrefix(err.Error(), "FOUNDING1") {
			return
		}
	}
	t.Error("no history had two clusters")
}
