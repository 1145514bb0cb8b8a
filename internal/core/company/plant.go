//go:build planted

package company

// Injected bugs, which show that a drill or a test detects them.
var (
	plantedTwice   bool // a resent request is applied again
	plantedForget  bool // snapshots omit the stored replies
	plantedDirty   bool // freed memory is not zeroed
	plantedOverlap bool // the second half of an allocation stays free
	plantedShort   bool // a snapshot lacks the effects of the last entry
	plantedRevive  bool // a late COMMIT allocates for an aborted transaction

	plantedBlindExpiry bool // REAP removes a key without checking its version and deadline
)

func plants() map[string]*bool {
	return map[string]*bool{
		"double-apply":   &plantedTwice,
		"forget-answers": &plantedForget,
		"freed-bytes":    &plantedDirty,
		"overlap":        &plantedOverlap,
		"short-snapshot": &plantedShort,
		"revive-commit":  &plantedRevive,
		"blind-expiry":   &plantedBlindExpiry,
	}
}

// Plant injects the named bug into every company of this process, and reports whether it is known. The name of one of OldRules
// switches that rule off. Call it before anything runs.
func Plant(name string) bool {
	if bug := plants()[name]; bug != nil {
		*bug = true
		return true
	}
	return ForceRule("company", rulesByFormat[:], name)
}

// Plants returns the names of the bugs that Plant accepts.
func Plants() []string {
	return []string{"double-apply", "forget-answers", "freed-bytes", "overlap", "short-snapshot", "revive-commit", "blind-expiry"}
}

// before holds each company's state from before its last entry, for plantedShort.
var before = map[*Company]*Snapshot{}

func (c *Company) keepBefore() { before[c] = c.capture() }

// short returns a snapshot that has the index of the last entry, but not its effects.
func (c *Company) short() *Snapshot {
	s := before[c]
	if s == nil {
		return c.capture()
	}
	late := *s
	// Keep the old contents, but claim the present position in the log.
	late.index = c.index
	late.clock = c.clock
	late.leader = c.leader
	return &late
}
