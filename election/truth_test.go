package election

import (
	"math"
	"testing"

	"pgregory.net/rapid"

	"dmalloc/message"
)

const stepMS = 100

// simNode drives a History as package raftstate does.
type simNode struct {
	history  *History
	file     Record
	state    string // "", "dead" or "paused"
	buffered bool   // a message of the leader's term awaits it when it resumes
	heard    int64
}

// simCompany is a company of three owners, with the truth about who led it.
type simCompany struct {
	nodes        [3]simNode
	now, lastLed int64
	term         uint64
	leader       message.NodeID
	truth        map[int64]message.NodeID
}

// step lets the leader be heard if it has a majority, and elects one after 300 ms without that.
func (c *simCompany) step() {
	c.now += stepMS
	var running []message.NodeID
	for id, n := range c.nodes {
		if n.state == "" {
			running = append(running, message.NodeID(id))
		}
	}
	up := c.leader != message.NoNode && c.nodes[c.leader].state == ""
	if late := c.now-c.lastLed > 300; late && !up && len(running) > 1 {
		c.term++
		c.leader, up = running[int(c.term)%len(running)], true
	} else if late && up && len(running) == 1 {
		c.leader, up = message.NoNode, false
	}
	if up && len(running) > 1 {
		c.truth[c.now], c.lastLed = c.leader, c.now
	}
	for _, id := range running {
		n := &c.nodes[id]
		old, term, _ := n.history.WhoIs(1)
		witness := map[bool]string{true: ByLeader, false: ByFollower}[old == id]
		if n.buffered || c.lastLed == c.now && term == c.term {
			n.heard, n.buffered = c.now, false
		}
		changed := n.history.Heard(1, witness, n.heard, c.now)
		if c.lastLed == c.now && (term != c.term || old != c.leader) {
			n.history.End(1, witness)
			n.heard, changed = c.now, n.history.Observe(1, c.term, c.leader, c.now)
		} else if c.now-n.heard > 300 {
			n.history.End(1, witness)
			changed = n.history.Observe(1, term, message.NoNode, c.now)
		}
		if changed || c.now%5000 == 0 {
			n.file = n.history.Checkpoint(false)
		}
	}
}

func (c *simCompany) do(fault string, id message.NodeID) {
	switch n := &c.nodes[id]; {
	case fault == "kill" || fault == "wipe":
		if fault == "wipe" {
			n.file = Record{}
		}
		*n = simNode{history: Restore(n.file, 0), file: n.file, state: "dead"}
		if c.leader == id {
			c.leader = message.NoNode
		}
	case fault == "pause" && n.state == "":
		n.state, n.buffered = "paused", c.lastLed == c.now
	case fault == "start":
		n.state = ""
	}
}

// ELECTION7: whichever nodes answer, no tenure covers a time at which its node did not lead. If no record is missing, every gap
// is real or marked as a bound.
func TestHistoryAgainstTruth(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		c := &simCompany{leader: message.NoNode, truth: map[int64]message.NodeID{}}
		for i := range c.nodes {
			c.nodes[i].history = New()
		}
		wiped := false
		for range 15 {
			for range rapid.IntRange(30, 120).Draw(t, "steps") {
				c.step()
			}
			var answers [][]message.Tenure
			for _, n := range c.nodes {
				if err := n.history.Check(); err != nil {
					t.Fatal(err)
				}
				if n.state == "" {
					answers = append(answers, n.history.Record(math.MaxInt).Tenures)
				}
			}
			c.compare(t, Merge(answers...), len(answers) == 3 && !wiped)
			fault := rapid.SampledFrom([]string{"start", "kill", "pause", "start", "start", "wipe"}).Draw(t, "fault")
			wiped = wiped || fault == "wipe"
			for _, id := range rapid.SampledFrom([][]message.NodeID{{0, 1, 2}, {0}, {1}, {2}, {0, 1}, {0, 2}, {1, 2}}).Draw(t, "nodes") {
				c.do(fault, id)
			}
		}
	})
}

func (c *simCompany) compare(t *rapid.T, all []message.Tenure, complete bool) {
	wellFormed(t, all)
	for i, x := range all {
		until := c.now
		if i+1 < len(all) {
			until = all[i+1].FromMS - stepMS
		}
		for at := x.FromMS; at <= until; at += stepMS {
			leader, led := c.truth[at]
			if shown := x.ToMS == 0 || at <= x.ToMS; shown && (!led || leader != x.Leader) {
				t.Fatalf("node %s did not lead at %d: %+v", x.Leader, at, all)
			} else if !shown && led && complete && x.EndSeenBy != ByNobody {
				t.Fatalf("node %s led at %d: %+v", leader, at, all)
			}
		}
	}
}

// All owners crash before they have saved more than the beginning of a continuation.
func TestCrashAfterResumingLeavesABound(t *testing.T) {
	got := Merge([]message.Tenure{{Term: 1, FromMS: 400, ToMS: 3000, EndSeenBy: ByLeader}, {Term: 1, FromMS: 6100, ToMS: 6100, EndSeenBy: ByNobody}})
	if len(got) != 1 || got[0].ToMS != 3000 || got[0].EndSeenBy != ByNobody {
		t.Errorf("%+v", got)
	}
}
