// Package leases has the shell commands that manage the leases of the shell's node: lease, release, leases and sync.
package leases
