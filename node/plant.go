//go:build planted

package node

import "dmalloc/internal/server/leases/holder"

// Plant activates a planted bug in the services of every node of this process, and reports whether it knows the name.
// Call it before any node starts.
func Plant(name string) bool { return holder.Plant(name) }

// Plants returns the names that Plant knows.
func Plants() []string { return holder.Plants() }
