package offline

import (
	"bytes"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"reflect"
	"slices"
	"strconv"
	"testing"

	"dmalloc/internal/core/documents/document"
	"dmalloc/message"
)

// cluster models the server side: one document, merged as a company would.
type cluster struct {
	t       *testing.T
	stored  []byte // nil if the document does not exist
	version uint64
	last    *document.Edit // the edit that produced the current version; nil if it was not an edit
	before  uint64
	came    map[string]int            // how often an entry was inserted
	met     map[string][]document.Met // the conflicts reported for each edit
	removed map[string]bool           // entries that a copy wanted to remove
}

func (c *cluster) document() *document.Document {
	s, err := document.ParseStored(c.stored)
	if err != nil {
		c.t.Fatal(err)
	}
	return &s.Document
}

// edit applies a request, and returns the reply as a step.
func (c *cluster) edit(e *document.Edit) *Step {
	before := document.New("d")
	if c.stored != nil {
		before = c.document()
	}
	e.Of = "d"
	next, report, err := document.Merge(c.stored, c.version, document.AppendEdit(nil, e))
	if err != nil {
		return &Step{Kind: Refused, ID: e.ID, Code: message.CodeOf(err), Text: err.Error()}
	}
	r, err := document.ParseReport(report, e)
	if err != nil {
		c.t.Fatal(err)
	}
	if next != nil {
		c.before = 0
		if c.stored != nil {
			c.before = c.version
		}
		c.stored = next
		c.version += 2 // other documents are in the same log
		c.last = e
		c.met[e.ID] = r.Met
		for _, x := range c.document().Entries {
			if before.Index(x.ID) < 0 {
				c.came[x.ID]++
			}
		}
	}
	return &Step{Kind: Answered, ID: e.ID, Rev: c.version, Hash: r.Hash, Met: r.Met, Dropped: r.Dropped}
}

// remove applies a removal, and returns the reply as a step.
func (c *cluster) remove(s *Sent) *Step {
	switch {
	case c.stored == nil:
	case c.version != s.Rev:
		return &Step{Kind: Refused, ID: s.ID, Code: message.Conflict}
	default:
		c.stored, c.last = nil, nil
		c.version += 2
	}
	return &Step{Kind: Answered, ID: s.ID}
}

// event returns the watch event for a client that has the given version.
func (c *cluster) event(has uint64, whole bool) *Step {
	if c.stored == nil {
		return &Step{Kind: Removed, Rev: c.version}
	}
	s, _ := document.ParseStored(c.stored)
	x := &Step{Kind: Heard, Rev: c.version, Hash: document.Hash(&s.Document), Edits: s.Edits()}
	switch {
	case has == c.version && !whole:
	case has == c.before && has != 0 && c.last != nil && !whole:
		x.From, x.Changes = c.before, c.last.Changes
	default:
		x.Document = &s.Document
	}
	return x
}

// device has a copy and its persistent log.
type device struct {
	copy, kept *Copy
	events     []*Step // pending watch events, in order
	seen       uint64  // the version that the stream believes the device has
	told       map[string]bool
	life       int
	removals   bool // the document may be removed and made anew
}

func (d *device) do(s *Step) {
	b := s.Append(nil)
	again, err := ParseStep(b)
	if err != nil {
		panic(fmt.Sprintf("%+v: %v", s, err))
	}
	was := document.Hash(d.copy.Shown())
	before := d.copy
	d.copy = d.copy.Do(again)
	checkOutline(before, b, d.copy)
	checkOutline(before, Checkpoint(d.copy).Append(nil), d.copy)
	if !d.removals && s.Kind == Answered && len(s.Met) == 0 && len(s.Dropped) == 0 && document.Hash(d.copy.Shown()) != was {
		panic("an answer has changed what is shown") // OFFLINE3
	}
	if s.Kind != Heard && s.Kind != Removed && s.Kind != Answered { // those are logged but not synced
		d.kept = d.copy
	}
}

// checkOutline checks that skimming a step, where that is possible, has the same result as doing it.
func checkOutline(before *Copy, step []byte, after *Copy) {
	var outline Copy
	if current := Skim(&outline, false, Checkpoint(before).Append(nil)); current != AtRest(before) {
		panic("a checkpoint must be skimmed if and only if its copy is at rest: " + fingerprint(before))
	}
	if !Skim(&outline, AtRest(before), step) {
		return
	}
	whole, err := Complete(&outline, step)
	if err != nil || !bytes.Equal(whole.Append(nil), after.Append(nil)) || outline.There() != after.There() || outline.Settled() != after.Settled() {
		panic(fmt.Sprintf("skimming gives %s, %v; want %s", fingerprint(whole), err, fingerprint(after)))
	}
}

func (d *device) tell() {
	for _, l := range d.copy.Lost {
		for _, m := range l.Met {
			d.told[fingerprint(m)] = true
		}
	}
	d.do(&Step{Kind: LossSeen, Rev: uint64(len(d.copy.Lost))})
}

func fingerprint(v any) string {
	b, _ := json.Marshal(v)
	return string(b)
}

type packet struct {
	to     int // the device that sent it or receives the reply
	life   int
	ask    *Sent
	answer *Step
}

// play makes three devices edit a document while requests, replies and connections are lost.
func play(t *testing.T, seed uint64, removals bool) {
	r := rand.New(rand.NewPCG(seed, 0))
	c := &cluster{t: t, version: 10, came: map[string]int{}, met: map[string][]document.Met{}, removed: map[string]bool{}}
	devices := make([]*device, 3)
	for i := range devices {
		devices[i] = &device{copy: New("d"), told: map[string]bool{}, removals: removals}
		devices[i].kept = devices[i].copy
	}
	ids := 0
	draw := func() string { ids++; return strconv.Itoa(ids) }
	var net []packet
	edits := map[string]int{}
	connect := func(d *device) {
		has := d.copy.Rev
		if d.copy.Stale {
			has = 0
		}
		d.events = []*Step{c.event(has, has == 0)}
		d.seen = c.version
	}
	change := func(d *device) {
		shown := d.copy.Shown()
		next := *shown
		next.Entries = slices.Clone(shown.Entries)
		n := len(next.Entries)
		switch k := r.IntN(8); {
		case k < 3 || n == 0:
			next.Entries = slices.Insert(next.Entries, r.IntN(n+1), document.Entry{ID: "e" + draw(), Sig: draw()})
		case k < 5:
			next.Entries[r.IntN(n)].Sig = draw()
		case k < 6:
			i := r.IntN(n)
			c.removed[next.Entries[i].ID] = true
			next.Entries = slices.Delete(next.Entries, i, i+1)
		case k < 7:
			i := r.IntN(n)
			e := next.Entries[i]
			next.Entries = slices.Insert(slices.Delete(next.Entries, i, i+1), r.IntN(n), e)
		default:
			next.Next = draw()
		}
		d.do(&Step{Kind: Edited, Changes: Changes(shown, &next), When: 1})
		if !reflect.DeepEqual(d.copy.Shown().Entries, next.Entries) && len(next.Entries) > 0 {
			t.Fatalf("an edit shows %s, not %s", fingerprint(d.copy.Shown()), fingerprint(&next))
		}
	}
	send := func(i int) {
		d := devices[i]
		if !d.copy.Ready() {
			return
		}
		if d.copy.Sent == nil {
			d.do(&Step{Kind: Taken, ID: "g" + draw()})
		}
		if d.copy.Sent == nil { // it does not remove what others have changed
			return
		}
		edits[d.copy.Sent.ID] = i
		net = append(net, packet{to: i, life: d.life, ask: d.copy.Sent})
	}
	deliver := func(lossy bool) {
		i := r.IntN(len(net))
		p := net[i]
		if !lossy || r.IntN(4) > 0 { // otherwise it comes twice
			net = slices.Delete(net, i, i+1)
		}
		switch d := devices[p.to]; {
		case lossy && r.IntN(4) == 0: // it is lost
		case p.ask != nil && p.ask.Removal:
			net = append(net, packet{to: p.to, life: p.life, answer: c.remove(p.ask)})
		case p.ask != nil:
			net = append(net, packet{to: p.to, life: p.life, answer: c.edit(p.ask.Edit(0))})
		case p.life == d.life:
			d.do(p.answer)
		}
	}
	for range 250 {
		i := r.IntN(len(devices))
		d := devices[i]
		switch k := r.IntN(20); {
		case k < 6:
			change(d)
		case k < 10:
			send(i)
		case k < 14 && len(net) > 0:
			deliver(true)
		case k < 17 && len(d.events) > 0:
			d.do(d.events[0])
			d.events = d.events[1:]
		case k < 18:
			connect(d)
		case k < 19 && d.seen != 0 && d.seen != c.version:
			d.events = append(d.events, c.event(d.seen, r.IntN(4) == 0))
			d.seen = c.version
		case r.IntN(4) == 0:
			d.copy, d.events, d.seen = d.kept, nil, 0
			d.life++
		case removals && r.IntN(2) == 0:
			if d.do(&Step{Kind: Dropped}); d.copy.There() {
				t.Fatalf("removed, and there is %s", fingerprint(d.copy))
			}
		case removals && r.IntN(4) == 0 && c.stored != nil:
			c.stored, c.last = nil, nil
			c.version += 2
		default:
			d.tell()
		}
	}
	for round := 0; ; round++ {
		quiet := len(net) == 0
		for len(net) > 0 {
			deliver(false)
		}
		for i, d := range devices {
			connect(d)
			d.do(d.events[0])
			if d.copy.Gone {
				kind := Put
				if r.IntN(2) == 0 {
					kind = Discarded
				}
				d.do(&Step{Kind: kind, Document: d.copy.Shown()})
			}
			if d.copy.Refused != nil {
				t.Fatal(d.copy.Refused)
			}
			send(i)
			quiet = quiet && d.copy.Settled()
		}
		if quiet {
			break
		}
		if round > 300 {
			t.Fatal("the copies do not settle")
		}
	}
	want := document.New("d")
	if c.stored != nil {
		want = c.document()
	}
	for i, d := range devices {
		if d.tell(); fingerprint(d.copy.Shown()) != fingerprint(want) { // OFFLINE1, DOC10
			t.Errorf("copy %d has %s, the cluster %s", i, fingerprint(d.copy.Shown()), fingerprint(want))
		}
	}
	if removals { // entries lost with the document were reported as such
		return
	}
	for id, met := range c.met {
		for _, m := range met {
			if !devices[edits[id]].told[fingerprint(m)] {
				t.Errorf("edit %s has met %s, and nobody was told", id, fingerprint(m))
			}
		}
	}
	for i := 1; i <= ids; i++ { // OFFLINE2
		id := "e" + strconv.Itoa(i)
		if c.came[id] > 1 || c.came[id] == 1 && !c.removed[id] && want.Index(id) < 0 {
			t.Errorf("entry %s came %d times, and is at %d", id, c.came[id], want.Index(id))
		}
	}
}

func TestCopiesConverge(t *testing.T) {
	for seed := range uint64(300) {
		t.Run(strconv.FormatUint(seed, 10), func(t *testing.T) { play(t, seed, seed%2 == 1) })
	}
}
