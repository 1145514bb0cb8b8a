package features

import (
	"dmalloc/internal/server/web"
	"dmalloc/internal/server/web/batches"
	"dmalloc/internal/server/web/companies"
	"dmalloc/internal/server/web/documents"
	"dmalloc/internal/server/web/jobs"
	"dmalloc/internal/server/web/leases"
	"dmalloc/internal/server/web/locks"
	"dmalloc/internal/server/web/memory"
	"dmalloc/internal/server/web/names"
	"dmalloc/internal/server/web/nodes"
	"dmalloc/internal/server/web/page"
	"dmalloc/internal/server/web/raft"
	"dmalloc/internal/server/web/receipts"
	"dmalloc/internal/server/web/registers"
	"dmalloc/internal/server/web/snapshots"
	"dmalloc/internal/server/web/status"
	"dmalloc/internal/server/web/tables"
	"dmalloc/internal/server/web/transactions"
)

// The order is that of the index, GET /v1.
func init() {
	web.Register(
		memory.Feature,
		transactions.Feature,
		batches.Feature,
		names.Feature,
		snapshots.Feature,
		leases.Feature,
		registers.Feature,
		documents.Feature,
		tables.Feature,
		locks.Feature,
		receipts.Feature,
		jobs.Feature,
		status.Feature,
		nodes.Feature,
		companies.Feature,
		raft.Feature,
		page.Feature,
	)
}
