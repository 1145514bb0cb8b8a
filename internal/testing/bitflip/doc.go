// Package bitflip lets a test flip any bit of the memory that is reachable from a value, as a fault of the RAM would.
//
// [Regions] divides that memory into fields, and [Pick] chooses among their bits with equal probability. The caller must keep all
// other goroutines away from the value meanwhile. [Live] flips a known field instead, while others may read it.
//
// Reflection does not reach everything. The walk omits the tables of maps, the variables that closures have captured, channels,
// and what an unsafe.Pointer refers to. A flip in a key or a value of a map is imitated by replacing the entry. Memory that two
// slices share counts twice, unless they start at the same address.
package bitflip
