// Package runs takes preallocated blocks from the user's node.
//
// In a cluster that preallocates (one that was started with --runs), a node reserves runs of small blocks from the companies, and
// hands out their blocks without a log entry. It reports those allocations to the companies a little later. Until then, a company
// does not know that such a block is allocated, so before a free or a listing the client makes sure that the company has the
// report.
//
// How the client does that depends on where it runs:
//
//	                  inside the node                        in another process
//	allocate          Local.Take                             TAKE to the user's node
//	before a free     Local.Handed, added to the FREE        TELL for that block, if it is recent
//	before a listing  Local.Tell                             TELL for all blocks
package runs
