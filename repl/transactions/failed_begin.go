package transactions

import (
	"errors"

	"dmalloc/repl"
)

// If a script's `begin` fails without opening a transaction, the following changes would take effect one by one, and `abort` could
// not undo them. So they are refused, up to the command that would have ended the transaction.

// failedCommands has the key "begin" while a script is between such a `begin` and its `commit` or `abort`.
type failedCommands map[string]bool

// noteFailedBegin tracks that state. Without a transaction, `commit` and `abort` fail too, so it sees them as well.
func noteFailedBegin(s *repl.Shell, c *repl.Command) {
	switch c.Verb.Name {
	case "begin":
		repl.StateOf[failedCommands](s)["begin"] = s.Tx == nil
	case "commit", "abort":
		clear(repl.StateOf[failedCommands](s))
	}
}

// lacksTransaction returns an error if the script's changes were meant for a transaction that has not begun.
func lacksTransaction(s *repl.Shell) error {
	if repl.StateOf[failedCommands](s)["begin"] {
		return errors.New("`begin` failed; the script cannot change data until its `commit` or `abort`")
	}
	return nil
}
