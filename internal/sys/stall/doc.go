// Package stall notices that this process has stood still: somebody stopped it, its machine slept, or it got no processor for
// long. Requests that waited in it meanwhile are late: their clients may have given up, and others may have done newer things.
//
//	          beat   beat                           look
//	process   ──|──────|─────  stands still  ─────────|──▶
//	                   └──── longer than Longest ─────┘
//	request            A ·······························▶ Stood(A): true    refuse it
//	                                                    B ▶ Stood(B): false   do it
//
//	STALL1  Whoever looks after a gap sees it, before and after the beat that follows: nothing depends on which goroutine goes
//	    on first.
//	STALL2  A process that runs, but slowly, may be taken for one that stood still. So a request that is refused for this reason
//	    can be sent again, and then is new.
//
// It goes by one clock of one machine, and compares no two. What is shorter than Longest is not noticed.
package stall
