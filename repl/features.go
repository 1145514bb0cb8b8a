package repl

import "dmalloc/client"

// The order is that of completion, and of the commands within a section of the help.
func init() {
	Register(
		memoryFeature(),
		snapshotsFeature(),
		tablesFeature(),
		documentsFeature(),
		transactionsFeature(),
		locksFeature(),
		retryFeature(),
		leasesFeature(),
		sharedmemFeature(),
		registersFeature(),
		jobsFeature(),
		adminFeature(),
		faultsFeature(),
		drillsFeature(),
		receiptsFeature(),
	)
}

// FullHeap is what all commands together need of a cluster. Options.Heap must implement it.
type FullHeap interface {
	Heap
	memoryHeap
	snapshotsHeap
	tablesHeap
	documentsHeap
	retryHeap
	leasesHeap
	sharedmemHeap
	registersHeap
	jobsHeap
	adminHeap
	drillsHeap
	receiptsHeap
	keyedHeap
}

var _ FullHeap = (*client.Heap)(nil)
