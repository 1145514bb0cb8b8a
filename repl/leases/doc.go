// Package leases has the shell commands that manage the leases of the shell's node: lease, release, leases and sync.
//
// A lease is a node's right to cache pages for a limited time. With --write-back, the holder of a write lease also caches
// writes, until it flushes them to the company.
//
// # Conventions
//
// Feature describes the commands to the shell (package repl). The shell checks a line against the command's forms, and then
// calls its function with the shell s and the call c. The function returns a repl.Result, which the shell prints as a table, CSV
// or JSON.
//
//   - c.Args has the words after the command's name, without the options.
//   - In a Result, Fields are for JSON, and Columns and Rows for tables and CSV. Right marks the right-aligned columns. In table
//     output, Text replaces the rows. Note goes to standard error.
//   - repl.Partial lets a listing return what it can get while some companies are down.
package leases
