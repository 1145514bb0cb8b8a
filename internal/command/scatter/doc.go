// Package scatter marks a command whose allocations are meant to show sharding, such as `m` in the shell.
//
// A client normally fills the companies on the same hosts one after another, because that is faster (package packing). On one
// machine, all of a person's allocations would then land in company 1. Scattered allocations go to every set of owners in turn.
package scatter
