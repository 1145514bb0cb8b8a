//go:build planted

package disk

// plantedUnsynced is a planted bug: the store acknowledges puts without a sync. Only a power failure exposes it.
var plantedUnsynced bool

// Plant enables the named bug in every store of this process, and reports whether the name is known. Call it before opening a
// store.
func Plant(name string) bool {
	plantedUnsynced = name == "unsynced-registers"
	return plantedUnsynced
}

// Plants returns the names that Plant accepts.
func Plants() []string { return []string{"unsynced-registers"} }
