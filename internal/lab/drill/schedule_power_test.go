package drill

import (
	"context"
	"fmt"
	"hash/crc32"
	"slices"
	"strings"
	"testing"
	"time"

	"dmalloc/internal/lab/history"
	"dmalloc/message"
)

func stepsOf(t *testing.T, p Plan) []Step {
	t.Helper()
	steps, err := p.Steps()
	if err != nil {
		t.Fatal(err)
	}
	return steps
}

// DRILL1: a seed with explicit kinds keeps its plan when kinds are added.
func TestSeedsKeepTheirPlans(t *testing.T) {
	kinds, err := ParseKinds("kill,wipe,pause,partition,oneway,slow,drop,disk-full,disk-slow,corrupt,clock,lie,majority,join,leave,replace")
	if err != nil {
		t.Fatal(err)
	}
	var sums []string
	for _, pace := range []time.Duration{0, 600 * time.Millisecond} {
		p := Plan{Seed: 7, Length: 5 * time.Minute, Nodes: 5, Replicas: 3, Companies: 4, ReplaceAfter: time.Second, Kinds: kinds, Pace: pace}
		sums = append(sums, fmt.Sprintf("%08x", crc32.ChecksumIEEE([]byte(Script(stepsOf(t, p))))))
	}
	if got, want := strings.Join(sums, " "), "4fdcc9bf 2f1d0f14"; got != want {
		t.Errorf("the plans have the checksums %s, want %s", got, want)
	}
}

func TestDefaultPlanHasPowerFailuresLostRepliesAndLongCuts(t *testing.T) {
	p := Plan{Seed: 1, Length: 30 * time.Minute, Nodes: 3, Replicas: 3, Companies: 3, Kinds: DefaultKinds()}
	seen := map[string]int{}
	for _, s := range stepsOf(t, p) {
		switch c := s.Command; {
		case c.Power, c.Verb == "drop replies":
			seen[c.Verb]++
		case c.OneWay && c.For == maxLongCut:
			seen[fmt.Sprint("long cut, inward ", c.Inward)]++
		}
	}
	for _, what := range []string{"kill", "kill all", "drop replies", "long cut, inward true", "long cut, inward false"} {
		if seen[what] == 0 {
			t.Errorf("the plan has no %s: %v", what, seen)
		}
	}
	if n := seen["long cut, inward true"] + seen["long cut, inward false"]; time.Duration(n)*maxLongCut > p.Length/longCutShare {
		t.Errorf("%d long cuts leave too little time for other faults", n)
	}
}

func TestPowerTakesAllNodesWhereNoneCanBeSpared(t *testing.T) {
	got := Script(stepsOf(t, Plan{Length: 20 * time.Second, Nodes: 1, Replicas: 1, Kinds: []Kind{Power}}))
	if n := strings.Count(got, "kill all --power"); n == 0 || n != strings.Count(got, "kill") {
		t.Errorf("want only power failures of all nodes:\n%s", got)
	}
}

// damagedDisk is a cluster whose node 1 starts only with --wipe.
type damagedDisk struct{ wiped bool }

func (d *damagedDisk) Do(_ context.Context, line string) error {
	switch {
	case line == "revive 1 --wipe":
		d.wiped = true
	case line == "revive 1" || strings.HasPrefix(line, "kill all"):
		return message.Errorf(message.Corrupt, "node 1 did not start")
	case strings.HasPrefix(line, "revive"):
		return message.Errorf(message.AlreadyAlive, "alive")
	}
	return nil
}

func TestRefusedFilesAfterAPowerFailureFailTheDrill(t *testing.T) {
	for script, want := range map[string]bool{
		"kill 1 --power\nrevive 1":            true,
		"kill all --power":                    true,
		"kill 1 --power\ncorrupt 1\nrevive 1": false,
	} {
		steps, err := ParseScript(script)
		if err != nil {
			t.Fatal(err)
		}
		disk := &damagedDisk{}
		p := &player{cluster: Cluster{Faults: disk}, now: func() time.Duration { return 0 }, say: func(string) {}, state: healthyState(3), failed: map[message.NodeID]bool{}}
		p.play(t.Context(), steps, 0)
		found := slices.ContainsFunc(p.findings(), func(f history.Finding) bool { return f.Check == Unrecovered })
		if out := p.state.Out(0); found != want || !disk.wiped || len(out) > 0 {
			t.Errorf("%q: findings %v, wiped %v, out %v", script, p.findings(), disk.wiped, out)
		}
	}
}
