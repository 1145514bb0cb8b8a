// Package leases has the HTTP routes for leases, which let a node cache a block, and for writing back its cached changes.
package leases
