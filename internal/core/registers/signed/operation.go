package signed

import (
	"crypto/sha256"
	"math"
	"slices"

	"dmalloc/internal/core/registers"
	"dmalloc/message"
)

// This file is the client side of the protocol. An operation is a series of rounds, each of which sends one request and waits
// for valid replies from a quorum:
//
//  1. REGSHOW reads the replicas' records. If the newest record is not on a quorum yet, REGSTORE writes it back. A read or a
//     copy ends here. For a write, the tag of this record is the base.
//  2. A write sends REGPERMIT, to ask for permits for a timestamp one above the base. The replies form its certificate.
//  3. The write sends REGSTORE with its value and that certificate.
//
// An audit tests a single replica instead; see NewAudit.
//
// Step collects the replies of a round. Once they are a quorum, it continues according to the round's request:
//
//	REGSHOW     writeBack, which starts a REGSTORE if one is needed, and otherwise calls afterQuorum
//	REGPERMIT   a REGSTORE of the write's own record
//	REGSTORE    afterQuorum, which starts the REGPERMIT if this was a write's write-back, and otherwise ends the operation
//
// The conditions on o.t.Without are test hooks: a simulation sets that field to disable one safety rule, and it is zero in
// production.

// maxInlineValue is the largest current value that a write fetches together with its tag. A write needs the value only for a
// write-back.
const maxInlineValue = 16 << 10

type opKind uint8

const (
	reading opKind = iota
	writing
	copying
	auditing
)

// Operation is the state machine of one read, write, copy or audit. The caller sends Request to every member in Waiting, and
// passes the replies to Step. It may resend at any time. An Operation is not safe for concurrent use.
type Operation struct {
	t       *Trust // the members and their keys
	kind    opKind
	id      message.RegisterID
	salt    Nonce            // the secret source of nonces, so that replicas cannot predict them
	groups  registers.Groups // the register's replicas: one group or, during a membership change, the old and the new
	suspect message.Member   // the audited replica

	request Request   // of the current round
	replies []Reply   // the valid replies of this round
	earlier Statement // in an audit, the replica's acknowledgment of the record
	rounds  int       // started so far
	done    bool
	err     error
	found   Record     // the result; in an audit, the record that the replica must acknowledge
	proofs  []Evidence // against the replicas that this operation caught lying

	// Only a write uses these fields.
	key       Key    // the writer's
	own       Record // the record being written: NewWrite sets the value, afterQuorum the tag and signature, and Step the permits
	certified bool   // own has its permits
}

// NewRead starts a read. salt must be random.
func NewRead(t *Trust, id message.RegisterID, salt Nonce) *Operation {
	o := &Operation{t: t, kind: reading, id: id, salt: salt}
	return o.begin()
}

// NewWrite starts a write. A key may have only one write per register in progress. If a write is abandoned after Chosen, it must
// be completed before the next one, because replicas permit no other (SIGNED6).
func NewWrite(t *Trust, id message.RegisterID, salt Nonce, key Key, value []byte) *Operation {
	o := &Operation{t: t, kind: writing, id: id, salt: salt, key: key}
	o.own.Value = value
	o.own.Digest = sha256.Sum256(value)
	return o.begin()
}

// NewCopy starts copying a register from its old replicas to its new ones, in the epoch that has both.
func NewCopy(t *Trust, id message.RegisterID, salt Nonce) *Operation {
	o := &Operation{t: t, kind: copying, id: id, salt: salt}
	return o.begin()
}

// NewAudit starts an audit, which makes one replica acknowledge a record and then reads the register from it. The replica cannot
// distinguish this from an ordinary write and read.
func NewAudit(t *Trust, id message.RegisterID, salt Nonce, suspect message.Member, r Record) *Operation {
	o := &Operation{t: t, kind: auditing, id: id, salt: salt, suspect: suspect, found: r}
	return o.begin()
}

// begin starts the operation, or restarts it in a new epoch.
func (o *Operation) begin() *Operation {
	o.groups = o.t.Groups(o.id)
	switch {
	case o.certified: // a write that has its permits only needs to store its record
		o.store(o.own, nil)
	case o.kind == auditing:
		o.store(o.found, nil)
	case o.kind == writing:
		o.show(maxInlineValue)
	default:
		o.show(message.MaxSigned) // the largest possible value, so none is omitted
	}
	return o
}

// Follow switches to a newer directory, and reports whether the register epoch has changed. If so, earlier replies no longer
// count: a read or write starts a new round, and a copy or audit fails with Stale.
func (o *Operation) Follow(t *Trust) (anew bool) {
	if o.done || t.Directory <= o.t.Directory { // Directory is the directory's version
		return false
	}

	before := o.t.Registers.Epoch
	o.t = t
	if t.Registers.Epoch == before {
		return false
	}

	if o.kind == copying || o.kind == auditing {
		o.done = true
		o.err = message.Errorf(message.Stale, "register epoch %d has ended; the epoch is now %d", before, t.Registers.Epoch)
	} else {
		o.begin()
	}
	return true
}

// Request returns the request of the current round. The caller must not modify it.
func (o *Operation) Request() *Request { return &o.request }

// Waiting returns the replicas of the current round that have not sent a valid reply.
func (o *Operation) Waiting() (silent []message.Member) {
	if o.done {
		return nil
	}
	for _, m := range o.quorumGroups().Members() {
		// a.By is the key that signed the reply, and o.t.members maps keys to their members.
		replied := slices.ContainsFunc(o.replies, func(a Reply) bool { return o.t.members[a.By] == m })
		if !replied {
			silent = append(silent, m)
		}
	}
	return silent
}

// Done reports whether the operation has finished.
func (o *Operation) Done() bool { return o.done }

// Chosen reports whether a write has chosen its timestamp, which then never changes, and has requested permits. From then on it
// may take effect even if it is abandoned.
func (o *Operation) Chosen() bool { return o.own.Tag.TS != 0 }

// Rounds returns the number of rounds started.
func (o *Operation) Rounds() int { return o.rounds }

// Result returns the record that was read, written or copied. It is valid once the operation is Done.
func (o *Operation) Result() (Record, error) { return o.found, o.err }

// Evidence returns and clears the evidence collected so far.
func (o *Operation) Evidence() (all []Evidence) {
	all = o.proofs
	o.proofs = nil
	return all
}

// quorumGroups returns the groups from each of which the current round needs a quorum.
func (o *Operation) quorumGroups() registers.Groups {
	switch {
	case o.kind == auditing:
		return registers.Groups{{o.suspect}}
	case o.request.Op == message.REGPERMIT, o.kind == copying && o.request.Op == message.REGSHOW:
		// During a membership change, the first group is the old replicas. They have the values to copy, and Trust.certified
		// accepts permits only from them.
		return o.groups[:1]
	case o.kind == copying:
		return o.groups[len(o.groups)-1:] // the new replicas
	}
	return o.groups
}

// hasQuorum reports whether the replies in got are enough to end the current round.
func (o *Operation) hasQuorum(got []Reply) bool {
	keys := make([]message.PublicKey, len(got))
	for i := range got {
		keys[i] = got[i].By
	}
	if o.t.Without == CopyFromQuorum && o.kind == copying && o.request.Op == message.REGSHOW {
		return len(keys) > MaxFaulty(len(o.groups[0]))
	}
	return o.t.missingVotes(o.quorumGroups(), keys) == 0
}

// startRound starts a round in which the replies in got already count.
func (o *Operation) startRound(q Request, got []Reply) {
	o.rounds++
	o.salt = sha256.Sum256(o.salt[:]) // each round gets a new nonce

	q.Register = o.id
	q.Epoch = o.t.Registers.Epoch
	// In the second round of an audit, the nonce depends on the replica's first reply, and so proves the order of the two
	// replies. In all other rounds, o.earlier is zero.
	q.Nonce = nonceAfter(&o.earlier, o.salt)
	o.request = q
	o.replies = got
}

// show starts a round that reads the register. Replicas omit a value that is larger than maxSize.
func (o *Operation) show(maxSize uint64) {
	o.startRound(Request{Op: message.REGSHOW, MaxSize: maxSize}, nil)
}

// store starts a round that stores r. upToDate holds the replies that already count, from replicas that reported r's tag.
func (o *Operation) store(r Record, upToDate []Reply) {
	o.startRound(Request{Op: message.REGSTORE, Record: r}, upToDate)
}

// Step processes a reply, and reports whether the round has ended.
func (o *Operation) Step(a Reply) (ended bool) {
	if o.done {
		return false
	}
	if !o.isValidReply(&a) {
		return o.done // an invalid reply can finish an audit
	}

	o.replies = append(o.replies, a)
	if !o.hasQuorum(o.replies) {
		return false
	}

	switch {
	case o.kind == auditing:
		o.auditStep()
	case o.request.Op == message.REGSHOW:
		o.writeBack()
	case o.request.Op == message.REGPERMIT: // the signatures of the replies are the permits
		for i := range o.replies {
			permit := Mark{By: o.replies[i].By, Sig: o.replies[i].Sig}
			o.own.Permits = append(o.own.Permits, permit)
		}
		o.certified = true
		o.store(o.own, nil)
	default: // REGSTORE
		o.afterQuorum(o.request.Record, o.replies)
	}
	return true
}

// isValidReply reports whether a reply counts toward the quorum (SIGNED2).
func (o *Operation) isValidReply(a *Reply) bool {
	want := o.expectedStatement(a)
	from, known := o.t.members[a.By]
	if a.Statement != want || !known {
		return false
	}
	if !slices.Contains(o.quorumGroups().Members(), from) {
		return false
	}

	duplicate := slices.ContainsFunc(o.replies, func(b Reply) bool { return b.By == a.By })
	if duplicate && o.t.Without != CountOnce {
		return false
	}
	if !o.t.signed(a.Statement) && o.t.Without != CheckAnswers {
		return false
	}

	hasRecord := o.request.Op == message.REGSHOW && !a.Tag.IsZero()
	return !hasRecord || o.verifyShown(from, a)
}

// expectedStatement returns the statement that a valid reply to the current request makes. The fields that the replica is free to
// choose are taken from a.
func (o *Operation) expectedStatement(a *Reply) Statement {
	q := &o.request
	var want Statement
	switch q.Op {
	case message.REGSHOW:
		want = Statement{Claim: Shown, Register: o.id, Epoch: q.Epoch, Tag: a.Tag, Seal: a.Seal, Nonce: q.Nonce}
	case message.REGSTORE:
		want = Statement{Claim: Stored, Register: o.id, Epoch: q.Epoch, Tag: q.Record.Tag, Nonce: q.Nonce}
	default: // REGPERMIT: the replica signs the writer's statement as permitted
		want = q.Write
		want.Claim = Permitted
	}

	want.By = a.By
	want.Sig = a.Sig
	if o.t.Without == CheckNonces {
		want.Nonce = a.Nonce
	}
	return want
}

// verifyShown verifies the record in a reply (SIGNED3). A forged record that the replica has signed becomes evidence.
func (o *Operation) verifyShown(from message.Member, a *Reply) bool {
	c := &a.Record.Certificate
	value := a.Record.Digest
	if a.Whole { // the reply includes the value, so hash what was really sent
		value = sha256.Sum256(a.Record.Value)
	}
	if c.seal(value) != a.Seal { // the record is not the one that the replica has signed
		return false // it may have been altered in transit, so it proves nothing
	}

	if o.t.whyForged(&a.Statement, c, value) != "" {
		// Keep only the latest evidence against each member.
		o.proofs = slices.DeleteFunc(o.proofs, func(e Evidence) bool { return e.Member == from })
		o.proofs = append(o.proofs, Evidence{
			Cluster:     o.t.Cluster,
			Member:      from,
			Answer:      a.Statement,
			Certificate: *c,
			Value:       value,
		})
		o.done = o.kind == auditing // an audit has reached its goal once it has evidence
		return false
	}

	withheld := !a.Whole && o.request.MaxSize == message.MaxSigned // the value is missing, although the request allowed any size
	oversized := a.Whole && len(a.Record.Value) > message.MaxSigned
	if withheld || oversized {
		return false
	}
	// The permits must come from a quorum of the register's replicas. A failure is no evidence, because this directory may be too
	// old to know their keys.
	return o.t.certified(o.id, c)
}

// writeBack ensures that the newest record among the replies is on a quorum (SIGNED4).
func (o *Operation) writeBack() {
	newest := &o.replies[0] // the reply with the highest tag, preferably one that includes the value (Whole)
	for i := range o.replies {
		order := o.replies[i].Tag.Compare(newest.Tag)
		if order > 0 || (order == 0 && !newest.Whole) {
			newest = &o.replies[i]
		}
	}

	// Copy what is needed from the reply first, because DeleteFunc overwrites o.replies.
	record := newest.Record
	hasValue := newest.Whole
	upToDate := slices.DeleteFunc(o.replies, func(a Reply) bool { return a.Tag != record.Tag })

	// The first matching case applies.
	switch {
	case record.Tag.IsZero(): // never written
		o.afterQuorum(record, nil)
	case o.kind != copying && o.hasQuorum(upToDate), // it is on a quorum already; a copy must still store it on the new replicas
		o.kind == reading && o.t.Without == WriteBack:
		o.afterQuorum(record, upToDate)
	case !hasValue: // the value was omitted because of its size, so read again without that limit
		o.show(message.MaxSigned)
	case o.kind == copying: // the replies came from the old replicas, so none of them counts for the new ones
		o.store(record, nil)
	default:
		o.store(record, upToDate)
	}
}

// afterQuorum continues the operation once r is on a quorum, as the replies in proof attest. If the operation is a write that
// has no permits yet, r is its base, and it requests them. Otherwise r is the result.
func (o *Operation) afterQuorum(r Record, proof []Reply) {
	if o.kind != writing || o.certified {
		o.found = r
		o.done = true
		return
	}

	// For a write, r is the base. Choose the next timestamp. A write that has restarted in a new epoch keeps the one that it has
	// chosen, because replicas may have promised it, and then permit no other (SIGNED6). Only the epoch in its tag changes.
	if !o.Chosen() {
		if r.Tag.TS == math.MaxUint64 {
			o.done = true
			o.err = message.Errorf(message.Unsupported,
				"%s has reached the maximum timestamp and cannot be written again; use another register", o.id)
			return
		}
		o.own.Tag = message.Tag{TS: r.Tag.TS + 1, Writer: o.key.Public().Writer()}
	}
	o.own.Tag.Op = o.t.Stamp() // the current epoch (SIGNED8)

	// Sign the write, and request permits for it. The replies in proof show the replicas that the base is on a quorum (SIGNED5).
	write := o.t.Sign(o.key, o.own.statement(o.id, Written, Mark{})) // a Mark is a key and its signature, which Sign fills in
	o.own.Writer = Mark{By: write.By, Sig: write.Sig}
	q := Request{Op: message.REGPERMIT, Write: write}
	for i := range proof {
		q.Base = append(q.Base, proof[i].Statement)
	}
	o.startRound(q, nil)
}

// auditStep continues an audit after a reply. The first reply acknowledges the record, and the audit then reads the register
// from the same replica. If the second reply has an older tag than the first, the two are evidence that the replica has lied.
func (o *Operation) auditStep() {
	a := o.replies[0].Statement
	if a.Claim == Stored {
		o.earlier = a
		o.show(maxInlineValue)
		return
	}

	o.done = true
	rolledBack := a.Tag.Compare(o.earlier.Tag) < 0
	if rolledBack {
		o.proofs = append(o.proofs, Evidence{
			Cluster: o.t.Cluster,
			Member:  o.suspect,
			Answer:  a,
			Earlier: o.earlier,
			Salt:    o.salt,
		})
	}
}
