// Package allocs guards hot operations against new heap allocations. A package lists its hot operations once, each with an upper
// bound, and uses the list for both a test and a benchmark:
//
//	func hot() []allocs.Operation                              the operations and their bounds
//	func TestAllocations(t *testing.T) { allocs.Test(t, hot()...) }
//	func BenchmarkHot(b *testing.B)    { allocs.Bench(b, hot()...) }
//
// A bound is the count that was measured when it was written. Lower it when the count drops. A commit that raises it must give a
// reason. Counts do not depend on the machine's speed or load, so they are checked everywhere except under the race detector,
// which makes allocations of its own.
//
// Only tests import it.
package allocs
