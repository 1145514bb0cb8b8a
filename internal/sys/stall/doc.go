// Package stall detects that this process has stalled: it was stopped, its machine was suspended, or it was starved of CPU.
// Requests that were pending during a stall are stale. Their clients may have given up, and newer operations may have completed
// since.
//
//	          tick   tick                          check
//	process   ──|──────|───────  stalled  ────────────|──▶
//	                   └─── longer than Threshold ────┘
//	request            A ·······························▶ StalledSince(A): true    reject it
//	                                                    B ▶ StalledSince(B): false   serve it
//
//	STALL1  Every check after a stall detects it, whether it comes before or after the next tick of Run. The order in which
//	    goroutines resume does not matter.
//	STALL2  A process that is merely slow may be reported as stalled. So a request that is rejected as stale can be sent again,
//	    and then counts as new.
//
// The package uses one local clock, and never compares clocks. It does not detect stalls shorter than Threshold.
package stall
