// Package drills has the shell commands that test the cluster under load and faults, and compare its replicas: demo, drill,
// monkey and verify.
//
// A drill runs its own clients while it injects faults, and then checks their results; package internal/lab/drill does the work.
// The monkey injects faults in the background, while users work. The launcher, which owns the nodes' processes, runs it. The
// shell reaches the launcher through s.Options.Control.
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
package drills
