// Package snapshots has the shell commands that take, read, compare, restore, save and load snapshots: snap.
package snapshots
