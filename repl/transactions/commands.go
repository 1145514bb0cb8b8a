package transactions

import (
	"fmt"

	"dmalloc/internal/core/plural"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
	"dmalloc/repl"
	"dmalloc/repl/internal/format"
)

func transactionVerbs() []repl.Verb {
	return []repl.Verb{
		{
			Name:           "begin",
			NoAbbreviation: true,
			Forms:          []string{"[--lock LOCK] [--token TOKEN]"},
			Run:            begin,
			Effects:        []repl.Effect{repl.NoChange},
			Does:           "start a transaction",
			More: "Until `commit` or `abort`, the commands `r`, `d`, `w`, `cas`, `add`, `m`, `f` and `kv` are part of the " +
				"transaction. They see its changes; other clients do not. `m` only reserves its memory until " +
				"the commit. Nothing is blocked before the commit. The commit requires the locks that this shell " +
				"has acquired with `lock`, and the one that --lock names. " +
				"Cluster commands work as usual. Changes that `abort` could not undo, such as `reg w`, are rejected. A " +
				"transaction on one line: begin; add counter -5; add other 5; commit",
			Examples: []string{"begin"},
		},
		{
			Name:           "commit",
			NoAbbreviation: true,
			Forms:          []string{""},
			Run:            commit,
			Long:           true,
			Effects:        []repl.Effect{repl.Provable},
			Does:           "apply all changes since `begin` atomically",
			More: "The commit fails and changes nothing if another client has modified data that the transaction read or, in " +
				"a script, if one of the transaction's commands failed. If the outcome is unknown, run `commit` again: a " +
				"transaction is never applied twice.",
			Examples: []string{"commit"},
		},
		{
			Name:           "abort",
			Aliases:        []string{"rollback"},
			NoAbbreviation: true,
			Forms:          []string{""},
			Run:            abort,
			Effects:        []repl.Effect{repl.NoChange},
			Does:           "discard the current transaction",
			More:           "Leaving the shell also aborts the transaction.",
			Examples:       []string{"abort"},
		},
	}
}

// begin is the command `begin`.
func begin(s *repl.Shell, c *repl.Call) (repl.Result, error) {
	switch {
	case s.Watching:
		return repl.Result{}, errWatched
	case s.Tx != nil:
		return repl.Result{}, message.Errorf(message.InvalidArgument, "a transaction is already open; `commit` or `abort` it first")
	case s.Options.Begin == nil:
		return repl.Result{}, message.Errorf(message.Unsupported, "this shell does not support transactions")
	}

	tx, err := s.Options.Begin(c.Ctx)
	if err != nil {
		return repl.Result{}, err
	}
	clear(repl.StateOf[failedCommands](s))
	return repl.Result{}, s.EnterTransaction(c, tx)
}

// errWatched refuses to begin or end a transaction in the copy of the shell that `watch` uses.
var errWatched = message.Errorf(message.InvalidArgument, "`watch` cannot begin or end a transaction")

// inTransaction returns the open transaction, for a command that ends it.
func inTransaction(s *repl.Shell) (*repl.OpenTx, error) {
	if s.Watching {
		return nil, errWatched
	}
	if s.Tx == nil {
		return nil, message.Errorf(message.InvalidArgument, "no transaction is open; run `begin` to start one")
	}
	return s.Tx, nil
}

// commit is the command `commit`. If the outcome is unknown, the transaction stays open, so that the user can commit it again.
func commit(s *repl.Shell, c *repl.Call) (repl.Result, error) {
	open, err := inTransaction(s)
	if err != nil {
		return repl.Result{}, err
	}

	// The shell sets Failed to the name of the first command of the transaction that failed. An interactive user may still
	// commit the remaining changes, after a question. A script may not. If Crashed is set, nobody may: a command may have left
	// partial changes, or a required lock is missing.
	failedInScript := open.Failed != "" && s.Ask == nil
	if open.Crashed || failedInScript {
		err := open.Transaction.Abort(c.Ctx)
		s.LeaveTransaction()
		if err == nil {
			err = message.Errorf(message.Aborted, "the transaction was aborted because %s failed; nothing was changed", open.Failed)
		}
		return repl.Result{}, err
	}

	if open.Failed != "" {
		warning := fmt.Sprintf("%s failed and is not part of the transaction. This commits the remaining changes.", open.Failed)
		if err := s.Confirm(c, warning); err != nil {
			return repl.Result{}, err
		}
		open.Failed = ""
	}

	ctx, cancel := wait.Step(c.Ctx) // it starts again with each name that the commit assigns
	defer cancel()
	done, err := open.Transaction.Commit(ctx)
	if open.Transaction.Over() { // it has committed, or has certainly failed
		s.LeaveTransaction()
	} else if err != nil {
		// The transaction stays open for another `commit`. If this one may have been applied, the method Tx now fails. Sent
		// records that, so that later commands cannot change what is committed.
		_, closedErr := open.Transaction.Tx(c.Ctx)
		open.Sent = closedErr != nil
		err = &message.Error{
			Code: message.CodeOf(err),
			Text: s.Explain(c.Ctx, err).Error() + "; it is safe to run `commit` again",
		}
	}
	if err != nil {
		return repl.Result{}, err
	}

	r := repl.Result{
		Text:   "committed: no changes\n",
		Fields: []repl.Field{{"changes", done.Changes}, {"companies", format.NonNil(done.Companies)}},
	}
	if done.Changes > 0 {
		r.Text = fmt.Sprintf("committed: %s in %s\n", plural.Count(done.Changes, "change"), format.CompaniesText(done.Companies))
	}
	return r, nil
}

// abort is the command `abort`.
func abort(s *repl.Shell, c *repl.Call) (repl.Result, error) {
	open, err := inTransaction(s)
	if err != nil {
		return repl.Result{}, err
	}
	defer s.LeaveTransaction()
	return repl.Result{Text: "aborted: nothing was changed\n"}, open.Transaction.Abort(c.Ctx)
}
