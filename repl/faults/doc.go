// Package faults has the shell commands that inject and heal network, disk, clock and Byzantine faults, such as partition, disk
// and heal.
//
// The launcher, which owns the nodes' processes, keeps the list of faults and passes them to the nodes. The shell reaches it
// through s.Options.Control, which is nil if there is no way to it.
//
// # Conventions
//
// Feature describes the commands to the shell (package repl). The shell checks a line against the command's forms, and then
// calls its function with the shell s and the call c. The function returns a repl.Result, which the shell prints as a table, CSV
// or JSON.
//
//   - c.Args has the words after the command's name, without the options.
//   - A command that is marked Long has no overall timeout. It calls c.RequestContext to limit a single request.
//   - In a Result, Fields are for JSON, and Columns and Rows for tables and CSV. Right marks the right-aligned columns. In table
//     output, Text replaces the rows. Note goes to standard error.
//   - repl.NoChange says that a command changes no data, so it has no receipt.
package faults
