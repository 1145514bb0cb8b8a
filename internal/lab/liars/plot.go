package liars

import (
	"crypto/sha256"
	"fmt"
	"slices"

	"dmalloc/internal/core/signed"
	"dmalloc/message"
)

// plot is the adversary: the state that the Byzantine replicas and the Byzantine client share.
type plot struct {
	w       *world
	key     key   // of the client
	lies    []lie // the replicas' strategies in this history
	records [registers][]signed.Record
	answers [registers][]signed.Reply // of honest replicas
	reserve [registers][]signed.Record
	last    [registers]*attempt
}

// lie is one Byzantine strategy for answering a REGSHOW request.
type lie func(p *plot, r *replica, q *signed.Request, say func(signed.Reply))

func lies() []lie {
	return []lie{
		func(*plot, *replica, *signed.Request, func(signed.Reply)) {}, // silence
		func(_ *plot, r *replica, q *signed.Request, say func(signed.Reply)) {
			say(r.judge().Shown(q, signed.Record{}))
		},
		(*plot).showAny, (*plot).showAny, (*plot).showOther, (*plot).showElsewhere, (*plot).speakForAll, (*plot).replay,
	}
}

func (p *plot) begin(w *world) {
	p.w, p.key = w, w.writer()
	all := lies()
	for range 1 + w.dice.IntN(2) {
		p.lies = append(p.lies, all[w.dice.IntN(len(all))])
	}
	deeds := deeds()
	favourite := deeds[w.dice.IntN(len(deeds))]
	for range w.dice.IntN(6) {
		deed := favourite
		if w.chance(30) {
			deed = deeds[w.dice.IntN(len(deeds))]
		}
		w.after(w.dice.IntN(busyTime), func() { deed(p, w.register()) })
	}
}

func (p *plot) overhear(q *signed.Request, a signed.Reply) {
	at := q.Register.Address
	if a.Claim == signed.Shown || a.Claim == signed.Stored {
		p.answers[at] = append(p.answers[at], a)
	}
	if a.Claim == 0 && q.Op == message.REGSTORE && !slices.ContainsFunc(p.records[at], func(r signed.Record) bool { return r.Digest == q.Record.Digest }) {
		p.records[at] = append(p.records[at], q.Record)
	}
}

// answer handles a request as a Byzantine replica, which grants every permit and acknowledges every store.
func (p *plot) answer(r *replica, q *signed.Request, say func(signed.Reply)) {
	switch q.Op {
	case message.REGSHOW:
		p.lies[p.w.dice.IntN(len(p.lies))](p, r, q, say)
	case message.REGSTORE:
		a := r.judge().Stored(q)
		say(a)
		say(a)
	default:
		say(r.judge().Permitted(q))
	}
}

// anyRecord returns a recent record that some client stored, or tried to store, in the register.
func (p *plot) anyRecord(number uint64) signed.Record {
	all := p.records[number]
	if len(all) == 0 {
		return signed.Record{}
	}
	return all[len(all)-1-p.w.dice.IntN(min(len(all), 3))]
}

func (p *plot) showAny(r *replica, q *signed.Request, say func(signed.Reply)) {
	a := r.judge().Shown(q, p.anyRecord(q.Register.Address))
	say(a)
	say(a)
}

func (p *plot) showOther(r *replica, q *signed.Request, say func(signed.Reply)) {
	x := p.anyRecord(q.Register.Address)
	if x.Value = []byte("made up"); p.w.chance(50) {
		x.Tag.TS++
		x.Digest = sha256.Sum256(x.Value)
	}
	say(r.judge().ShownAsItIs(q, x))
}

func (p *plot) showElsewhere(r *replica, q *signed.Request, say func(signed.Reply)) {
	say(r.judge().Shown(q, p.anyRecord(1-q.Register.Address)))
}

// speakForAll sends a reply in the name of every replica.
func (p *plot) speakForAll(r *replica, q *signed.Request, say func(signed.Reply)) {
	a := r.judge().Shown(q, p.anyRecord(q.Register.Address))
	for _, other := range p.w.replicas {
		a.By = other.key.Public()
		say(a)
	}
}

// replay resends earlier replies of honest replicas.
func (p *plot) replay(r *replica, q *signed.Request, say func(signed.Reply)) {
	say(r.judge().Shown(q, signed.Record{}))
	all := p.answers[q.Register.Address]
	for _, a := range all[:min(len(all), 8)] {
		say(a)
	}
}

// end checks LIARS3. The Byzantine client hoards certified writes, and its key is revoked. Its accomplices then store the writes one by
// one, and c reads the register after each.
func (p *plot) end(c *client) {
	w := p.w
	now := func() (r signed.Record) {
		c.read(0, func(x signed.Record) { r = x })
		w.play()
		return r
	}
	p.hoard(0)
	if w.chance(50) {
		c.write(0, func() {})
		w.play()
		p.hoard(0)
	}
	w.decide(message.REGKEY, message.KeyBan, message.Writer{Key: p.key.Public()})
	w.play()
	w.tell("the lying client's key is revoked")
	seen := now()
	slices.SortFunc(p.reserve[0], func(a, b signed.Record) int { return a.Tag.Compare(b.Tag) })
	for i, tries := 0, 2; w.Err == nil && (i < len(p.reserve[0]) || tries > 0); {
		if i == len(p.reserve[0]) {
			tries--
			p.hoard(0)
			continue
		}
		x := p.reserve[0][i]
		if i++; x.Tag.Compare(seen.Tag) < 0 {
			continue
		}
		p.store(0, x, 100)
		next := now()
		if next.Digest != seen.Digest && next.Writer.By == p.key.Public() {
			w.Left++
		}
		seen = next
	}
	if w.Left > 1+w.moves {
		w.fail("LIARS3: %d writes by the lying client took effect after its key was revoked; the membership changed %d times", w.Left, w.moves)
	}
}

// fresh returns a new value, and records a pending write of it by the Byzantine client.
func (p *plot) fresh(number int) []byte {
	text := fmt.Sprint("the lying client, value ", p.w.history.writes)
	p.w.history.write(number, text, p.key.Public().Writer())
	return []byte(text)
}
