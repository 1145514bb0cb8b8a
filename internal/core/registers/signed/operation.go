package signed

import (
	"crypto/sha256"
	"math"
	"slices"

	"dmalloc/internal/core/registers"
	"dmalloc/message"
)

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
	t       *Trust
	kind    opKind
	id      message.RegisterID
	salt    Nonce // the secret source of nonces, so that replicas cannot predict them
	groups  registers.Groups
	suspect message.Member // the audited replica

	request Request
	replies []Reply // the valid replies of this round
	earlier Statement
	rounds  int
	done    bool
	err     error
	found   Record
	proofs  []Evidence

	key       Key
	own       Record // the record being written; its timestamp never changes once it is set
	certified bool   // own has its permits
}

// NewRead starts a read. salt must be random.
func NewRead(t *Trust, id message.RegisterID, salt Nonce) *Operation {
	return (&Operation{t: t, kind: reading, id: id, salt: salt}).begin()
}

// NewWrite starts a write. A key may have only one write per register in progress. If a write is abandoned after Chosen, it must
// be completed before the next one, because replicas permit no other (SIGNED6).
func NewWrite(t *Trust, id message.RegisterID, salt Nonce, key Key, value []byte) *Operation {
	o := &Operation{t: t, kind: writing, id: id, salt: salt, key: key}
	o.own.Value, o.own.Digest = value, sha256.Sum256(value)
	return o.begin()
}

// NewCopy starts copying a register from its old replicas to its new ones, in the epoch that has both.
func NewCopy(t *Trust, id message.RegisterID, salt Nonce) *Operation {
	return (&Operation{t: t, kind: copying, id: id, salt: salt}).begin()
}

// NewAudit starts an audit, which makes one replica acknowledge a record and then reads the register from it. The replica cannot
// distinguish this from an ordinary write and read.
func NewAudit(t *Trust, id message.RegisterID, salt Nonce, suspect message.Member, r Record) *Operation {
	return (&Operation{t: t, kind: auditing, id: id, salt: salt, suspect: suspect, found: r}).begin()
}

// begin starts the operation, or restarts it in a new epoch.
func (o *Operation) begin() *Operation {
	o.groups = o.t.Groups(o.id)
	switch {
	case o.certified:
		o.store(o.own, nil)
	case o.kind == auditing:
		o.store(o.found, nil)
	case o.kind == writing:
		o.show(maxInlineValue)
	default:
		o.show(message.MaxSigned)
	}
	return o
}

// Follow switches to a newer directory, and reports whether the register epoch has changed. If so, earlier replies no longer
// count: a read or write starts a new round, and a copy or audit fails with Stale.
func (o *Operation) Follow(t *Trust) (anew bool) {
	if o.done || t.Directory <= o.t.Directory {
		return false
	}
	before := o.t.Registers.Epoch
	if o.t = t; t.Registers.Epoch == before {
		return false
	}
	if o.kind == copying || o.kind == auditing {
		o.done, o.err = true, message.Errorf(message.Stale, "register epoch %d has ended; the epoch is now %d", before, t.Registers.Epoch)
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
		if !slices.ContainsFunc(o.replies, func(a Reply) bool { return o.t.members[a.By] == m }) {
			silent = append(silent, m)
		}
	}
	return silent
}

// Done reports whether the operation has finished.
func (o *Operation) Done() bool { return o.done }

// Chosen reports whether a write has requested permits. From then on it may take effect even if it is abandoned.
func (o *Operation) Chosen() bool { return o.own.Tag.TS != 0 }

// Rounds returns the number of rounds started.
func (o *Operation) Rounds() int { return o.rounds }

// Result returns the record that was read, written or copied. It is valid once the operation is Done.
func (o *Operation) Result() (Record, error) { return o.found, o.err }

// Evidence returns and clears the evidence collected so far.
func (o *Operation) Evidence() (all []Evidence) {
	all, o.proofs = o.proofs, nil
	return all
}

// quorumGroups returns the groups from each of which the current round needs a quorum.
func (o *Operation) quorumGroups() registers.Groups {
	switch {
	case o.kind == auditing:
		return registers.Groups{{o.suspect}}
	case o.request.Op == message.REGPERMIT, o.kind == copying && o.request.Op == message.REGSHOW:
		return o.groups[:1]
	case o.kind == copying:
		return o.groups[len(o.groups)-1:]
	}
	return o.groups
}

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
	o.salt = sha256.Sum256(o.salt[:])
	q.Register, q.Epoch, q.Nonce = o.id, o.t.Registers.Epoch, nonceAfter(&o.earlier, o.salt)
	o.request, o.replies = q, got
}

func (o *Operation) show(maxSize uint64) {
	o.startRound(Request{Op: message.REGSHOW, MaxSize: maxSize}, nil)
}

func (o *Operation) store(r Record, has []Reply) {
	o.startRound(Request{Op: message.REGSTORE, Record: r}, has)
}

// Step processes a reply, and reports whether the round has ended.
func (o *Operation) Step(a Reply) (ended bool) {
	if o.done {
		return false
	}
	if !o.isValidReply(&a) {
		return o.done // an invalid reply can finish an audit
	}
	if o.replies = append(o.replies, a); !o.hasQuorum(o.replies) {
		return false
	}
	switch {
	case o.kind == auditing:
		o.auditStep()
	case o.request.Op == message.REGSHOW:
		o.writeBack()
	case o.request.Op == message.REGPERMIT:
		for i := range o.replies {
			o.own.Permits = append(o.own.Permits, Mark{o.replies[i].By, o.replies[i].Sig})
		}
		o.certified = true
		o.store(o.own, nil)
	default:
		o.afterQuorum(o.request.Record, o.replies)
	}
	return true
}

// isValidReply reports whether a reply counts toward the quorum (SIGNED2).
func (o *Operation) isValidReply(a *Reply) bool {
	q, want := &o.request, Statement{}
	switch q.Op {
	case message.REGSHOW:
		want = Statement{Claim: Shown, Register: o.id, Epoch: q.Epoch, Tag: a.Tag, Seal: a.Seal, Nonce: q.Nonce}
	case message.REGSTORE:
		want = Statement{Claim: Stored, Register: o.id, Epoch: q.Epoch, Tag: q.Record.Tag, Nonce: q.Nonce}
	default:
		want = q.Write
		want.Claim = Permitted
	}
	if want.By, want.Sig = a.By, a.Sig; o.t.Without == CheckNonces {
		want.Nonce = a.Nonce
	}
	from, known := o.t.members[a.By]
	switch {
	case a.Statement != want || !known || !slices.Contains(o.quorumGroups().Members(), from):
		return false
	case slices.ContainsFunc(o.replies, func(b Reply) bool { return b.By == a.By }) && o.t.Without != CountOnce:
		return false
	case !o.t.signed(a.Statement) && o.t.Without != CheckAnswers:
		return false
	}
	return q.Op != message.REGSHOW || a.Tag.IsZero() || o.verifyShown(from, a)
}

// verifyShown verifies the record in a reply (SIGNED3). A forged record that the replica has signed becomes evidence.
func (o *Operation) verifyShown(from message.Member, a *Reply) bool {
	c, value := &a.Record.Certificate, a.Record.Digest
	if a.Whole {
		value = sha256.Sum256(a.Record.Value)
	}
	if c.seal(value) != a.Seal {
		return false // it may have been altered in transit, so it proves nothing
	}
	if o.t.whyForged(&a.Statement, c, value) != "" {
		o.proofs = append(slices.DeleteFunc(o.proofs, func(e Evidence) bool { return e.Member == from }),
			Evidence{Cluster: o.t.Cluster, Member: from, Answer: a.Statement, Certificate: *c, Value: value})
		o.done = o.kind == auditing
		return false
	}
	if !a.Whole && o.request.MaxSize == message.MaxSigned || a.Whole && len(a.Record.Value) > message.MaxSigned {
		return false
	}
	return o.t.certified(o.id, c)
}

// writeBack ensures that the newest record among the replies is on a quorum (SIGNED4).
func (o *Operation) writeBack() {
	newest := &o.replies[0]
	for i := range o.replies {
		if c := o.replies[i].Tag.Compare(newest.Tag); c > 0 || c == 0 && !newest.Whole {
			newest = &o.replies[i]
		}
	}
	r, whole := newest.Record, newest.Whole
	has := slices.DeleteFunc(o.replies, func(a Reply) bool { return a.Tag != r.Tag })
	switch {
	case r.Tag.IsZero():
		o.afterQuorum(r, nil)
	case o.kind != copying && o.hasQuorum(has), o.kind == reading && o.t.Without == WriteBack:
		o.afterQuorum(r, has)
	case !whole:
		o.show(message.MaxSigned)
	case o.kind == copying:
		o.store(r, nil)
	default:
		o.store(r, has)
	}
}

// afterQuorum continues the operation once r is on a quorum, as the replies in proof attest.
func (o *Operation) afterQuorum(r Record, proof []Reply) {
	if o.kind != writing || o.certified {
		o.found, o.done = r, true
		return
	}
	if !o.Chosen() {
		if r.Tag.TS == math.MaxUint64 {
			o.done, o.err = true, message.Errorf(message.Unsupported, "%s has reached the maximum timestamp and cannot be written again; use another register", o.id)
			return
		}
		o.own.Tag = message.Tag{TS: r.Tag.TS + 1, Writer: o.key.Public().Writer()}
	}
	o.own.Tag.Op = o.t.Stamp()
	q := Request{Op: message.REGPERMIT, Write: o.t.Sign(o.key, o.own.statement(o.id, Written, Mark{}))}
	o.own.Writer = Mark{q.Write.By, q.Write.Sig}
	for i := range proof {
		q.Base = append(q.Base, proof[i].Statement)
	}
	o.startRound(q, nil)
}

// auditStep continues an audit after either of its two replies.
func (o *Operation) auditStep() {
	a := o.replies[0].Statement
	if a.Claim == Stored {
		o.earlier = a
		o.show(maxInlineValue)
		return
	}
	if o.done = true; a.Tag.Compare(o.earlier.Tag) < 0 {
		o.proofs = append(o.proofs, Evidence{Cluster: o.t.Cluster, Member: o.suspect, Answer: a, Earlier: o.earlier, Salt: o.salt})
	}
}
