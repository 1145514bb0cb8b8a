package message

// Repair is one case of damage in a replica, and what has become of it. A node's status lists its latest ones.
type Repair struct {
	// Number counts the cases since the node started, from 1. A case keeps its number while it passes through the stages.
	Number  uint64    `json:"number"`
	Company CompanyID `json:"company"`
	// What names the damaged part, as in "the 512 bytes at 0x500000001000" or "the index of keys".
	What    string      `json:"what"`
	FoundBy Finder      `json:"found_by"`
	FoundMS int64       `json:"found_ms"` // when, in Unix milliseconds
	Stage   RepairStage `json:"stage"`
	TookMS  int64       `json:"took_ms,omitempty"` // how long the repair took, once it is complete
}

// Finder is the activity that has found damage.
type Finder string

const (
	FoundByRead       Finder = "read"       // a request or a task of the node read the state
	FoundByWrite      Finder = "write"      // a log entry was applied
	FoundBySnapshot   Finder = "snapshot"   // a Raft snapshot or a snapshot of the heap was written or loaded
	FoundByScrub      Finder = "scrub"      // the periodic check of all checksums
	FoundByComparison Finder = "comparison" // the replica differed from other owners
)

// RepairStage is how far a repair has come.
type RepairStage string

const (
	Reloading RepairStage = "reloading" // the replica is loading its own Raft snapshot and log
	Reloaded  RepairStage = "reloaded"  // that has repaired it
	Replacing RepairStage = "replacing" // its files are damaged too, so a new replica is copying the other owners' data
	Replaced  RepairStage = "replaced"  // that has repaired it
	// Unrepaired says that its own files cannot repair the replica, and that it cannot be replaced now, usually because the other
	// owners are no majority. The node keeps trying, and deletes nothing.
	Unrepaired RepairStage = "unrepaired"
	// Disputed says that the owners differ, and that no majority agrees. The company refuses requests, and nothing is deleted.
	Disputed RepairStage = "disputed"
)

// Complete reports whether the replica is intact again.
func (s RepairStage) Complete() bool { return s == Reloaded || s == Replaced }
