package message

// Limits of runs, which are blocks that a company preallocates for a node: section 11.
const (
	MaxRun     = 1024 // blocks in a run
	MaxRunSize = 512  // bytes in each block
	MaxOpen    = 32   // blocks of a run that its node may allocate before it reports them
	MaxRuns    = 32   // runs per node and company
)
