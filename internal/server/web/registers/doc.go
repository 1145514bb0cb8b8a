// Package registers has the HTTP routes for atomic registers, and for the set of nodes that store them.
package registers
