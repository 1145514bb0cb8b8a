// Package receipts has the shell commands that prove changes: receipt and keys.
//
// A receipt is a signed proof that the cluster has made a change. After `set receipts on`, the shell remembers the IDs of the
// last change's receipts in Shell.Receipts. `receipt` fetches the proofs for those IDs, and `keys` the public keys that verify
// them.
//
// # Conventions
//
// Feature describes the commands to the shell (package repl). The shell checks a line against the command's forms, and then
// calls its function with the shell s and the call c. The function returns a repl.Result, which the shell prints as a table, CSV
// or JSON.
//
//   - c.Args has the words after the command's name, without the options.
//   - A command that is marked Long has no overall timeout. It calls c.RequestContext to limit a single request.
//   - format.Escape(text, false) makes text safe for a terminal. With true, it keeps newlines and tabs.
//   - Shell.QuickDirectory and Shell.QuickTable fetch optional information. They return nil if the node is slow.
package receipts
