// Package observer gives a node a client that sees the cluster from outside, as a shell or the launcher does.
//
// A node's own client uses the links between nodes, so during an injected partition it sees only its own side, and would report
// that available companies are down. The observer opens client connections instead. Injected faults and the topology do not apply to
// those. A real network failure does, and package health then marks the report as partial.
//
//	OBSERVER1  The node learns nothing from the observer. A directory that crosses an injected partition stays in the observer.
//
// The observer connects to a node at its first request to that node. Its only goroutines are those of its connections, which end
// with Close.
//
// Next: package status, whose routes use it.
package observer
