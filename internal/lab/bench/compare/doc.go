// Package compare lists what a heap is compared with, makes one ratio of the numbers of several rounds, and says whether
// that ratio meets its aim.
//
//	Rows ──▶ Run: each round, each row: ours, theirs (the next round: theirs, ours) ──▶ Outcomes ──▶ Table, CSV, JSON
//	             └─ Bench: starts servers, measures one Task                                └──▶ Page, Details, Chart (without aims)
//
//	COMPARE1  Ours and theirs of one ratio were measured next to each other, in the same round.
//	COMPARE2  A ratio is the median of the rounds' ratios, and never shown without the least and the greatest of them.
//	COMPARE3  Nothing is left out: a row that was not measured says why, one that missed its aim says so.
//
// The package starts nothing itself: its caller hands in a Bench. Only machine*.go do I/O: they look at the machine.
package compare
