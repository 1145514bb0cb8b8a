//go:build planted

package locks

// plantedUnchecked makes a transaction commit without checking the tokens that it requires.
var plantedUnchecked bool

// Plant injects the named bug into every client of this process, and reports whether it knows the name. Call it before any
// client runs.
func Plant(name string) bool {
	plantedUnchecked = name == "unchecked-token"
	return plantedUnchecked
}
