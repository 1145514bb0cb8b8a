// Package snapshots has the shell commands that take, read, compare, restore, save and load snapshots: snap.
//
// # Terms
//
//	last      the word for the snapshot that this shell most recently took or loaded. Like `_`, it is a reference of the shell:
//	          a command that should set it and fails unsets it, unless the command calls Shell.KeepReference.
//	past      a reader of the heap as it was in a snapshot (client.Past)
//	note      the text that the user has attached to a snapshot
//	copies    the number of nodes that store a snapshot completely, for its least replicated company
//	alone     the disk space that only this snapshot uses, and that removing it would free
//	undo      a restore first saves the current heap as a snapshot, whose field Undoes names the restored one
//
// # Conventions
//
// Feature describes the commands to the shell (package repl). The shell checks a line against the command's forms, and then
// calls its function with the shell s and the call c. The function returns a repl.Result, which the shell prints as a table, CSV
// or JSON.
//
//   - c.Args has the words after the command's name, without the options. A subcommand is c.Args[0].
//   - A command that is marked Long has no overall timeout. It calls c.RequestContext to limit a single request.
//   - In a Result, Fields are for JSON, and Columns and Rows for tables and CSV. Right marks the right-aligned columns. In table
//     output, Text replaces the rows. Note goes to standard error.
//   - format.Escape(text, false) makes text safe for a terminal. With true, it keeps newlines and tabs.
//   - repl.Partial lets a listing return what it can get while some companies are down.
package snapshots
