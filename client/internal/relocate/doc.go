// Package relocate drives a move of a table's hash slots from one company (shard) to another.
//
// A move has three steps. The directory records it and lets the table use the target, the mover of package slots transfers the
// keys, and the directory updates its slot map. Any client may run the later steps, any number of times.
package relocate
