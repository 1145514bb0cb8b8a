package features

import (
	"dmalloc/repl"
	"dmalloc/repl/admin"
	"dmalloc/repl/documents"
	"dmalloc/repl/drills"
	"dmalloc/repl/faults"
	"dmalloc/repl/jobs"
	"dmalloc/repl/leases"
	"dmalloc/repl/lessons"
	"dmalloc/repl/locks"
	"dmalloc/repl/memory"
	"dmalloc/repl/raft"
	"dmalloc/repl/receipts"
	"dmalloc/repl/registers"
	"dmalloc/repl/retry"
	"dmalloc/repl/sharedmem"
	"dmalloc/repl/snapshots"
	"dmalloc/repl/tables"
	"dmalloc/repl/transactions"
)

// The order is that of completion, and of the commands within a section of the help.
func init() {
	repl.Register(
		memory.Feature(),
		snapshots.Feature(),
		tables.Feature(),
		documents.Feature(),
		transactions.Feature(),
		locks.Feature(),
		retry.Feature(),
		leases.Feature(),
		sharedmem.Feature(),
		registers.Feature(),
		jobs.Feature(),
		admin.Feature(),
		raft.Feature(),
		lessons.Feature(),
		faults.Feature(),
		drills.Feature(),
		receipts.Feature(),
	)
}
