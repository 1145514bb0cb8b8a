// Package stats holds a node's request metrics: lock-free latency histograms for each operation and each stage of the write
// path, and counters for each status code.
//
// The same numbers leave the node in three forms: [Stats.Report] for the STATS request, [Stats.AddMetrics] for
// /metrics, and the difference of two samples ([Sample.Since]) for live views.
//
// Recording takes no lock and allocates nothing, because every request does it. A reader therefore sees no consistent
// cut: counts that are read one after another may include different requests.
//
// There is no goroutine here. Next: package statuswatch, which serves the samples.
package stats
