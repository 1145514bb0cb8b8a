// Package history records the calls that clients make, and checks their results against a sequential specification.
// The drill and the tests use it. It starts no cluster and makes no calls.
//
//	client ──▶ Log.Begin, the call, Log.End ──▶ Recorder.History ──▶ Check ──▶ findings, each with a short counterexample
//
// Terms:
//
//   - A history is a list of calls (Op), each with its result and the times at which it began and returned. Those times are
//     stamps: nanoseconds on the recorder's clock.
//   - A key names an object whose calls are checked on their own: a cell (a few bytes of an allocation), a register, or a part
//     of the allocation table.
//   - A model is a sequential specification: a function from a state and a call to the next state. A history is legal, or
//     linearizable, if its calls have an order that agrees with real time and with the model. Porcupine is the library that
//     searches for such an order.
//   - A call has an unknown outcome, or is unanswered, if its client cannot tell whether it took effect. An optional call is one
//     that the search may leave out of the order.
//   - A finding is a violation that a check has found.
//   - A group is a set of calls whose availability is measured together: those to one company, to the registers or to shared
//     memory, or all mallocs.
//   - The holder is the node that has a lease. It absorbs a write if it acknowledges it from its cache, and flushes the write
//     when it stores it in the company's Raft log ("the log").
//   - In an Op, Do is the kind of call, Arg the value that it writes or adds, Old the value that a swap expects, and Got the
//     value that it found. Call and Return are its stamps, and Return is Forever if it was never answered. Code is Done unless
//     the call was refused. Torn is set if it found bytes that nobody wrote. Back is set under write-back, and Holder is then
//     the node through which the call was made. A Peek is a read of freed memory.
//
// Recording (record.go)
//
//	HISTORY1  Stamps increase strictly across all clients, so one call precedes another only if it did in real time.
//	HISTORY2  A write with an unknown outcome never returns, and gets a client number of its own.
//	HISTORY3  Only two kinds of calls are omitted: those that certainly had no effect, and unanswered reads.
//	HISTORY4  Every write of a run has a different value, so a value identifies its write.
//
// Checking (check.go, model.go, whole.go, table.go)
//
// Each key is checked for linearizability on its own, with porcupine. A search that runs out of time is a finding. Check
// examines a whole run. Linearizable and CheckCell need only a list of calls. CheckLedger checks transactions.
//
//	HISTORY5  Shrinking a counterexample removes only calls whose removal keeps a legal history legal (shrink.go).
//	HISTORY6  The allocator's history is divided only where the whole is legal if and only if all pieces are (pieces.go).
//	HISTORY7  In a register, each reported tag belongs to one value, and each value to one tag (tags.go).
//	HISTORY8  The fencing tokens of a company's leases are unique and increasing (tokens.go).
//
// Write-back (back.go, losses.go, search.go)
//
// Under write-back, the node that holds a lease may acknowledge a write from its cache: it "absorbs" the write. Such a write
// may be lost, but only if the node's process ends or the lease expires first, and a node that survives must report the loss.
//
//	HISTORY11  A loss is an operation in a cell's history, between two status replies of its node. Either a fault ended the
//	    process between them, or the node reported more lost bytes and a lease under which it had written had expired without
//	    being replaced. If the lease expired earlier, the loss begins then, because other nodes see the expiry first. A loss
//	    need not happen, except that one must happen if another process gave the second reply.
//	HISTORY12  A loss is added only if the node had absorbed a write to the cell that is not known to be in the log. It ends
//	    with the first later call of a kind that HISTORY14 lists. An expired lease causes at most one loss.
//	HISTORY13  A cell's state is the last value that one holder absorbed, and the values that the log may contain instead. A
//	    holder writes back one version of a page at a time, so a loss leaves each page with the value of some moment, and
//	    discards later values permanently. Until then, readers see only the last value.
//	HISTORY14  An absorbed write can no longer be lost once the holder has completed a sync or a release, or was granted another
//	    lease on the cell (LEASE18); once a call through the holder has gone through the log; or once a client of another node
//	    has read, changed or leased the cell.
//	HISTORY15  A history without a loss is checked as if there were no write-back.
//	HISTORY16  The search visits each state that is possible at a point of the history at most once. HISTORY4 keeps them few.
//	    If they exceed a fixed limit, the cell is undecided, which is not a pass, and the finding says so.
//
// The model does not require that a write to one cell also flushes the other dirty cells of its page. An unanswered write
// may or may not have been absorbed.
package history
