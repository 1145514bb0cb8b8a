// Package snapshots is the client for consistent, point-in-time snapshots of the heap.
package snapshots
