// Package nodes has the HTTP routes for adding, removing, stopping and restarting nodes, and for injecting faults.
// They need a launcher.
package nodes
