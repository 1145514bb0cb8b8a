package sim

import (
	"slices"

	"dmalloc/internal/core/document"
	"dmalloc/internal/core/watch"
	"dmalloc/message"
)

// device edits its copy of the document, also while nothing connects it with the cluster.
type device struct {
	d    *sheet
	name string
	pace int64
	s    *session
	copy draft
	kept draft // is in its file: it goes on with that after it has died
	told map[string]map[string]bool

	online   bool
	sending  bool
	repeated string // the edit that has no answer yet

	board    watch.Board
	watcher  watch.Watcher
	cursor   uint64
	question int // the last one about news
	from     message.NodeID
	rev      uint64 // that the watcher was told last
	knows    string // and its hash
}

// begin is a life of the device.
func (v *device) begin() {
	v.s = v.d.w.newUser(v.name)
	v.copy, v.sending, v.board = v.kept, false, watch.Board{}
	v.connect()
	v.soon()
}

func (v *device) die() {
	v.d.w.did(died)
	v.d.w.say(aboutDocument, "%s crashes and restarts", v.name)
	v.s.close()
	v.leave()
	v.begin()
}

// in has the device do something after a time if it has not died meanwhile.
func (v *device) in(after int64, do func()) {
	s := v.s
	v.d.w.in(after, func() {
		if v.s == s && !v.d.over {
			do()
		}
	})
}

func (v *device) soon() { v.in(1+v.d.w.dice.Int64N(v.pace*2), v.act) }

// act is one moment of a device: it is edited, it is switched off, or what was edited is sent.
func (v *device) act() {
	w := v.d.w
	if w.calm || w.now >= troubleUntil {
		v.connect()
		v.send()
		v.in(20+v.rests(), v.act)
		return
	}
	v.change()
	switch {
	case w.has(Death) && w.odds(60):
		v.die()
		return
	case v.online && (w.odds(40) || v.sending && w.odds(12)):
		w.say(aboutDocument, "%s goes offline", v.name)
		v.leave()
		long := 50 + w.dice.Int64N(500)
		if v.sending && v.d.away == nil && w.odds(2) { // so long that the document forgets the edit
			v.d.away, long = v, troubleUntil-w.now
			if w.odds(3) {
				for range 4 {
					v.d.rush(w.newSession("a program"), document.Remembered/3)
				}
			}
		}
		v.in(long, v.connect)
	default:
		v.send()
	}
	v.soon()
}

// rests is how much longer the device waits when it believes that there is nothing to do.
func (v *device) rests() int64 {
	if v.d.w.calm && v.copy.settled() {
		return 150
	}
	return 0
}

// change edits what the device shows.
func (v *device) change() {
	w := v.d.w
	next := v.copy.shown().Copy()
	n := len(next.Entries)
	e := document.Entry{ID: w.draw("e"), Sig: w.draw("s")}
	at := w.dice.IntN(n + 1)
	switch k := w.dice.IntN(12); {
	case n == 0 || k < 4 && n < mostRows:
		next = next.InsertAt(at, e)
	case k < 6:
		next = next.Delete(next.Entries[at%n].ID)
	case k < 7:
		next = next.Move(next.Entries[at%n].ID, w.dice.IntN(n))
	case k < 8:
		next = next.SetNext(e.ID)
	default:
		e.ID = next.Entries[at%n].ID
		next = next.Edit(e)
	}
	want := text(next)
	if want == text(v.copy.shown()) {
		return
	}
	v.copy = v.copy.edit(next)
	v.kept = v.copy
	if is := text(v.copy.shown()); is != want {
		w.fail("SIM20", aboutDocument, "%s should show %s after its edit, but shows %s", v.name, want, is)
	}
	if w.cfg.Tell {
		w.say(aboutDocument, "%s has %s", v.name, want)
	}
}

// send asks the cluster for what was changed. Without an answer it is repeated under its id, by whatever session there is then.
func (v *device) send() {
	if !v.online || v.sending {
		return
	}
	w := v.d.w
	next, e := v.copy.send()
	if v.copy = next; e == nil {
		return
	}
	v.kept, v.sending = next, true
	id := e.ID
	if e.Of = documentID; v.repeated == id && w.cfg.planted == editRenamed {
		e.ID = w.draw("g")
	}
	v.repeated = id
	m := changeOf(e)
	if w.cfg.Tell {
		w.say(aboutDocument, "%s sends edit %s, based on version %d", v.name, e.ID, e.Rev)
	}
	w.ops++
	v.s.do(v.d.company, m, 40+w.dice.Int64N(patienceAway), func(a *message.Message, _ bool) {
		v.sending = false
		switch {
		case a == nil || !v.online: // it does not hear the answer
			w.unknown++
			return
		case a.Status != message.Done:
			w.fail("SIM9", aboutDocument, "edit %s of %s failed with %s: %s", e.ID, v.name, a.Status, a.Text)
			return
		case len(a.Data) == 0: // the company remembers the request, and the document has forgotten the edit
			v.recall(id, e.ID)
			return
		}
		r, err := document.ParseReport(a.Data, e)
		if err != nil {
			w.fail("SIM9", aboutDocument, "cannot parse the reply to edit %s of %s: %v", e.ID, v.name, err)
			return
		}
		v.answered(id, e.ID, a.Length, r)
	})
}

// changeOf is how an edit is asked for.
func changeOf(e *document.Edit) *message.Message {
	m := message.New(message.CHANGE)
	m.Data = message.AppendItem(nil, &message.Item{Kind: message.CheckKey, Key: goneKey})
	m.Data = message.AppendItem(m.Data, &message.Item{Kind: message.EditKey, Key: documentKey, Value: 1, Data: document.AppendEdit(nil, e)})
	return m
}

// answered takes in what has become of an edit, which the cluster knows under the id as.
func (v *device) answered(id, as string, rev uint64, r *document.Report) {
	w := v.d.w
	if r.Repeated {
		w.did(knownEdit)
		if w.cfg.planted == metUntold {
			r.Met = nil
		}
	}
	if deed := v.d.done[as]; deed == nil || deed.version > rev {
		w.fail("SIM18", aboutDocument, "edit %s of %s was acknowledged at version %d, but is missing from that version", as, v.name, rev)
	}
	if v.told[as] == nil {
		v.told[as] = map[string]bool{}
	}
	for i := range r.Met {
		v.told[as][nameOf(&r.Met[i].Entry)] = true
	}
	if v.copy = v.copy.answered(id, rev, r); v.copy.reads() {
		v.read(nil)
	}
}

// recall takes the document as it is for the answer to an edit of which nobody knows any more what it has met.
func (v *device) recall(id, as string) {
	m := message.New(message.GET)
	m.Data = documentKey
	v.sending = true
	v.s.do(v.d.company, m, attemptLong, func(a *message.Message, _ bool) {
		if v.sending = false; a == nil || a.Status != message.Done {
			return
		}
		s, err := document.ParseStored(a.Data)
		if err != nil {
			v.d.w.fail("SIM9", aboutDocument, "%s cannot read the document: %v", v.name, err)
			return
		}
		v.d.done[as].unseen = nil
		v.answered(id, as, a.Length, &document.Report{Hash: document.Hash(&s.Document), Repeated: true})
	})
}

// connect has the device watch the document, from what it has on.
func (v *device) connect() {
	if v.online {
		return
	}
	v.online, v.cursor = true, 0
	v.watcher = watch.Watcher{}
	v.rev = v.copy.rev()
	v.knows = ""
	if e := v.d.at(v.rev); e != nil {
		v.knows = e.hash
	}
	v.board.Join(&v.watcher, []watch.Seen{{Company: v.d.company, Key: documentID, Name: documentID, Rev: v.rev, Hash: v.knows}})
	v.ask()
}

// leave cuts the device off.
func (v *device) leave() {
	if v.online {
		v.online = false
		v.board.Leave(&v.watcher)
		v.board.End(v.d.company)
		v.question++
	}
}

// ask asks an owner for news, and another one if it is silent.
func (v *device) ask() {
	w := v.d.w
	known := v.s.dir.Company(v.d.company)
	if known == nil || w.odds(5) {
		known = w.directory().Company(v.d.company)
	}
	if w.odds(4) || !slices.ContainsFunc(known.Owners, func(o message.Owner) bool { return o.Node == v.from }) {
		v.from = known.Owners[w.dice.IntN(len(known.Owners))].Node
	}
	v.question++
	q, cursor, from := v.question, v.cursor, v.from
	v.in(attemptTime, func() {
		if v.question == q {
			v.from = message.NoNode
			v.ask()
		}
	})
	w.reach(from, func(n *node) {
		o := w.groups[v.d.company].seat(n.id)
		if o == nil || !o.up() || o.applied == 0 {
			return
		}
		rows, next, lost := o.newsSince(cursor)
		w.carry(func() {
			if v.question != q {
				return
			}
			v.question++
			if v.cursor = next; cursor == 0 || lost {
				v.board.Begin(v.d.company, next)
			} else {
				v.board.Heard(v.d.company, rows, next)
			}
			v.drive()
			v.in(2+w.dice.Int64N(v.pace)+v.rests(), func() {
				if v.online && v.question == q+1 {
					v.ask()
				}
			})
		})
	})
}

// drive does what package client does around a Board.
func (v *device) drive() {
	v.board.Woken()
	for e, ok := v.board.Next(&v.watcher); ok; e, ok = v.board.Next(&v.watcher) {
		if e.Kind != watch.Reach {
			v.hears(&e)
		}
	}
	for _, c := range v.board.Reads(v.d.company, 1) {
		v.read(c)
	}
	for _, k := range v.board.Checks(v.d.company, 1) {
		v.check(k)
	}
}

// read reads the document, for the Board or, without a copy of that, for the device's own.
func (v *device) read(c *watch.Copy) {
	m := message.New(message.GET)
	m.Data = documentKey
	q := v.s
	v.s.do(v.d.company, m, attemptLong, func(a *message.Message, _ bool) {
		var s *watch.State
		switch {
		case a == nil:
		case a.Status != message.Done:
			v.d.w.fail("SIM9", aboutDocument, "%s read the document and got %s: %s", v.name, a.Status, a.Text)
		case a.Length == 0:
			s = watch.Missing(a.Index, a.Value)
		default:
			s, _ = watch.Read(a.Length, a.Data)
		}
		switch {
		case v.s != q || v.d.w.failure != nil:
		case c == nil && s != nil && !s.Gone:
			v.reads(&watch.Event{Kind: watch.Whole, State: s, Hash: s.Hash})
		case c == nil:
		case s == nil:
			v.board.Failed(c)
		case v.d.w.cfg.planted == anyIndex:
			v.board.Got(c, a.Index+100, s)
		default:
			v.board.Got(c, a.Index, s)
		}
		if v.online {
			v.drive()
		}
	})
}

// check asks whether the document has changed.
func (v *device) check(k watch.Check) {
	first := message.New(message.GET)
	first.Data = goneKey
	v.s.do(v.d.company, first, attemptLong, func(now *message.Message, _ bool) {
		if now == nil {
			v.board.Unchecked(k)
			return
		}
		m := message.New(message.LOOK)
		m.Data = message.AppendItem(nil, &message.Item{Kind: message.CheckKey, Key: documentKey, Value: k.Rev})
		v.s.do(v.d.company, m, attemptLong, func(a *message.Message, _ bool) {
			if a == nil {
				v.board.Unchecked(k)
			} else {
				v.board.Checked(k, now.Index, a.Status == message.Done)
			}
			if v.online {
				v.drive()
			}
		})
	})
}

// hears judges what the watcher is told, and gives it to the copy.
func (v *device) hears(e *watch.Event) {
	w, is := v.d.w, v.d.at(e.State.Rev)
	switch {
	case e.Kind == watch.Gone:
		if first := v.d.editions; len(first) > 0 && first[0].version <= e.State.Rev {
			w.fail("SIM19", aboutDocument, "%s was notified that the document does not exist at version %d, but it has existed since version %d", v.name, e.State.Rev, first[0].version)
		}
	case is == nil || is.hash != e.Hash:
		w.fail("SIM19", aboutDocument, "%s was notified of version %d with hash %s, which the document never had", v.name, e.State.Rev, e.Hash)
	case e.Kind != watch.Current && e.State.Rev <= v.rev:
		w.fail("SIM19", aboutDocument, "%s was notified of version %d after version %d", v.name, e.State.Rev, v.rev)
	}
	w.did(toldNews)
	if w.cfg.Tell {
		w.say(aboutDocument, "%s is notified of version %d", v.name, e.State.Rev)
	}
	v.rev, v.knows = e.State.Rev, e.Hash
	v.reads(e)
}

// reads gives what was heard or read to the copy.
func (v *device) reads(e *watch.Event) {
	var s *document.Stored
	if e.State.Stored != nil && e.Kind != watch.Current {
		s, _ = document.ParseStored(e.State.Stored) // the Board has read it
	}
	if v.copy = v.copy.heard(e, s); v.copy.rev() == 0 && e.Kind != watch.Gone && v.online { // it has missed a change
		v.leave()
		v.connect()
	}
}
