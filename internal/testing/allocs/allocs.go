package allocs

import "testing"

// Operation is a hot operation, with a bound on its allocations.
type Operation struct {
	Name      string
	MaxAllocs float64 // allocations of a call, on average and rounded down
	Do        func()
}

// calls is the number of calls that are averaged. It amortizes the occasional growth of a map or a tree.
const calls = 1000

// Test fails for each operation that allocates more than it may.
func Test(t *testing.T, all ...Operation) {
	t.Helper()
	if race {
		t.Skip("the race detector allocates, too")
	}
	for _, o := range all {
		if n := testing.AllocsPerRun(calls, o.Do); n > o.MaxAllocs {
			t.Errorf("%s allocates %v times, want at most %v", o.Name, n, o.MaxAllocs)
		}
	}
}

// Bench measures each operation.
func Bench(b *testing.B, all ...Operation) {
	for _, o := range all {
		b.Run(o.Name, func(b *testing.B) {
			b.ReportAllocs()
			for b.Loop() {
				o.Do()
			}
		})
	}
}
