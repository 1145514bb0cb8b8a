//go:build planted

package translog

// Planted bugs, to show that a test finds them.
var (
	plantedStray bool // accept a leaf of another company or generation
	plantedBlind bool // a witness skips the consistency check
	plantedEdge  bool // a decoded edge loses its smallest subtree
)

func plants() map[string]*bool {
	return map[string]*bool{"stray-leaf": &plantedStray, "blind-witness": &plantedBlind, "short-edge": &plantedEdge}
}

// Plant enables the named bug, and reports whether the name is known.
func Plant(name string) bool {
	bug := plants()[name]
	if bug != nil {
		*bug = true
	}
	return bug != nil
}

// Plants returns the names that Plant accepts.
func Plants() []string { return []string{"stray-leaf", "blind-witness", "short-edge"} }
