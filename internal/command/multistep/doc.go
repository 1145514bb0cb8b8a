// Package multistep stops a command that sends many requests if the heap is restored, or a company recovered, while it runs.
// Otherwise the command would combine data from before and after that event. The command's context carries a [Fence].
//
// Each restore or recovery starts a new generation of the companies that it replaces. The fence records the generation of each
// company that has replied, and compares it with the directory before each request.
//
//	MULTISTEP1  All replies that the command uses are from the same side of every restore, and from one generation of each company.
//	MULTISTEP2  Once a company that has replied is in a newer generation, the command's requests fail with TooOld.
//
// Package client applies both rules to every request. If the client has not heard of a restore, the node refuses the request
// (FENCE1).
//
// The error of one step speaks only for that step. [Interrupted] rewords it for a command whose earlier steps may have had an effect.
package multistep
