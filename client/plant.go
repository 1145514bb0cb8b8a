//go:build planted

package client

import (
	"dmalloc/client/locks"
	"dmalloc/client/snapshots"
)

// Plant enables the named bug in every Heap of this process, and reports whether the name is known. Call it before anything runs.
func Plant(name string) bool { return snapshots.Plant(name) || locks.Plant(name) }

// Plants lists the bugs that Plant knows. They need a cluster to show.
func Plants() []string { return append(locks.Plants(), "loose-restore") }
