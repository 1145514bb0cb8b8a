//go:build planted

package locks

// Planted bugs are deliberate faults that show that the tests detect them.
var (
	plantedUnchecked bool // a transaction commits without checking the tokens that it requires
	plantedKept      bool // a waiter that gives up keeps a lock that it has won meanwhile
	plantedStuck     bool // a waiter that gives up does not pass its turn to the next one
)

// Plant injects the named bug into every client of this process, and reports whether it knows the name. Call it before any
// client runs.
func Plant(name string) bool {
	plantedUnchecked = name == "unchecked-token"
	plantedKept = name == "quitter-keeps-lock"
	plantedStuck = name == "quitter-keeps-turn"
	return plantedUnchecked || plantedKept || plantedStuck
}

// Plants returns the names that Plant accepts.
func Plants() []string {
	return []string{"unchecked-token", "quitter-keeps-lock", "quitter-keeps-turn"}
}
