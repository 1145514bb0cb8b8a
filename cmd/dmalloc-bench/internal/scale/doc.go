// Package scale measures how a cluster scales with the number of clients, companies, nodes, replicas and live allocations.
//
//	Sweeps ──▶ Run: each point: a cluster of its shape, idle, filled, under load ──▶ Results ──▶ Table, JSON
//	              └─ Bench: starts clusters, measures one Task in one               └──▶ Page (Markdown), Pictures (SVG)
//
// A sweep varies one parameter, and a point is one value of that parameter. A point's shape is the configuration of its cluster.
// Its loads are the workloads that are measured there, and each load has one or two tasks, which are single measurements.
//
//	SCALE1  The points of a sweep differ in one parameter. Only points with the same shape share a cluster, and only one
//	    cluster runs at a time.
//	SCALE2  A failed measurement shows the reason in place of its result, and the others continue.
//	SCALE3  Throughput and unloaded latency are measured separately, because latency under load only reflects queueing.
//	    The clients sweep, which studies queueing, is the only one that takes both from the same measurement.
//	SCALE4  Results include figures that do not depend on the machine's load: the nodes' CPU time, frames and log entries.
//
// A Dataset measures growth with the amount of data instead: its Steps run on a tenth of it and on all of it, and SizeReport
// compares their costs.
//
// The package starts no processes: the caller supplies a Bench. docs/design/scaling.md explains why the curves bend.
package scale
