// Package tables has the shell commands that use key-value tables: kv.
//
// # Terms
//
//	content key  a key that is the SHA-256 hash of its value
//	type         a table keeps every value type that it has had; the last one is current
//	pattern      a word with a wildcard, such as a*. The commands refuse it, and suggest --prefix.
//	version      a number that increases with each change of a key; message.IndexText shows it as the user types it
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
//   - repl.StateOf returns a map in which the package keeps state between the commands of one shell.
//   - repl.Partial lets a listing return what it can get while some companies are down.
//   - Shell.QuickDirectory and Shell.QuickTable fetch optional information. They return nil if the node is slow.
//   - s.Tx is the transaction between `begin` and `commit`, or nil. s.Heap and heap(s) are both the cluster, as seen from that
//     transaction. s.Heap has the methods that all commands share, and heap(s) those of this package.
package tables
