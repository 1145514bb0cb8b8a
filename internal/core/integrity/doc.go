// Package integrity lets a state machine notice that its own memory has changed, as when a bit flips in RAM.
//
// A structure keeps a checksum of what it stores. It checks the sum before it uses the data, and before it computes a new sum that
// would cover any damage. On a mismatch it calls [Fail], which abandons the whole operation by a panic. An error result would not
// do: nearly every function of a state machine reads the state, and none of them can go on with a damaged one. The code that
// entered the state machine receives the [Damage] from [Catch].
//
//	INTEGRITY1  An operation that meets damage has no result. It may have changed the state in part, so the state is discarded.
//	INTEGRITY2  Checksums are local to a process. No stored file, log entry or result depends on them.
//
// Next: package owner (internal/server/company/owner), which withdraws a damaged replica.
package integrity
