//go:build planted

package disk

// plantedUnsynced is a planted bug: registers are acknowledged without a sync. Only a power failure shows it.
var plantedUnsynced bool

// Plant gives every store of this process the named bug, and reports whether the name is known. It is called before anything runs.
func Plant(name string) bool {
	plantedUnsynced = name == "unsynced-registers"
	return plantedUnsynced
}

// Plants are the names that Plant knows.
func Plants() []string { return []string{"unsynced-registers"} }
