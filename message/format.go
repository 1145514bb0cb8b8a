package message

// A cluster's data format is the version of its files, and of the rules by which it applies log entries. It rises by itself once
// all nodes support a newer one. docs/design/formats.md has the rules for compatibility.
const (
	// LatestFormat is the format of this program. It is not released yet, so it may still get new rules.
	LatestFormat = 10
	// PreviousFormat is the format of the previous release, and the oldest in which a cluster serves requests. A cluster has it only
	// during a rolling upgrade.
	PreviousFormat = 9
	// OldestFormat is the oldest format that this program opens. Those before PreviousFormat occur only in stored data.
	OldestFormat = 3
)
