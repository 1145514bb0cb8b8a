//go:build planted

package launcher

// plantedBlind injects a bug: the monkey ignores which nodes are already down, violating CLUSTER14.
var plantedBlind bool

// Plant enables the named bug for the whole process, and reports whether the name is known. It must be called before anything
// else runs.
func Plant(name string) bool {
	if name != "blind-monkey" {
		return false
	}
	plantedBlind = true
	return true
}

// Plants returns the names that Plant accepts.
func Plants() []string { return []string{"blind-monkey"} }
