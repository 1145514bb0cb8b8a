// Package transactions has the shell commands that open and end a transaction: begin, commit and abort.
//
// # Conventions
//
// Feature describes the commands to the shell (package repl). The shell checks a line against the command's forms, and then
// calls its function with the shell s and the call c. The function returns a repl.Result, which the shell prints as a table, CSV
// or JSON.
//
// Between `begin` and `commit`, the shell keeps the transaction in s.Tx, and other commands add their changes to it. s.Ask is
// nil in a script, where there is no user to ask. s.Watching is set while a command runs under `watch`, which repeats it.
package transactions
