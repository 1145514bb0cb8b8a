//go:build planted

package holder

// plantedDrops enables a planted bug that a drill must find: a revoked lease is released without writing back its dirty
// pages, and the loss is not reported.
var plantedDrops bool

// Plant enables the named bug in every holder of this process, and reports whether it knows the name. Call it before any
// node starts.
func Plant(name string) bool {
	if name != "revoke-drops" {
		return false
	}
	plantedDrops = true
	return true
}

// Plants returns the names that Plant knows.
func Plants() []string { return []string{"revoke-drops"} }
