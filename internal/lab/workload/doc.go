// Package workload has one workload for each feature of dmalloc. Each workload uses a few cells. A cell is a word, key, document,
// name, lock or register that holds a number. The workload reads and changes its cells with every kind of request that the feature
// has, and package history checks that each cell is linearizable. A new kind of request therefore needs no checker of its own.
//
//	feature.requests ──▶ request ──┬─▶ a Go client that stays connected ─┬─▶ one history for each cell ──▶ Report.Check
//	                               └─▶ HTTP, at a random node ───────────┘        ▲
//	                                                       Snapshot, Restore, MayLose: what the operator did
//
// Requests start at a fixed rate, whether or not earlier ones have ended, so an unavailable company does not stop the load on the
// others. Most changes have an idempotency key. Their clients abandon some attempts, ignore some replies, and repeat some answered
// requests, both at once and much later. About a third of the callers are hasty: they have a short timeout, or cancel the request
// at a random step (haste.go).
//
// Behavior that does not fit into a cell is checked by scenarios, which are fixed sequences of requests (scenario.go), and by
// models, which predict the answers to random requests (model.go). The caller announces each fault as a window (windows.go), so
// that the checks know which guarantees are suspended. features.go lists the workloads, and request.go sends their requests.
//
// # Terms
//
//   - A Set runs all workloads on one cluster. A feature describes one workload, and a run is that workload in progress.
//   - A builder makes a request for a cell. A request has a form for the Go client (viaGo) and one for HTTP (viaHTTP).
//   - A caller is the client, the idempotency key and the time limit with which a request is sent.
//   - An attempt sends a request once. A retry follows an attempt that got no answer. A repeat sends a request again after it
//     was answered, to check that it has no further effect.
//   - A refusal is an error that counts as an answer, such as Missing for a read. Each request lists its refusals.
//   - A script is a request that sends other requests, its steps. Scenarios and models are scripts.
//   - A finding is a violation that a check has detected.
//   - A reply is torn if it shows data that no request can have written.
//   - A window is the period of a fault or an operation that the user of the Set has announced. A rollback is a window in which
//     the cluster returns to an earlier state, through a restore or a recovery.
//   - A stamp is a time on the clock of the histories, in nanoseconds since Start. So rolledBack(0) asks about the whole run.
//   - A reply a has the value of the request's i-th cell in a.values[i]. A cell's open counts its requests in progress, and its
//     seen is what the latest reply has shown of it.
//   - The Go clients: heaps are the two ordinary ones, slow and slower pause at their messages (slow.go), relayed reaches only
//     one node, and producer belongs to one workload.
//   - The contexts: loading ends when no new requests may start, and serving when everything must end.
//   - A run's object is the name of its table or namespace. Set.value returns a number that was never written before.
//   - Heap.Decided reads the current directory, with a linearizable read. A client.Past is a snapshot that is open for reading.
//
// A history.Op describes what a request does to a cell. Arg is the value that it writes or adds, Old is the value that a swap
// expects, and Got is the value that it found. Blind means that the reply does not show the previous value. A cell that does not
// exist holds 0, so a Write without an Arg is a removal, and a Swap without an Old succeeds only if the cell does not exist.
//
// # Invariants
//
//	WORKLOAD1  Each cell is linearizable, whichever clients and requests use it. A repeated request has no effect.
//	WORKLOAD2  Every answer to a request with an idempotency key has the same outcome.
//	WORKLOAD3  A snapshot holds what the cells held at one instant, and a restore gives them those values. A request that overlaps
//	    a restore takes effect before or after it. Only an attempt that the restore has undone may be executed again.
//	WORKLOAD4  A change is lost only where the caller has announced that with MayLose, and never if it began afterwards.
//	WORKLOAD5  A watcher sees no version go back, and reaches the final state. One that keeps up is told of every edit of a document.
//	WORKLOAD6  Once the faults are over, every request is answered within Config.Patience.
//	WORKLOAD7  The versions and lock tokens of a cell grow, also with a restore, and none is issued twice.
//	WORKLOAD8  Random requests on objects that nobody else uses get the answers that a sequential model predicts.
//	WORKLOAD9  Keys and locks that nothing changes keep their values, types and deadlines, and until a rollback their versions.
//	WORKLOAD10 A request has no effect if the error of each attempt says so, by its text or by its code (claims.go).
//	WORKLOAD11 A waiter that gives up neither keeps the lock nor blocks other waiters, unless there is an outage (waiters.go).
//	WORKLOAD12 A lock lasts at least its TTL, whatever the wall clocks show. It expires once one leader has outlasted that TTL.
//	WORKLOAD13 A request with a handle reaches the handle's allocation, or fails (handles.go).
//
// # Goroutines
//
// Start starts a goroutine for each workload, watcher and pager. Each request has one while it is in progress, and while it waits
// to be repeated. A cell has at most maxOpen requests in progress, and a repeat waits for at most Config.Later. Finish waits for
// all goroutines.
//
// Next: package matrix, which runs the workloads while it operates a cluster.
package workload
