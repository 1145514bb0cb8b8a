package sim

import (
	"flag"
	"os"
	"runtime/debug"
	"testing"

	"dmalloc/internal/testing/slow"
)

var (
	histories = flag.Uint64("sim.n", 500, "how many histories to play")
	fromSeed  = flag.Uint64("sim.from", 0, "the first seed")
	oneSeed   = flag.Int64("sim.seed", -1, "print the event log of this seed; the flags below apply to it")
	salt      = flag.Uint64("sim.salt", 0, "salt for the random generator")
	clients   = flag.Int("sim.clients", 0, "how many clients")
	ops       = flag.Int("sim.ops", 0, "how many operations each")
	without   = flag.String("sim.without", "", "classes of faults to leave out")
)

// Histories produce much garbage and retain nothing, so collecting less often makes them about 50% faster.
func TestMain(m *testing.M) {
	debug.SetGCPercent(800)
	os.Exit(m.Run())
}

// Histories pass, and depend only on their seed.
func TestSameSeedSameHistory(t *testing.T) {
	slow.Skip(t)
	for seed := range uint64(50) {
		a, b := Run(Config{Seed: seed}), Run(Config{Seed: seed, Tell: true})
		if a.Failed() || a.Hash != b.Hash || a.Operations != b.Operations || a.Events != b.Events {
			t.Errorf("seed %d: %s\n%s", seed, a, b)
		}
	}
}

func BenchmarkHistory(b *testing.B) {
	seed, ops, events := uint64(0), 0, 0
	for b.Loop() {
		r := play(Config{Seed: seed})
		seed, ops, events = seed+1, ops+r.Operations, events+r.Events
	}
	b.ReportMetric(float64(seed)/b.Elapsed().Seconds(), "histories/s")
	b.ReportMetric(float64(ops)/float64(seed), "operations/history")
	b.ReportMetric(float64(events)/float64(seed), "events/history")
}
