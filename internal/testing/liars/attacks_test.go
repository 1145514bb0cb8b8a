package liars

import (
	"crypto/sha256"
	"math"
	"slices"

	"dmalloc/internal/core/registers/signed"
	"dmalloc/message"
)

// An honest write has three rounds: it finds the newest record (REGSHOW), collects permits for the next tag (REGPERMIT), and
// stores the certified record (REGSTORE). The methods next, certify and store perform those rounds for the Byzantine client. An
// attack calls them, but falsifies the attempt in between, or leaves a round out. Throughout, number is the register, and share
// is the percentage of honest replicas that a request reaches.

// attacks returns the Byzantine client's attacks on a register. One that is listed twice is drawn twice as often. The client's
// messages reach the replicas without delay.
func attacks() []func(p *adversary, number int) {
	return []func(*adversary, int){
		(*adversary).hoard,
		(*adversary).writeSome,
		(*adversary).equivocate,
		(*adversary).equivocate,
		(*adversary).exhaust,
		(*adversary).forge,
		(*adversary).storeUncertified,
		(*adversary).frame,
	}
}

// attempt is a write for which the Byzantine client requests permits: the signatures of replicas that together certify a write.
type attempt struct {
	base signed.Record     // the record that it claims to build on
	ts   uint64            // the timestamp that it asks for; an honest writer uses that of base plus 1
	name message.PublicKey // the writer that it claims to be
	bare bool              // it sends no valid proof that a quorum has stored base
}

// ask sends a request to the register's replicas, the Byzantine ones first, until take returns true. Each honest replica receives it
// with a probability of share percent.
func (p *adversary) ask(number int, q signed.Request, share int, take func(signed.Reply) (enough bool)) {
	w := p.w
	q.Register = idOf(number)
	q.Epoch = w.trust.Registers.Epoch
	q.Nonce = w.nonce()
	q.MaxSize = message.MaxSigned
	p.observe(&q, signed.Reply{}) // so that the Byzantine replicas know of the record

	// During a membership change, a register has an old and a new group of replicas. Permits are requested from the first only.
	groups := w.trust.Groups(q.Register)
	if q.Op == message.REGPERMIT {
		groups = groups[:1]
	}
	all := slices.Clone(groups.Members())
	w.rng.Shuffle(len(all), func(i, j int) { all[i], all[j] = all[j], all[i] })

	for _, lying := range []bool{true, false} {
		for _, m := range all {
			r := w.replicas[m.Node]
			if r.lies != lying {
				continue
			}
			if !lying && !w.chance(share) {
				continue
			}

			var a signed.Reply
			var err error
			switch {
			case !lying:
				a, err = r.answer(&q)
			case q.Op == message.REGSHOW:
				continue // the client wants the true record, so it does not ask its accomplices
			default:
				p.answer(r, &q, func(reply signed.Reply) { a = reply })
			}
			if err == nil && take(a) {
				return
			}
		}
	}
}

// store sends a record to about share percent of the honest replicas, and returns the acknowledgements.
func (p *adversary) store(number int, r signed.Record, share int) (statements []signed.Statement) {
	p.ask(number, signed.Request{Op: message.REGSTORE, Record: r}, share, func(a signed.Reply) bool {
		statements = append(statements, a.Statement)
		return false
	})
	return statements
}

// next returns the attempt that an honest writer would make: it builds on the newest record of any honest replica.
func (p *adversary) next(number int) *attempt {
	x := &attempt{name: p.key.Public()}
	p.ask(number, signed.Request{Op: message.REGSHOW}, 100, func(a signed.Reply) bool {
		if a.Tag.Compare(x.base.Tag) > 0 {
			x.base = a.Record
		}
		return false
	})
	x.ts = x.base.Tag.TS + 1
	return x
}

// certify creates a new value for an attempt, and requests permits for it from as few honest replicas as possible. ok reports
// whether they form a valid certificate. If so, certify also keeps the write in reserve for later use.
func (p *adversary) certify(number int, x *attempt) (r signed.Record, ok bool) {
	w := p.w
	t := w.trust

	// Build the record, and the signed request for permits. A tag's Op holds its epoch.
	r.Value = p.fresh(number)
	r.Tag = message.Tag{TS: x.ts, Writer: x.name.Writer(), Op: t.Stamp()}
	r.Digest = sha256.Sum256(r.Value)

	q := signed.Request{Op: message.REGPERMIT}
	q.Write = t.Sign(p.key, signed.Statement{
		Claim:    signed.Written,
		Register: idOf(number),
		Epoch:    r.Tag.Op,
		Tag:      r.Tag,
		Seal:     r.Digest,
	})
	q.Write.By = x.name // if that is another client's name, the signature is invalid
	r.Writer = signed.Mark{By: x.name, Sig: q.Write.Sig}

	// Attach the proof that a quorum has the base: an unsigned statement, or real acknowledgements.
	switch {
	case x.bare:
		base := signed.Statement{
			Claim:    signed.Stored,
			Register: idOf(number),
			Epoch:    t.Registers.Epoch,
			Tag:      x.base.Tag,
		}
		q.Base = []signed.Statement{base}
	case !x.base.Tag.IsZero(): // the first write of a register needs no proof
		q.Base = p.store(number, x.base, 100)
	}

	// Collect permits until the record passes the check of an honest participant.
	p.ask(number, q, 100, func(a signed.Reply) bool {
		r.Permits = append(r.Permits, signed.Mark{By: a.By, Sig: a.Sig})
		ok = t.Check(idOf(number), &r) == nil
		return ok
	})
	if !ok {
		return r, false
	}

	w.trace("the lying client obtains a certificate for %q with tag %s in register %d", r.Value, r.Tag, number)
	// Check LIARS6. A second certificate for one tag is allowed only once a greater tag is on a quorum. A replica that knows of such
	// a tag records it as its Floor.
	outdated := func(x *replica) bool { return x.promises[number].Floor.Compare(r.Tag) > 0 }
	sameTag := func(o signed.Record) bool { return o.Tag == r.Tag }
	if slices.ContainsFunc(p.reserve[number], sameTag) && !slices.ContainsFunc(w.replicas, outdated) {
		w.fail("LIARS6: tag %s of register %d has two values", r.Tag, number)
	}
	p.reserve[number] = append(p.reserve[number], r)
	return r, true
}

// try certifies an attempt and, if that succeeds, stores it on about share percent of the honest replicas.
func (p *adversary) try(number int, x *attempt, share int) {
	if r, ok := p.certify(number, x); ok {
		p.store(number, r, share)
	}
}

// hoard obtains a certificate without storing the write.
func (p *adversary) hoard(number int) { p.certify(number, p.next(number)) }

// writeSome writes to some of the replicas only.
func (p *adversary) writeSome(number int) { p.try(number, p.next(number), 40) }

// equivocate reuses the tag of an earlier attempt with different values.
func (p *adversary) equivocate(number int) {
	if p.last[number] == nil {
		p.last[number] = p.next(number)
	}
	for range 2 {
		p.try(number, p.last[number], 35) // each try has a new value, which reaches about a third of the honest replicas
	}
}

// exhaust tries to exhaust the timestamps by requesting the largest one.
func (p *adversary) exhaust(number int) {
	x := p.next(number)
	x.ts = math.MaxUint64
	x.bare = p.w.chance(50)
	if x.bare { // also claim a base from which that timestamp would follow
		x.base.Tag.TS = math.MaxUint64 - 1
	}
	p.try(number, x, 100)
}

// forge writes in the name of an honest client.
func (p *adversary) forge(number int) {
	x := p.next(number)
	x.name = p.w.directory.Current().Writers[0].Key
	p.try(number, x, 100)
}

// storeUncertified stores a record with an invalid certificate: one Byzantine replica's permit repeated to the size of a quorum, or
// no permits.
func (p *adversary) storeUncertified(number int) {
	x := p.next(number)
	x.ts += 1000 // honest replicas refuse to permit this timestamp, so only Byzantine ones sign
	r, _ := p.certify(number, x)
	if len(r.Permits) > 0 {
		copies := p.w.rng.IntN(2) * signed.Quorum(p.w.trust.Registers.Replicas) // none, or a quorum
		r.Permits = slices.Repeat(r.Permits[:1], copies)
	}
	p.store(number, r, 100)
}

// frame tries to fabricate evidence against honest replicas from their real replies, by combining those in several ways.
// checkEvidence fails the history if any combination is accepted (LIARS5).
func (p *adversary) frame(number int) {
	w := p.w
	all := p.answers[number]
	for i := 0; i < len(all) && i < 12; i++ {
		shown := all[i]
		if shown.Claim != signed.Shown {
			continue
		}

		// Accuse the replica of a forged record: first without the value's digest, and then with it.
		accused, _ := w.trust.Member(shown.By)
		e := signed.Evidence{
			Cluster:     w.trust.Cluster,
			Member:      accused,
			Answer:      shown.Statement,
			Certificate: shown.Record.Certificate,
		}
		w.checkEvidence(e)
		e.Value = shown.Record.Digest
		w.checkEvidence(e)

		// Accuse it of showing an older record than one that it had stored, with acknowledgments that really came later.
		for _, stored := range all[i:] {
			e.Earlier = stored.Statement
			if stored.Claim == signed.Stored && stored.By == shown.By {
				w.checkEvidence(e)
			}
		}
	}
}
