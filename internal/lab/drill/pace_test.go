package drill

import (
	"testing"
	"time"

	"dmalloc/message"
)

// A plan keeps its pace for any kinds and any number of tolerated failures, and fault durations still vary.
func TestPlanKeepsItsPace(t *testing.T) {
	for _, c := range []struct {
		nodes, replicas int
		pace            time.Duration
		kinds           string
	}{
		{3, 3, 900 * time.Millisecond, "kill,pause,partition"},
		{5, 5, 700 * time.Millisecond, "kill:4,pause:4,partition:2,oneway:2,slow,drop"},
		{5, 3, 10 * time.Second, "kill,slow"},
		{3, 3, 400 * time.Millisecond, "slow,drop"},
	} {
		kinds, err := ParseKinds(c.kinds)
		if err != nil {
			t.Fatal(err)
		}
		p := Plan{Seed: 3, Length: 45 * time.Minute, Nodes: c.nodes, Replicas: c.replicas, Companies: 3, Kinds: kinds, Pace: c.pace}
		steps, err := p.Steps()
		if err != nil {
			t.Fatal(err)
		}
		faults, short, long := 0, time.Duration(0), time.Duration(0)
		at, down := time.Duration(0), map[int]time.Duration{}
		for _, s := range steps {
			at += s.After
			lasted := s.Command.For
			switch v := s.Command.victim(); s.Command.Verb {
			case "kill", "pause":
				down[v] = at
			case "revive", "resume":
				lasted = at - down[v]
			}
			if s.Command.Kind() != "" {
				faults++
			}
			if lasted > 0 && (short == 0 || lasted < short) {
				short = lasted
			}
			long = max(long, lasted)
		}
		if want := int(p.Length / c.pace); faults < want*95/100 || faults > want*105/100 {
			t.Errorf("%d nodes, %s: %d faults, want about %d", c.nodes, c.kinds, faults, want)
		}
		if long < 5*short || c.pace >= 700*time.Millisecond && long < 500*time.Millisecond {
			t.Errorf("%d nodes, %s: faults last %v to %v", c.nodes, c.kinds, short, long)
		}
		t.Logf("%d nodes, %s: %d faults of %v to %v", c.nodes, c.kinds, faults, short, long)
	}
}

// Kinds are drawn in proportion to their weights.
func TestPlanKeepsItsWeights(t *testing.T) {
	kinds, _ := ParseKinds("kill:6,slow:2")
	p := Plan{Seed: 3, Length: time.Hour, Nodes: 3, Replicas: 3, Companies: 3, Kinds: kinds, Pace: time.Second}
	steps, err := p.Steps()
	if err != nil {
		t.Fatal(err)
	}
	if n := countFaults(steps, 0); n["kill"] < 2*n["slow"] || n["kill"] > 4*n["slow"] {
		t.Errorf("%v, though kill comes three times as often", n)
	}
}

// A late step does not delay the rest, but faults keep their durations and wait for those planned to end earlier.
func TestTimetable(t *testing.T) {
	const ms = time.Millisecond
	tt := &timetable{margin: 100 * ms, began: map[int]stepTime{}}
	who := func(v int) []NodeRef { return []NodeRef{{Victim: v}} }
	for i, c := range []struct {
		after   time.Duration
		command Command
		due     time.Duration
		done    time.Duration
	}{
		{1000 * ms, Command{Verb: "kill", Nodes: who(1)}, 1000 * ms, 1300 * ms},
		{500 * ms, Command{Verb: "revive", Nodes: who(1)}, 1800 * ms, 2200 * ms},                                 // down as long as planned
		{200 * ms, Command{Verb: "partition", Groups: [][]NodeRef{who(2)}, For: 500 * ms}, 2300 * ms, 2300 * ms}, // after the revive
		{100 * ms, Command{Verb: "slow", Nodes: append(who(3), who(4)...), For: 100 * ms}, 2300 * ms, 2300 * ms}, // overlaps the partition
		{500 * ms, Command{Verb: "pause", Nodes: who(5)}, 2900 * ms, 2900 * ms},                                  // after the partition
		{2000 * ms, Command{Verb: "resume", Nodes: who(5)}, 4900 * ms, 4900 * ms},
		{1000 * ms, Command{Verb: "kill", Nodes: who(6)}, 5300 * ms, 5300 * ms}, // on time again
		{1 * ms, Command{Verb: "heal"}, 5301 * ms, 5301 * ms},
		{1000 * ms, Command{Verb: "disk full", Nodes: who(7), For: 400 * ms}, 6301 * ms, 6501 * ms},
		{600 * ms, Command{Verb: "revive", Nodes: who(7)}, 7101 * ms, 7101 * ms}, // not before the disk has space
	} {
		if due := tt.due(Step{After: c.after, Command: c.command}); due != c.due {
			t.Errorf("step %d is due at %v, want %v", i, due, c.due)
		}
		tt.done(c.command, c.done)
	}
}

// A cluster with slow commands gets fewer faults, and the result lists the skipped ones.
func TestSlowFaultsAreCounted(t *testing.T) {
	w := newFakeCluster(5, correct)
	w.commandDelay = 700 * time.Millisecond
	cfg := testConfig()
	cfg.Kinds, cfg.Pace = []Kind{Kill, Pause}, 200*time.Millisecond
	res := runOnFake(t, w, cfg)
	done, planned := res.Faults["kill"]+res.Faults["pause"], res.Planned["kill"]+res.Planned["pause"]
	if !res.OK() || planned < 40 || done > 10 || res.missing() == "" {
		t.Errorf("%d of %d\n%s", done, planned, res.Story())
	}
	w = newFakeCluster(5, correct)
	w.refuse["heal"] = message.Errorf(message.Unavailable, "no launcher") // a failed command does not count as skipped
	if res := runOnFake(t, w, testConfig()); res.OK() || res.missing() != "" {
		t.Error(res.Story())
	}
}
