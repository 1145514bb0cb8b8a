// Package plain moves bytes with the disk or the network alone, as the baseline of the file transfer benchmarks.
//
// Send has one goroutine, which its stop function waits for. Copy has one for each copy, and waits for them.
package plain
