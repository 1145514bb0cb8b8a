//go:build planted

package owner

// Injected bugs, which show that drills detect them.
var (
	plantedEarly bool // a WRITE is acknowledged before its entry is on a majority
	plantedStale bool // any owner serves reads from its own state, without contacting a majority
	plantedHasty bool // `--acks all` does not wait for one of the owners
)

// Plant enables the named bug in every owner of this process, and reports whether the name is known. It must be called before any
// Host is opened.
func Plant(name string) bool {
	bugs := map[string]*bool{
		"early-ack":  &plantedEarly,
		"stale-read": &plantedStale,
		"hasty-all":  &plantedHasty,
	}
	bug := bugs[name]
	if bug == nil {
		return false
	}
	*bug = true
	return true
}

// Plants returns the names that Plant accepts.
func Plants() []string { return []string{"early-ack", "stale-read", "hasty-all"} }
