//go:build planted

package client

import "dmalloc/client/snapshots"

// plantedSuccessor has what is collected take the entry of the object with it that has come in its place (A1).
var plantedSuccessor bool

// Plant makes every heap of this process wrong in the named way, and says whether the name is known. It is called before
// anything runs.
func Plant(name string) bool {
	switch name {
	case "drop-successor": // found by this package's own tests
		plantedSuccessor = true
	default:
		return snapshots.Plant(name)
	}
	return true
}

// Plants are the names that Plant knows, and that need a cluster to show.
func Plants() []string { return []string{"loose-restore"} }
