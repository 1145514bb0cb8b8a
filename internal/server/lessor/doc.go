// Package lessor is the leader's side of leases and of mapped allocations.
package lessor
