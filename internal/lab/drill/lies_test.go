package drill

import (
	"context"
	"slices"
	"testing"
	"time"

	"pgregory.net/rapid"

	"dmalloc/client"
	"dmalloc/internal/lab/history"
	"dmalloc/message"
)

// DRILL2 for signed registers: lying and dead nodes count together, and the dead alone are a minority of a company.
func TestPlanStaysWithinSignedRegisterTolerance(t *testing.T) {
	both := false
	rapid.Check(t, func(t *rapid.T) {
		keepers := rapid.SampledFrom([]int{4, 7}).Draw(t, "register replicas")
		p := Plan{Seed: rapid.Uint64().Draw(t, "seed"), Length: time.Minute, Nodes: keepers + 1, Companies: 2, Kinds: []Kind{Lie, Lie, Kill, Pause, Wipe, Leave}}
		p.Replicas, p.Liars = Tolerance(rapid.SampledFrom([]int{3, 5}).Draw(t, "owners"), keepers, true)
		steps, err := p.Steps()
		if err != nil {
			t.Fatal(err)
		}
		state, at := healthyState(p.Nodes), time.Duration(0)
		for _, s := range resolvePlan(t, p, steps) {
			at += s.After
			state.Do(at, s.Command)
			out, lying := len(state.Out(at)), 0
			for _, a := range state.active {
				if a.command.Kind() == Lie {
					lying++
				}
			}
			if out > (keepers-1)/3 || out-lying > p.Minority() || len(state.nodes) < keepers {
				t.Fatalf("after %s %d of %d nodes are out, %d of them liars", s.Command, out, len(state.nodes), lying)
			}
			both = both || lying > 0 && out > lying
		}
	})
	if !both {
		t.Error("no node ever lied while another one was down")
	}
}

type fakeEvidence struct {
	liars    []client.Liar
	forgiven []message.NodeID
}

func (c *fakeEvidence) Liars(context.Context) ([]client.Liar, error) { return c.liars, nil }

func (c *fakeEvidence) Forgive(_ context.Context, n message.NodeID) ([]message.NodeID, error) {
	c.forgiven = append(c.forgiven, n)
	return nil, nil
}

// DRILL81.
func TestEvidenceAgainstAnHonestNodeFailsADrill(t *testing.T) {
	c := &fakeEvidence{liars: []client.Liar{{Node: 0}, {Node: 1}, {Node: 2}}}
	r := &run{cluster: Cluster{Evidence: c}, cfg: Config{Timeout: time.Second}, player: &player{now: func() time.Duration { return 0 }}}
	for node, lie := range map[message.NodeID]string{1: "old", 2: "silent", 3: "other"} {
		r.player.done = append(r.player.done, Done{Command: Command{Verb: "lie", Nodes: []NodeRef{nodeRef(node)}, Lie: lie}})
	}
	r.checkLiars(t.Context(), c.liars[:1])
	one := []message.NodeID{1}
	if len(r.found) != 1 || r.found[0].Check != history.Slander || !slices.Equal(r.lies.Lied, []message.NodeID{1, 3}) || !slices.Equal(r.lies.Caught, one) || !slices.Equal(c.forgiven, one) {
		t.Errorf("found %v of %+v, and forgave %v", r.found, r.lies, c.forgiven)
	}
}
