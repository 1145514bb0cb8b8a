//go:build planted

package client

import (
	"dmalloc/client/locks"
	"dmalloc/client/snapshots"
)

// Planted bugs are deliberate defects that show that the tests would detect them. Only builds with the tag "planted" have them.

// Plant enables the named bug in every Heap of this process, and reports whether the name is known. Call it before anything runs.
func Plant(name string) bool { return snapshots.Plant(name) || locks.Plant(name) }

// Plants lists the bugs that Plant knows. Only a test with a running cluster can detect them.
func Plants() []string { return append(locks.Plants(), "loose-restore") }
