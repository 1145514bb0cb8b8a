package repl

import (
	"context"
	"errors"

	"dmalloc/message"
)

// Reference is a word that stands for the result of an earlier command.
//
// A command that should set a reference says so in Verb.Sets, and is said to claim it. The command's own arguments still see the old
// value, but the old value does not outlive the command: however that ends, the reference either has its result or is unset (REPL9).
// Thus `f _` after a failed `m` cannot free an older allocation. Only a listing without rows leaves the reference alone. At the
// prompt, a `t` that is incomplete still sets `_` to its last row, although it counts as failed.
// doubt.go handles the case in which the shell cannot tell what a command should have set.
type Reference uint8

const (
	NoReference  Reference = iota
	LastAddress            // `_`, and `leader`, which means the leader of the company that holds `_`
	LastSnapshot           // `last`. The cluster resolves it; the shell only knows whether it may be used
	referenceCount
)

// references is the state of all references. Each is usable, unset or in doubt. An unset reference is refused. One that is in
// doubt has a value, which may be older than the user thinks. This is a plain value, so that a copy of the shell has its own.
type references struct {
	lastAddress
	unset [referenceCount]unsetReason
	doubt [referenceCount]string // a clause that says why the reference may be out of date; "" if it is not
	claim referenceClaim         // of the running command

	mallocInDoubt uint64 // identifies an allocation whose outcome is unknown, as Heap.InDoubt does; `again` sets `_` when it retries that

	naming []*Detached // the background commands that were to create a name; copies of the shell share it, so never change it in place
}

// unsetReason says why a reference cannot be used. The zero value means that it can.
type unsetReason struct {
	why     string    // a clause, such as "`m` failed"
	command string    // the name of the command that should have set the reference
	pending *Detached // the command that will set the reference, unless a later one claims it first
}

// referenceClaim records what a command has done about the reference that it should set.
type referenceClaim struct {
	reference Reference
	command   string // its name, for messages
	set       bool   // it has set the reference, or has left that to a Detached
	kept      bool   // the reference stays as it is, even if the command fails (KeepReference)
	derived   bool   // its arguments contain `_`, so its result is in doubt if `_` was
}

// Always is the Verb.Sets of a command whose forms all set r.
func Always(r Reference) func(*Shell, *Command) Reference {
	return func(*Shell, *Command) Reference { return r }
}

// claimOf returns the claim that c makes. The arguments of c need not be valid. `on` and `watch` claim for the command inside them.
func (s *Shell) claimOf(c Command) referenceClaim {
	if c.Verb != nil && c.Verb.runsItsTail() {
		c, _ = parseNext(c.Tail)
	}
	if c.Verb == nil || c.Verb.Sets == nil {
		return referenceClaim{}
	}
	return referenceClaim{reference: c.Verb.Sets(s, &c), command: c.FullName(), derived: c.usesLastAddress()}
}

// claimReference is called before a command starts. The caller must call settle when it has ended, with its error.
func (s *Shell) claimReference(c Command) (settle func(failure error)) {
	claim := s.claimOf(c)
	s.claim = claim

	// claim stays as it was at the start. s.claim also records what the command has done since.
	return func(failure error) {
		switch {
		case s.claim.kept: // leave the reference as it is
		case failure != nil:
			s.invalidateWrapped(c)
			s.invalidate(claim, describeFailure(failure))
		case s.claim.set && !claim.derived: // the new value does not depend on the old one, so any doubt ends
			s.doubt[claim.reference] = ""
		case !s.claim.set && claim.reference == LastAddress: // it succeeded without an address, so it was a listing without rows
			s.emptyListing = claim.command
		}
	}
}

// invalidate unsets the reference of a claim. outcome says how the command ended, such as "failed".
func (s *Shell) invalidate(claim referenceClaim, outcome string) {
	if claim.reference == NoReference {
		return
	}
	s.unset[claim.reference] = unsetReason{why: "`" + claim.command + "` " + outcome, command: claim.command}
	if claim.reference == LastAddress {
		s.chosen = 0 // forget the address that the user chose last: see lastAddress
	}
}

func describeFailure(err error) string {
	switch {
	case message.CodeOf(err) == message.Canceled, errors.Is(err, context.Canceled):
		return "was canceled"
	case message.CodeOf(err) == message.Timeout:
		return "timed out"
	}
	return "failed"
}

// SetReference records that the running command has given r its new meaning. It is undone if the command then fails.
func (s *Shell) SetReference(r Reference) {
	s.unset[r] = unsetReason{}
	if s.claim.reference == r {
		s.claim.set = true
	}
}

// KeepReference exempts the running command from unsetting its reference. It is for the cases in which the old value cannot be
// mistaken for the command's result, such as `d _`, which would have set `_` to the same allocation.
func (s *Shell) KeepReference() { s.claim.kept = true }

// CheckSnapshotWord returns an error if w is `last`, and that is unset. A command must call it before it looks up a SNAPSHOT.
func (s *Shell) CheckSnapshotWord(w Word) error {
	if w.Text != message.LastSnapshot {
		return nil
	}
	return s.checkReference(LastSnapshot)
}

// checkReference returns an error if r is unset.
func (s *Shell) checkReference(r Reference) error {
	reason := s.unset[r]
	if reason.why == "" {
		return nil
	}
	if s.claim.reference == r {
		s.KeepReference() // otherwise this failure would replace the original reason in later errors
	}

	if r == LastSnapshot {
		return message.Errorf(message.InvalidArgument, "`last` is not set, because %s; run `snap ls`, and give the ID of a snapshot", reason.why)
	}
	advice := "give an address or a name (`t` lists them)"
	switch {
	case reason.pending != nil:
		advice = pendingAdvice
	case s.AgainAllocates():
		advice = "run `again` to retry the allocation, or give an address or a name"
	case reason.command == "t" && s.ForPeople(): // do not recommend the command that has just failed
		advice = "give an address or a name"
	}
	return message.Errorf(message.InvalidArgument, "_ is not set, because %s; %s", reason.why, advice)
}

// invalidateUnrun unsets the reference that c would have set, or doubts all references if c is unknown. text is the line from c on.
func (s *Shell) invalidateUnrun(c Command, text, outcome string) {
	if c.Verb == nil {
		s.doubtReferences(Split(text)[0])
		return
	}
	s.invalidateWrapped(c)
	s.invalidate(s.claimOf(c), outcome)
}

// invalidateWrapped unsets the references that the commands inside c would have set, if c is an `on` or a `watch` that has failed or
// will not run.
func (s *Shell) invalidateWrapped(c Command) {
	if !c.Verb.runsItsTail() {
		return
	}

	for i, part := range Split(c.Tail) {
		inner, err := parseNext(part)
		_, isAlias := s.aliases[inner.name]
		switch {
		case i > 0 && err == nil && inner.Verb == nil: // nothing follows the ';'
		case inner.Verb == nil, isAlias, inner.Verb.runsItsTail(): // it is not evident what the inner command would have set
			s.doubtReferences(c.name + c.rawArgs)
		default:
			s.invalidate(s.claimOf(inner), "was not run")
		}
	}
}

// invalidateSkipped unsets the references that the commands in text, which will not run, would have set.
func (s *Shell) invalidateSkipped(text string) {
	for _, part := range Split(text) {
		commands := []string{part}
		c, _ := parseNext(part)
		if expanded, isAlias := s.expandAlias(c); isAlias {
			commands = Split(expanded)
		}

		for _, command := range commands {
			c, err := parseNext(command)
			switch {
			case c.Verb != nil:
				s.invalidateUnrun(c, command, "was not run")
			case err != nil:
				s.doubtSkipped(command)
			}
		}
	}
}
