// Package retry has the shell command `again`, which retries a change whose outcome is unknown.
//
// The outcome of a change is unknown if its reply was lost. Typing the command a second time would send a new request, which
// could apply the change twice. `again` resends the original request, which the cluster recognizes by its ID.
//
// Feature describes the command to the shell (package repl). The command returns a repl.Result, whose Text is for table output
// and whose Fields are for JSON and CSV. `_` is the shell's reference to the last address that a command has printed.
package retry
