// Package registers has the shell commands that use leaderless registers: reg.
//
// # Terms
//
//	address   a register's number
//	tag       the version of a register's value
//	shard     a group of registers that have the same replicas
//	epoch     a counter that increases when the set of nodes that store registers (the members) changes
//	round     one exchange with a quorum of replicas; a read needs a second one if it must write the newest value back
//	signed    of registers: values and replies carry signatures, so that lying replicas are tolerated and detected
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
//
// In JSON, a register's number appears twice: as the number "addr", and as the string "address" (repl.ExactField), because
// JavaScript and jq round numbers above 2^53.
package registers
