// Package testcluster runs a cluster inside a test process, for integration tests. The nodes are real: they use Raft,
// files in a temporary directory, and TCP on loopback. There is no launcher, so the test stops and starts nodes itself.
//
//	c := testcluster.New(t, 3, testcluster.Latest)
//	a, err := c.Heap().Malloc(ctx, 64)
//	c.Stop(0)
//
// The package imports node and client, so tests that use it belong in an external test package (package x_test). For a
// package below client, put them in its subdirectory integration: see LINT12.
package testcluster
