// Package repl is the shell (a read-eval-print loop). It parses a line into a command, runs the command against a heap, and
// prints the result as a table, a line of JSON, or rows of CSV.
//
// # The basic commands
//
// Each command is a function that calls a method of the client, which sends an operation of package message to the cluster.
// Files are relative to this directory.
//
//	command  function         file                  client method           operation
//	h        Shell.help       help.go               none                    none
//	t        listAllocations  memory/commands.go    Heap.Table              TABLE
//	m        malloc           memory/commands.go    Heap.MallocWith         MALLOC
//	f        free             memory/commands.go    Heap.Free               FREE
//	w        write            memory/read_write.go  Heap.Write              WRITE
//	r        read             memory/read_write.go  Heap.ReadAt             READ
//	d        dump             memory/dump.go        Heap.Lookup and ReadAt  DUMP and READ
//	kill     kill             admin/process.go      Launcher.Kill           DIE
//	revive   revive           admin/process.go      Launcher.Revive         REVIVE
//	kv put   putKey           tables/put.go         Heap.TablePut           CHANGE
//
// The table shows the simplest form of each command. For example, an allocation that spans several companies (shards) uses
// two-phase commit instead of MALLOC. `kill` and `revive` go to the launcher, which owns the nodes' processes. The shell of
// `dmalloc up` runs in the launcher's process and calls it directly. At a terminal, `t` calls Heap.DetailedTable instead
// (memory/view.go).
//
// # From a line to its function
//
// These are the steps for `m 100`:
//
//  1. Shell.readLoop (session.go) reads the line from the terminal, and passes it to Shell.runLine (shell.go). The lines of a
//     script get there through Shell.runLines (groups.go).
//  2. parseNext (trace.go) calls parseOne (parse.go), which looks up the Verb named "m" and splits the rest of the line into
//     arguments and options (arguments.go). That Verb is defined in memory/commands.go, and its field Run is malloc.
//  3. Shell.execute (execute.go) checks the arguments against the Verb's forms, and starts the timeout. Through Shell.supervise
//     and Call.run, it calls Verb.Run.
//  4. malloc parses the size and calls MallocWith on Options.Heap, which is a *client.Heap. From here on, follow
//     internal/client/memory/doc.go.
//  5. malloc returns a Result with the address, and Shell.Print writes it in the current output format.
//
// `kv put TABLE KEY JSON` takes the same path, with one more step. The Run of `kv` (tables/commands.go) is
// Shell.RunLabeledSubcommand, which selects putKey by the word "put". putKey calls TablePut, which client.Heap gets from its
// embedded tables.TableClient (client/tables/json.go).
//
// # Structure
//
//	terminal (readline) ─┐                                         ┌─▶ Heap             (client.Heap)
//	pipe, -f             ├─▶ LineReader ─▶ parse ─▶ verbs() ─▶ run ─┼─▶ client.Launcher  (starts and breaks nodes)
//	-c                   ┘      ▲             one table            └─▶ Grapher          (DOT)
//	                            │                                        │
//	   prompt, notices, trace ──┴── console ◀── table | json | csv ◀── result
//
// This package has the machinery, and only the commands that control the shell itself. Every other command is in a feature
// package below it, such as memory or tables, which describes its commands in a Feature. Package features passes them all to
// Register. Their Verbs form one table, which feeds dispatch, argument parsing, usage errors, help, completion, hints and the
// manual, so these always agree. A command receives the Shell and a Call, and returns a Result. Features do not import each
// other; one that needs another's command runs it by name, with Shell.Delegate or Shell.RunQuietly.
//
// The shell knows nothing of Raft or SQL. It reaches the cluster through the interface api.Heap. Between `begin` and `commit`,
// transaction.go wraps its memory operations in a transaction. groups.go uses package group
// to send consecutive lines of a script together.
//
// # Terms
//
//   - A form is one way to call a command, as its usage shows it: "ADDRESS SIZE DATA" is a form of `w`. Verb explains the syntax.
//   - A token is one part of a form. It is a placeholder such as ADDRESS, a literal word such as net, or an option.
//   - A tail is a last argument that takes the rest of the line verbatim, such as the DATA of `w`.
//   - A reference is a word that stands for the result of an earlier command: `_` for an address, and `last` for a snapshot.
//   - A listing is a command that prints many rows, such as `t`. During an outage it prints the rows that it can get.
//   - A long command (Verb.Long) has no overall timeout. The timeout applies to each of its requests.
//   - A spool (format.Spool) buffers output in memory, and in a temporary file once it is large.
//   - The shell's node, or home, is the node to which the shell's client is attached. The prompt shows its number.
//   - Type-ahead is what the user types or pastes while a command is running.
//
// # Invariants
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
//	REPL8  No command waits without making progress, unless waiting is its purpose. The timeout bounds a whole command or, if
//	    it is long, each of its steps (wait.Step). Bytes that cross a slow link restart the timeout of a step.
//	REPL9  `_` and `last` never outlive a command that should have set them. If that command fails, is pending or is not run,
//	    they are unset, and using them is an error that says why (references.go). After a command that the shell cannot identify,
//	    nothing is changed through them without consent (doubt.go).
//	REPL10 After Ctrl-C or a declined question, nothing runs that the user entered before (question.go). Type-ahead never
//	    answers a question.
//	REPL11 After a failure, a script runs no command that would ask at a terminal, unless it says --yes. It changes no data while
//	    it lacks a lock or a transaction that it has asked for, nor without --yes after it has failed to write a file (failures.go).
//	REPL12 While the shell has a lock, a change outside a transaction starts only after the cluster has confirmed the lock, and is
//	    stopped if the lock is lost (guard.go).
//
// # Goroutines
//
// One goroutine draws the progress of a running command (progress.go), and a command may start more for its own duration.
// An interactive shell has three more: for interrupts (interrupt.go), for the terminal's other signals (terminal.go), and
// for reporting companies without a leader (leader_watch.go). `doc watch`, `graph`, `demo` and the report of replaced nodes
// (replacement_watch.go) run between commands. Run waits for all of these. The readline library has goroutines of its own. One
// of them stays blocked after Close; it holds no resources.
//
// Next: feature.go, and package retry as the smallest feature.
package repl
