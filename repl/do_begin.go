package repl

import (
	"fmt"

	"dmalloc/message"
	"dmalloc/repl/internal/format"
)

func transactionVerbs() []verb {
	return []verb{
		{name: "begin", whole: true, forms: []string{"[--lock LOCK] [--token TOKEN]"}, run: (*Shell).begin, effects: []effect{noChange},
			does: "start a transaction",
			more: "Until `commit` or `abort`, the commands `r`, `d`, `w`, `cas`, `add`, `m`, `f` and `kv` are part of the transaction. They see its changes; other clients do not. `m` allocates immediately, and `abort` frees that memory again. Nothing is blocked before the commit. The commit requires the locks that this shell has acquired with `lock`, and the one that --lock names. " +
				"Cluster commands work as usual. Changes that `abort` could not undo, such as `reg w`, are rejected. A transaction on one line: begin; add counter -5; add other 5; commit",
			examples: []string{"begin"}},
		{name: "commit", whole: true, forms: []string{""}, run: (*Shell).commit, effects: []effect{provable},
			does:     "apply all changes since `begin` atomically",
			more:     "The commit fails and changes nothing if another client has modified data that the transaction read or, in a script, if one of the transaction's commands failed. If the outcome is unknown, run `commit` again: a transaction is never applied twice.",
			examples: []string{"commit"}},
		{name: "abort", aliases: []string{"rollback"}, whole: true, forms: []string{""}, run: (*Shell).abort, effects: []effect{noChange},
			does:     "discard the current transaction",
			more:     "Leaving the shell also aborts the transaction.",
			examples: []string{"abort"}},
	}
}

func (s *Shell) begin(c *call) (result, error) {
	switch {
	case s.watching:
		return result{}, errWatched
	case s.begun != nil:
		return result{}, message.Errorf(message.InvalidArgument, "a transaction is already open; `commit` or `abort` it first")
	case s.opt.Begin == nil:
		return result{}, message.Errorf(message.Unsupported, "this shell does not support transactions")
	}
	tx, err := s.opt.Begin(c.ctx)
	if err != nil {
		return result{}, err
	}
	return result{}, s.enter(c, tx)
}

// errWatched refuses to begin or end a transaction in the copy of a shell that watch runs.
var errWatched = message.Errorf(message.InvalidArgument, "`watch` cannot begin or end a transaction")

// inTransaction is the transaction of a command that ends it.
func (s *Shell) inTransaction() (*begun, error) {
	if s.watching {
		return nil, errWatched
	}
	if s.begun == nil {
		return nil, message.Errorf(message.InvalidArgument, "no transaction is open; run `begin` to start one")
	}
	return s.begun, nil
}

func (s *Shell) commit(c *call) (result, error) {
	b, err := s.inTransaction()
	if err != nil {
		return result{}, err
	}
	if b.crashed || b.failed != "" && s.ask == nil {
		err := b.tx.Abort(c.ctx)
		s.ended()
		if err == nil {
			err = message.Errorf(message.Aborted, "the transaction was aborted because %s failed; nothing was changed", b.failed)
		}
		return result{}, err
	}
	if b.failed != "" {
		if err := s.confirm(c, fmt.Sprintf("%s failed and is not part of the transaction. This commits the remaining changes.", b.failed)); err != nil {
			return result{}, err
		}
		b.failed = ""
	}
	done, err := b.tx.Commit(c.ctx)
	if b.tx.Over() {
		s.ended()
	} else if err != nil {
		err = &message.Error{Code: message.CodeOf(err), Text: s.explain(c.ctx, err).Error() + "; it is safe to run `commit` again"}
	}
	if err != nil {
		return result{}, err
	}
	r := result{text: "committed: no changes\n", fields: []field{{"changes", done.Changes}, {"companies", format.NonNil(done.Companies)}}}
	if done.Changes > 0 {
		r.text = fmt.Sprintf("committed: %s in %s\n", format.Count(done.Changes, "change"), format.CompaniesText(done.Companies))
	}
	return r, nil
}

func (s *Shell) abort(c *call) (result, error) {
	b, err := s.inTransaction()
	if err != nil {
		return result{}, err
	}
	defer s.ended()
	return result{text: "aborted: nothing was changed\n"}, b.tx.Abort(c.ctx)
}
