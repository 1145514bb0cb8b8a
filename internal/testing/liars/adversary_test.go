package liars

import (
	"crypto/sha256"
	"fmt"
	"slices"

	"dmalloc/internal/core/registers/signed"
	"dmalloc/message"
)

// adversary is the state that the Byzantine replicas and the Byzantine client share.
type adversary struct {
	w    *world
	key  key   // of the client
	lies []lie // the replicas' strategies in this history

	// The next fields are indexed by register number.
	records [registers][]signed.Record // every record that any client has tried to store
	answers [registers][]signed.Reply  // the replies of honest replicas to REGSHOW and REGSTORE
	reserve [registers][]signed.Record // certified writes of the Byzantine client, for later use
	last    [registers]*attempt        // the write whose tag the attack equivocate keeps reusing
}

// lie is one Byzantine strategy for answering a REGSHOW request q, which asks replica r for its record. say sends a reply.
type lie func(p *adversary, r *replica, q *signed.Request, say func(signed.Reply))

// lies returns the strategies to draw from. One that is listed twice is drawn twice as often.
func lies() []lie {
	return []lie{
		func(*adversary, *replica, *signed.Request, func(signed.Reply)) {}, // silence
		func(_ *adversary, r *replica, q *signed.Request, say func(signed.Reply)) {
			say(r.judge().Shown(q, signed.Record{})) // claims that the register was never written
		},
		(*adversary).showAny,
		(*adversary).showAny,
		(*adversary).showOther,
		(*adversary).showElsewhere,
		(*adversary).impersonate,
		(*adversary).replay,
	}
}

// begin chooses the replicas' strategies, and schedules the client's attacks.
func (p *adversary) begin(w *world) {
	p.w = w
	p.key = w.writer() // a new key, registered like that of any client

	all := lies()
	for range 1 + w.rng.IntN(2) {
		p.lies = append(p.lies, all[w.rng.IntN(len(all))])
	}

	// Most attacks of a history are of one kind.
	choices := attacks()
	favourite := choices[w.rng.IntN(len(choices))]
	for range w.rng.IntN(6) {
		attack := favourite
		if w.chance(30) {
			attack = choices[w.rng.IntN(len(choices))]
		}
		w.after(w.rng.IntN(busyTime), func() { attack(p, w.register()) }) // on a random register
	}
}

// observe lets the adversary see a message. It is called with a zero reply when request q is sent, and again with each reply of
// an honest replica.
func (p *adversary) observe(q *signed.Request, a signed.Reply) {
	at := q.Register.Address // the register's number
	if a.Claim == signed.Shown || a.Claim == signed.Stored {
		p.answers[at] = append(p.answers[at], a)
	}

	if a.Claim == 0 && q.Op == message.REGSTORE { // the zero reply: the request is being sent
		sameValue := func(r signed.Record) bool { return r.Digest == q.Record.Digest }
		if !slices.ContainsFunc(p.records[at], sameValue) {
			p.records[at] = append(p.records[at], q.Record)
		}
	}
}

// answer handles a request as a Byzantine replica, which grants every permit and acknowledges every store.
func (p *adversary) answer(r *replica, q *signed.Request, say func(signed.Reply)) {
	switch q.Op {
	case message.REGSHOW:
		strategy := p.lies[p.w.rng.IntN(len(p.lies))]
		strategy(p, r, q, say)
	case message.REGSTORE:
		a := r.judge().Stored(q)
		say(a)
		say(a) // a duplicate must not count twice
	default: // REGPERMIT
		say(r.judge().Permitted(q))
	}
}

// anyRecord returns a recent record that some client stored, or tried to store, in the register.
func (p *adversary) anyRecord(number uint64) signed.Record {
	all := p.records[number]
	if len(all) == 0 {
		return signed.Record{}
	}
	age := p.w.rng.IntN(min(len(all), 3))
	return all[len(all)-1-age]
}

// showAny replies twice with any recent record.
func (p *adversary) showAny(r *replica, q *signed.Request, say func(signed.Reply)) {
	a := r.judge().Shown(q, p.anyRecord(q.Register.Address))
	say(a)
	say(a)
}

// showOther replies with a value that nobody wrote, half of the time with a matching digest and a higher timestamp.
func (p *adversary) showOther(r *replica, q *signed.Request, say func(signed.Reply)) {
	x := p.anyRecord(q.Register.Address)
	x.Value = []byte("made up")
	if p.w.chance(50) {
		x.Tag.TS++
		x.Digest = sha256.Sum256(x.Value)
	}
	say(r.judge().ShownAsItIs(q, x)) // signs x even if its value does not match its digest
}

// showElsewhere replies with a record of the other register.
func (p *adversary) showElsewhere(r *replica, q *signed.Request, say func(signed.Reply)) {
	say(r.judge().Shown(q, p.anyRecord(1-q.Register.Address))) // the only registers are 0 and 1
}

// impersonate sends a reply in the name of every replica.
func (p *adversary) impersonate(r *replica, q *signed.Request, say func(signed.Reply)) {
	a := r.judge().Shown(q, p.anyRecord(q.Register.Address))
	for _, other := range p.w.replicas {
		a.By = other.key.Public() // the signature stays this replica's, so it is invalid
		say(a)
	}
}

// replay claims that the register was never written, and then resends the oldest replies of honest replicas.
func (p *adversary) replay(r *replica, q *signed.Request, say func(signed.Reply)) {
	say(r.judge().Shown(q, signed.Record{}))
	all := p.answers[q.Register.Address]
	for _, a := range all[:min(len(all), 8)] {
		say(a)
	}
}

// end runs the last phase of a history, which checks LIARS3 on register 0. The Byzantine client hoards certified writes, and its
// key is revoked. Its accomplices then store the writes one by one, and the honest client c reads the register after each.
// w.Left counts how many of them took effect. In the calls below, the argument 0 is the register.
func (p *adversary) end(c *client) {
	w := p.w
	readRegister := func() (r signed.Record) {
		c.read(0, func(x signed.Record) { r = x })
		w.play() // runs the simulation until the read has completed
		return r
	}

	// Hoard a write, and sometimes another after an honest write. Then revoke the key.
	p.hoard(0)
	if w.chance(50) {
		c.write(0, func() {})
		w.play()
		p.hoard(0)
	}

	w.decide(message.REGKEY, message.KeyBan, message.Writer{Key: p.key.Public()})
	w.play()
	w.trace("the lying client's key is revoked")

	// Store the hoarded writes in the order of their tags, and count those that change what the honest client reads.
	seen := readRegister()
	slices.SortFunc(p.reserve[0], func(a, b signed.Record) int { return a.Tag.Compare(b.Tag) })
	i := 0     // the next write of the reserve to store
	tries := 2 // attempts to hoard more, with the revoked key, once the reserve is used up
	for w.Err == nil && (i < len(p.reserve[0]) || tries > 0) {
		if i == len(p.reserve[0]) {
			tries--
			p.hoard(0)
			continue
		}

		x := p.reserve[0][i]
		i++
		if x.Tag.Compare(seen.Tag) < 0 {
			continue // it is older than the register's value, so it cannot take effect
		}

		p.store(0, x, 100) // on 100% of the replicas
		next := readRegister()
		if next.Digest != seen.Digest && next.Writer.By == p.key.Public() {
			w.Left++
		}
		seen = next
	}

	if w.Left > 1+w.moves { // moves counts the membership changes
		w.fail("LIARS3: %d writes by the lying client took effect after its key was revoked; the membership changed %d times",
			w.Left, w.moves)
	}
}

// fresh returns a new value, and records a pending write of it by the Byzantine client.
func (p *adversary) fresh(number int) []byte {
	text := fmt.Sprint("the lying client, value ", p.w.history.writes)
	p.w.history.write(number, text, p.key.Public().Writer())
	return []byte(text)
}
