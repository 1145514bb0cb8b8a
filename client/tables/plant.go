//go:build planted

package tables

// plantedSuccessor makes the cleanup of a collected object remove the cache entry of the object that has replaced it (A1).
var plantedSuccessor bool

// plant injects the named bug, and reports whether the name is known. This package's own tests find it.
func plant(name string) bool {
	plantedSuccessor = name == "drop-successor"
	return plantedSuccessor
}
