// Package repl is the shell. It turns a line into a command, the command into a call on a heap, and the answer into a
// table, a line of JSON, or rows of CSV.
//
//	terminal (readline) ─┐                                         ┌─▶ Heap     (client.Heap)
//	pipe, -f             ├─▶ LineReader ─▶ parse ─▶ verbs() ─▶ run ─┼─▶ Control  (the launcher)
//	-c                   ┘      ▲             one table            └─▶ Grapher  (DOT)
//	                            │                                        │
//	   prompt, notices, trace ──┴── console ◀── table | json | csv ◀── result
//
// The package knows nothing of Raft or SQL, only the three small interfaces of cluster.go. The table in verbs.go feeds
// dispatch, usage errors, help, completion, the grey hints and the manual, so they always agree. arguments.go parses the
// options of all commands from it.
//
//	REPL1  With JSON output, each command prints exactly one object on one line to standard output, also if it cannot
//	    be parsed. Everything else goes to standard error.
//	REPL2  A failed command says so and counts in the exit status. The next command runs, unless the shell was told to
//	    stop.
//	REPL3  No input ends the shell by accident: bad bytes are an error of their line.
//	REPL4  Bytes from the heap reach a terminal only with control characters escaped.
//	REPL5  A file that receives heap bytes is either complete or unchanged.
//	REPL6  Memory stays bounded, whatever the size of a table, a transfer, a dump or a line.
//	REPL7  A panic in a command is an error of that command. It ends neither the shell nor the cluster, and a transaction in
//	    which it happened cannot be committed.
//
// Goroutines: one draws the progress of a running command (progress.go). An interactive shell has three more: for
// interrupts (interrupt.go), for the terminal's other signals (terminal.go), and for the watch on companies without a
// leader (watch.go). Run waits for all of them. The readline library has goroutines of its own. One of them stays blocked
// after Close; it holds no resources.
//
// Next: package client, which has the Heap.
package repl
