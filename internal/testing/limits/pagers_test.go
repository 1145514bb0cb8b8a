package limits

func pagerLimits() area {
	const broker = "internal/server/documents/pagers "
	return area{name: "custom pagers", limits: []limit{
		{what: "time to answer a call", source: "internal/core/documents/paging CallTimeout", unit: inNanoseconds, beyond: "`timeout`", provedBy: broker + "TestCallsTimeOut"},
		{what: "open calls per namespace, without nested ones", source: "internal/core/documents/paging MaxCalls", beyond: "further calls wait", provedBy: broker + "TestWatchesAreBounded"},
		{what: "calls in a chain of nested requests", source: "internal/core/documents/paging MaxDepth", beyond: "`pager_unavailable`", provedBy: broker + "TestNestedCallsAreBounded"},
		{what: "HTTP requests waiting for pagers, per node and caller", source: "internal/server/web defaultOpen", beyond: "503 `busy`", provedBy: "internal/integration TestPagerBehindItsOwnReaders"},
		{what: "reads and writes waiting for one pager", source: broker + "MaxJobs", beyond: "`busy`", provedBy: broker + "TestJobsAreBounded"},
		{what: "size of the writes waiting for one pager", source: broker + "MaxJobBytes", unit: inBytes, beyond: "`busy`", provedBy: broker + "TestJobsAreBounded"},
		{what: "watched documents per namespace, summed over nodes and Go clients", source: broker + "MaxWatches",
			beyond: "the watchers on the node or client that exceeds it get only cached copies", provedBy: broker + "TestWatchesAreBounded"},
		{what: "nodes and Go clients that watch one namespace", source: broker + "maxSessions", beyond: "further ones get only cached copies", provedBy: broker + "TestSessionsAreBounded"},
		{what: "length of a pager's reason for a rejection or failure", source: "internal/core/documents/paging MaxReason", unit: inBytes, beyond: "it is truncated", provedBy: "internal/integration TestPagers"},
	}}
}
