// Package bench is a load generator for a running cluster. It runs any mix of operations, sizes and client counts, discards a
// warm-up period, and reports throughput and latency percentiles.
//
//	clients ──▶ op drawn from the mix ──▶ Heap ──▶ latency into a recorder ──▶ Report
//
// The load is closed-loop: each client waits for a reply before its next request, so K clients keep K operations in flight.
// Only [Overload] is open-loop: it starts requests at a fixed rate.
//
// Latencies are recorded exactly, not in histogram buckets. The package treats the heap as a black box.
package bench
