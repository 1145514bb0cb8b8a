// Package multistep fences a command that sends many requests against restores and recoveries. Its context carries the [Fence].
//
//	MULTISTEP1  All replies that the command uses are from the same side of every restore, and from one generation of each company.
//	MULTISTEP2  Once a company that has replied is in a newer generation, the command's requests fail with TooOld.
//
// Package client applies both to every request. A node refuses the request of a client that has not heard of a restore (FENCE1).
//
// The error of one step speaks only for that step. [Interrupted] rewords it for a command whose earlier steps may have had an effect.
package multistep
