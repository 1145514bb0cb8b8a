package snapshots

import "strings"

// exclusions lists what is missing from a snapshot. Job modules are never included.
func exclusions(hasRegisters bool) []string {
	if hasRegisters {
		return []string{"job modules"}
	}
	return []string{"registers", "job modules"}
}

// ExclusionNote returns a note on what a backup lacks, for a user who saves one or starts a cluster from one.
func ExclusionNote(hasRegisters bool) string {
	return "note: this snapshot does not include " + strings.Join(exclusions(hasRegisters), " or ")
}
