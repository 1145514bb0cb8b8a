// Package tracer collects the events of one shell command from all nodes, for `trace`.
//
// Start asks every node for its events, which makes the node start to record them. One goroutine for each node then polls until
// Finish. Polling keeps the recording alive, and saves the events of a node that the command kills. The polls also measure each
// node's clock. A node that does not answer is named in the result, and never fails the command.
//
// Next: package trace, which orders and describes the events.
package tracer
