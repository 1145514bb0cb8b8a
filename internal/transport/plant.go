//go:build planted

package transport

// Planted bugs are deliberate faults that show that the tests detect them.
var (
	plantedMix         bool // a reply is matched to another request to the same node
	plantedAnyone      bool // a reply is accepted from any node
	plantedDouble      bool // a frame is delivered twice
	plantedTorn        bool // a frame truncated by a lost connection is treated as complete
	plantedLoop        bool // a relay forwards a frame that it has already forwarded
	plantedName        bool // a certificate is not checked against the node ID in the hello
	plantedIncarnation bool // Raft frames for another incarnation are delivered
	plantedUnsent      bool // a relay reports every failed request as unsent, even one that it has delivered
)

// Plant enables the named bug in every Transport of this process, and reports whether the name is known. It must be called before
// any Transport is created.
func Plant(name string) bool {
	bug := map[string]*bool{
		"mixed-answers":   &plantedMix,
		"any-answerer":    &plantedAnyone,
		"frame-twice":     &plantedDouble,
		"torn-frame":      &plantedTorn,
		"relay-loop":      &plantedLoop,
		"any-name":        &plantedName,
		"any-incarnation": &plantedIncarnation,
		"relay-unsent":    &plantedUnsent,
	}[name]
	if bug == nil {
		return false
	}
	*bug = true
	return true
}

// Plants returns the names that Plant accepts.
func Plants() []string {
	return []string{
		"mixed-answers",
		"any-answerer",
		"frame-twice",
		"torn-frame",
		"relay-loop",
		"any-name",
		"any-incarnation",
		"relay-unsent",
	}
}
