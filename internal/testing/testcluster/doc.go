// Package testcluster runs a cluster inside a test process, in virtual time. The nodes are real: they use Raft, SQLite and files. Only
// the clock (testing/synctest) and the network (package memnet) are simulated, so waiting costs nothing, and a busy machine causes no
// election. There is no launcher, so the test stops and starts nodes itself.
//
//	testcluster.Run(t, func(t *testing.T) {
//		c := testcluster.New(t, 3)
//		a, err := c.Heap().Malloc(t.Context(), 64)
//		c.Kill(0)
//	})
//
// A test runs in a bubble, which is synctest's term for a group of goroutines that share a virtual clock. The clock advances
// only while every goroutine of the test waits for a channel, a timer or the simulated network. Therefore:
//
//   - Pace a loop that generates load by the clock, or give it a number of rounds.
//   - Do not sleep or wait for the network while holding a mutex that another goroutine wants.
//   - Connect with Cluster.Dial, Options or HTTPClient. A real socket stops the clock.
//
// Each test binary that imports this package links a whole node, which is slow. Cluster tests therefore belong in package
// internal/integration, or in node if they need its internals: see LINT11.
package testcluster
