// Package compare defines the benchmarks that compare dmalloc with other systems. It reduces the rounds of each one to a ratio,
// and reports whether the ratio meets its target.
//
//	Rows ──▶ Run: each round, each row: ours, theirs (the next round: theirs, ours) ──▶ Outcomes ──▶ Table, CSV, JSON
//	             └─ Bench: starts servers, measures one Task                                └──▶ Page, Details, Chart (without targets)
//
// A task is one measurement on one system (a peer). A row is one benchmark: a task on dmalloc ("ours") and a task on a baseline
// ("theirs"). A round measures both once. A row's aim is the target for the ratio of the two results, and its outcome holds the
// results of all rounds.
//
//	COMPARE1  The two sides of a ratio are measured one after the other, in the same round.
//	COMPARE2  A ratio is the median of the rounds' ratios, and is always shown with their minimum and maximum.
//	COMPARE3  No row is omitted. An unmeasured row gives the reason, and a row that missed its target says so.
//
// The package starts no processes: the caller supplies a Bench. Only machine*.go do I/O, to inspect the machine.
package compare
