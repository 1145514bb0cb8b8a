// Package integration has no code, only the tests that start a cluster inside the test process. They share one package because each
// test binary that contains a node takes long to link (LINT11). Each file is named after its feature:
//
//	go test ./internal/integration -run TestWatch
//
// The tests run in virtual time; package testcluster has the rules for that. Those that connect another process use the real clock
// and have the build tag long. Tests that need the internals of package node are in that package.
package integration
