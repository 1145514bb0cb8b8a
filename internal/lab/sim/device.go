package sim

import (
	"slices"

	"dmalloc/internal/core/documents/document"
	"dmalloc/internal/core/documents/watch"
	"dmalloc/message"
)

// device edits a local copy of the shared document, even while it is offline, and synchronizes it with the cluster.
//
// Outgoing changes are sent as edits, one at a time. Incoming changes arrive through a watch: the device polls an owner's change
// feed and passes the rows to a watch.Board. The Board does no I/O. It produces the events for the copy, and tells the device
// when to read the whole document or to check its version.
//
// Two loops run independently:
//
//	outgoing   step ─▶ change ─▶ send ─▶ answered
//	incoming   poll ─▶ drive ─▶ read or check ─▶ drive ─▶ onEvent ─▶ updateCopy
//
// "The copy" is the field copy, which has the user's unsent changes. The Board has a separate record of the document
// (watch.Copy), which only caches what the cluster has.
type device struct {
	doc      *sharedDoc // the workload, which records what the log has really done to the document
	name     string
	interval int64                     // the average time between two steps
	s        *session                  // replaced at each restart
	copy     localCopy                 // immutable: its methods return the new copy
	saved    localCopy                 // the copy on disk, which survives a crash
	reported map[string][]document.Met // the conflicts that replies have reported, by edit ID

	online    bool
	sending   bool   // an edit is waiting for its reply
	unackedID string // the ID of the edit sent last, to recognize a retry

	board   watch.Board
	watcher watch.Watcher
	cursor  uint64         // the position in the change feed
	pollSeq int            // identifies the current feed poll; incrementing it makes the device ignore that poll's reply and timer
	from    message.NodeID // the owner that it polls
	rev     uint64         // the last revision that the watcher received
	hash    string         // that revision's hash
}

// start starts or restarts the device from its saved copy.
func (v *device) start() {
	v.s = v.doc.w.newUser(v.name)
	v.copy = v.saved
	v.sending = false
	v.board = watch.Board{}
	v.connect()
	v.scheduleStep()
}

// die crashes the device, and restarts it at once.
func (v *device) die() {
	v.doc.w.count(statClientCrashed)
	v.doc.w.say(aboutDocument, "%s crashes and restarts", v.name)
	v.s.closed = true
	v.disconnect()
	v.start()
}

// after runs do after a delay, unless the device crashes or the workload stops first.
func (v *device) after(delay int64, do func()) {
	s := v.s
	v.doc.w.after(delay, func() {
		if v.s == s && !v.doc.stopped {
			do()
		}
	})
}

func (v *device) scheduleStep() { v.after(1+v.doc.w.rng.Int64N(v.interval*2), v.step) }

// step edits the copy, and then crashes, goes offline or sends the pending changes. After the faults it only sends.
func (v *device) step() {
	w := v.doc.w
	if w.faultFree || w.now >= faultsEndAt {
		v.connect()
		v.send()
		v.after(20+v.idleDelay(), v.step)
		return
	}

	v.change()
	switch {
	case w.has(Death) && w.oneIn(60):
		v.die()
		return
	case v.online && v.losesConnection():
		v.goOffline()
	default:
		v.send()
	}
	v.scheduleStep()
}

// losesConnection decides at random whether the device goes offline. That is more likely while an edit is in flight.
func (v *device) losesConnection() bool {
	w := v.doc.w
	return w.oneIn(40) || (v.sending && w.oneIn(12))
}

// goOffline disconnects the device, and schedules its return.
func (v *device) goOffline() {
	w := v.doc.w
	w.say(aboutDocument, "%s goes offline", v.name)
	v.disconnect()

	duration := 50 + w.rng.Int64N(500)
	// One device per history may stay offline until the faults end, with an edit in flight. Sometimes other clients then make
	// more edits than the document remembers, so that it has forgotten the device's edit when the device sends it again.
	if v.sending && v.doc.away == nil && w.oneIn(2) {
		v.doc.away = v
		duration = faultsEndAt - w.now
		if w.oneIn(3) {
			for range 4 { // together, a third more edits than the document remembers
				v.doc.editRapidly(w.newSession("a program"), document.HistoryLen/3)
			}
		}
	}
	v.after(duration, v.connect)
}

// idleDelay returns the additional delay between steps when the device has nothing to send.
func (v *device) idleDelay() int64 {
	if v.doc.w.faultFree && v.copy.settled() {
		return 150
	}
	return 0
}

// change makes a random edit to the local copy.
func (v *device) change() {
	w := v.doc.w
	next := v.copy.shown().Copy()
	n := len(next.Entries)
	e := document.Entry{ID: w.newID("e"), Sig: w.newID("s")}
	at := w.rng.IntN(n + 1) // a place to insert, from 0 to n; at%n is an existing entry
	// Insert, delete or move an entry, set the link to the next document, or change an entry's content. An empty document always
	// gets an insert.
	switch roll := w.rng.IntN(12); {
	case n == 0, roll < 4 && n < maxEntries: // in a full document, these rolls delete instead
		next = next.InsertAt(at, e)
	case roll < 6:
		next = next.Delete(next.Entries[at%n].ID)
	case roll < 7:
		next = next.Move(next.Entries[at%n].ID, w.rng.IntN(n))
	case roll < 8:
		next = next.SetNext(e.ID)
	default:
		e.ID = next.Entries[at%n].ID
		next = next.Edit(e)
	}

	want := docText(next)
	if want == docText(v.copy.shown()) { // such as a move to the same place
		return
	}
	v.copy = v.copy.edit(next)
	v.saved = v.copy
	if got := docText(v.copy.shown()); got != want {
		w.fail("SIM20", aboutDocument, "%s should show %s after its edit, but shows %s", v.name, want, got)
	}
	w.say(aboutDocument, "%s has %s", v.name, want)
}

// send sends the pending edit. Without a reply it is sent again later with the same ID, possibly by a new session.
func (v *device) send() {
	if !v.online || v.sending {
		return
	}

	w := v.doc.w
	next, e := v.copy.send() // e is nil if there is nothing to send
	v.copy = next
	if e == nil {
		return
	}
	v.saved = next // so that the edit keeps its ID across a crash
	v.sending = true
	// The copy knows the edit as id, even if the planted bug below changes e.ID.
	id := e.ID
	e.Of = documentID                                      // the document that it is for
	if v.unackedID == id && w.cfg.planted == editRenamed { // the planted bug gives a retry a new ID
		e.ID = w.newID("g")
	}
	v.unackedID = id

	m := editMessage(e)
	w.say(aboutDocument, "%s sends edit %s, based on version %d", v.name, e.ID, e.Rev)
	w.ops++
	v.s.do(v.doc.company, m, 40+w.rng.Int64N(editTimeout), func(a *message.Message, _ bool) {
		v.sending = false
		switch {
		case a == nil || !v.online: // the reply does not arrive
			w.unknown++
			return
		case a.Status != message.Done:
			w.fail("SIM9", aboutDocument, "edit %s of %s failed with %s: %s", e.ID, v.name, a.Status, a.Text)
			return
		case len(a.Data) == 0: // the edit was applied earlier, and the document no longer has its report
			v.recoverReply(id, e.ID)
			return
		}

		r, err := document.ParseReport(a.Data, e)
		if err != nil {
			w.fail("SIM9", aboutDocument, "cannot parse the reply to edit %s of %s: %v", e.ID, v.name, err)
			return
		}
		v.answered(id, e.ID, a.ChangeReply().Version, r)
	})
}

// editMessage returns the CHANGE request for an edit. Like a real client's, it first checks that goneKey does not exist, which
// would mark a namespace that is being removed. The field Value of the edit is the type of the stored value.
func editMessage(e *document.Edit) *message.Message {
	return withItems(message.CHANGE, message.Item{Kind: message.CheckKey, Key: goneKey},
		message.Item{Kind: message.EditKey, Key: documentKey, Value: 1, Data: document.AppendEdit(nil, e)})
}

// answered handles the reply to edit id. The cluster knows the edit as sentID, which differs only with a planted bug.
func (v *device) answered(id, sentID string, rev uint64, r *document.Report) {
	w := v.doc.w
	if r.Repeated { // the document had already applied the edit
		w.count(statDeviceEditDeduplicated)
		if w.cfg.planted == conflictsNotReported {
			r.Met = nil
		}
	}
	if edit := v.doc.edits[sentID]; edit == nil || edit.version > rev {
		w.fail("SIM18", aboutDocument, "edit %s of %s was acknowledged at version %d, but is missing from that version",
			sentID, v.name, rev)
	}
	v.reported[sentID] = append(v.reported[sentID], r.Met...) // the conflicts that the edit has met
	v.copy = v.copy.answered(id, rev, r)
	if v.copy.needsFullRead() {
		v.read(nil) // for the copy, and not for the Board
	}
}

// recoverReply substitutes the current document for the reply to an edit whose conflict report is no longer available.
func (v *device) recoverReply(id, sentID string) {
	v.sending = true // no other edit is sent meanwhile
	v.s.do(v.doc.company, getKey(documentKey), backgroundTimeout, func(a *message.Message, _ bool) {
		v.sending = false
		if !succeeded(a) {
			return
		}

		s, err := document.ParseStored(a.Data)
		if err != nil {
			v.doc.w.fail("SIM9", aboutDocument, "%s cannot read the document: %v", v.name, err)
			return
		}
		v.doc.edits[sentID].unseen = nil // the report is lost, so checkFinal must not expect the device to know it
		report := &document.Report{Hash: document.Hash(&s.Document), Repeated: true}
		v.answered(id, sentID, a.ChangeReply().Version, report)
	})
}

// connect brings the device online and watches the document from the copy's revision.
func (v *device) connect() {
	if v.online {
		return
	}
	v.online = true
	v.cursor = 0
	v.watcher = watch.Watcher{}
	v.rev = v.copy.rev()
	v.hash = ""
	if e := v.doc.at(v.rev); e != nil {
		v.hash = e.hash
	}

	// Tell the Board which revision the device already has.
	seen := watch.Seen{Company: v.doc.company, Key: documentID, Name: documentID, Rev: v.rev, Hash: v.hash}
	v.board.Join(&v.watcher, []watch.Seen{seen})
	v.poll()
}

// disconnect takes the device offline.
func (v *device) disconnect() {
	if v.online {
		v.online = false
		v.board.Leave(&v.watcher)
		v.board.End(v.doc.company) // the change feed has ended
		v.pollSeq++
	}
}

// poll requests the change feed from an owner, and tries another if there is no reply.
func (v *device) poll() {
	w := v.doc.w
	known := v.s.dir.Company(v.doc.company)
	if known == nil || w.oneIn(5) { // the session's directory may be stale, so sometimes use the current one
		known = w.directory().Company(v.doc.company)
	}
	// Keep polling the same owner, unless it is no longer one, or by chance.
	isPolled := func(o message.Owner) bool { return o.Node == v.from }
	if w.oneIn(4) || !slices.ContainsFunc(known.Owners, isPolled) {
		v.from = known.Owners[w.rng.IntN(len(known.Owners))].Node
	}

	v.pollSeq++
	seq := v.pollSeq
	cursor := v.cursor
	from := v.from
	v.after(attemptTimeout, func() { // if there is no reply by then, poll a random owner
		if v.pollSeq == seq {
			v.from = message.NoNode
			v.poll()
		}
	})

	// The owner reads its feed, and replies. A node that cannot do so stays silent, so the timer above fires.
	w.sendTo(from, func(n *node) {
		o := w.groups[v.doc.company].ownerOn(n.id)
		if o == nil || !o.up() || o.applied == 0 { // with nothing applied, the next cursor would be 0, which means none
			return
		}
		rows, next, lost := o.feedSince(cursor)
		w.transmit(func() {
			if v.pollSeq != seq {
				return
			}
			v.pollSeq++
			v.cursor = next
			if cursor == 0 || lost { // this is the first poll, or rows are missing, so the Board must revalidate the document
				v.board.Begin(v.doc.company, next)
			} else {
				v.board.Heard(v.doc.company, rows, next)
			}
			v.drive()

			v.after(2+w.rng.Int64N(v.interval)+v.idleDelay(), func() {
				if v.online && v.pollSeq == seq+1 { // no other poll or disconnection has happened since this reply
					v.poll()
				}
			})
		})
	})
}

// drive delivers the Board's events and runs its reads and checks, as package client does.
func (v *device) drive() {
	v.board.Woken() // clears the list of woken watchers; the result is not needed, because there is only one watcher
	for e, ok := v.board.Next(&v.watcher); ok; e, ok = v.board.Next(&v.watcher) {
		if e.Kind != watch.Reachability { // such an event says nothing about the document's content
			v.onEvent(&e)
		}
	}
	for _, c := range v.board.Reads(v.doc.company, 1) { // here and below, at most one
		v.read(c)
	}
	for _, k := range v.board.Checks(v.doc.company, 1) {
		v.check(k)
	}
}

// read fetches the document. c is the Board's record of the document, if the Board has asked for the read. If c is nil, the read
// is for the device's own copy.
func (v *device) read(c *watch.Copy) {
	v.s.do(v.doc.company, getKey(documentKey), backgroundTimeout, func(a *message.Message, _ bool) {
		var s *watch.State // stays nil if the read has failed
		switch {
		case a == nil:
		case a.Status != message.Done:
			v.doc.w.fail("SIM9", aboutDocument, "%s read the document and got %s: %s", v.name, a.Status, a.Text)
		case a.GetReply().Version == 0: // the document does not exist
			s = watch.Missing(a.Index, a.GetReply().Newest) // a.Index is the log index at which the owner has read
		default:
			s, _ = watch.Read(a.GetReply().Version, a.Data)
		}

		switch {
		case v.doc.w.failure != nil: // the history has already failed
		case c == nil && s != nil && !s.Gone:
			v.updateCopy(&watch.Event{Kind: watch.Whole, State: s, Hash: s.Hash})
		case c == nil: // the read has found nothing for the device's copy
		case s == nil:
			v.board.Failed(c)
		case v.doc.w.cfg.planted == staleWatchRead:
			v.board.Got(c, a.Index+100, s) // the planted bug overstates how recent the reply is
		default:
			v.board.Got(c, a.Index, s)
		}
		if v.online {
			v.drive()
		}
	})
}

// check asks whether the document still has the version k.Rev, and reports the answer to the Board. The first request, a GET of a
// key that never exists, only fetches the current log index. If the LOOK that follows finds the version unchanged, then it was
// unchanged at that index too.
func (v *device) check(k watch.Check) {
	v.s.do(v.doc.company, getKey(goneKey), backgroundTimeout, func(now *message.Message, _ bool) {
		if now == nil {
			v.board.Unchecked(k) // the check got no answer
			return
		}
		m := withItems(message.LOOK, message.Item{Kind: message.CheckKey, Key: documentKey, Value: k.Rev})
		v.s.do(v.doc.company, m, backgroundTimeout, func(a *message.Message, _ bool) {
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

// onEvent checks a watch event (SIM19) and passes it to the copy.
func (v *device) onEvent(e *watch.Event) {
	w := v.doc.w
	logged := v.doc.at(e.State.Rev) // that version as the log produced it, or nil
	switch {
	case e.Kind == watch.Gone:
		if versions := v.doc.versions; len(versions) > 0 && versions[0].version <= e.State.Rev {
			w.fail("SIM19", aboutDocument,
				"%s was notified that the document does not exist at version %d, but it has existed since version %d",
				v.name, e.State.Rev, versions[0].version)
		}
	case logged == nil || logged.hash != e.Hash:
		w.fail("SIM19", aboutDocument, "%s was notified of version %d with hash %s, which the document never had",
			v.name, e.State.Rev, e.Hash)
	case e.Kind != watch.Current && e.State.Rev <= v.rev: // Current only confirms the revision that the watcher has
		w.fail("SIM19", aboutDocument, "%s was notified of version %d after version %d", v.name, e.State.Rev, v.rev)
	}

	w.count(statDeviceNotified)
	w.say(aboutDocument, "%s is notified of version %d", v.name, e.State.Rev)
	v.rev = e.State.Rev
	v.hash = e.Hash
	v.updateCopy(e)
}

// updateCopy passes a watch event or a full read to the copy.
func (v *device) updateCopy(e *watch.Event) {
	var s *document.Stored
	if e.State.Stored != nil && e.Kind != watch.Current {
		s, _ = document.ParseStored(e.State.Stored) // the Board has already parsed it
	}
	v.copy = v.copy.heard(e, s)

	// A copy without a reliable revision has missed a change. Reconnecting makes the watch deliver the whole document.
	missedChange := v.copy.rev() == 0 && e.Kind != watch.Gone
	if missedChange && v.online {
		v.disconnect()
		v.connect()
	}
}
