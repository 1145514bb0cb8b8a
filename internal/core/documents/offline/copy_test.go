package offline

import (
	"bytes"
	"encoding/json"
	"reflect"
	"strconv"
	"testing"

	"dmalloc/internal/core/documents/document"
	"dmalloc/message"
)

func entry(id, sig string) document.Entry {
	return document.Entry{ID: id, Sig: sig, Body: json.RawMessage(`{"text":"` + sig + `"}`)}
}

// begin returns a cluster with a document, and a copy of it.
func begin(t *testing.T) (*cluster, *Copy) {
	c := &cluster{t: t, version: 10, came: map[string]int{}, met: map[string][]document.Met{}}
	c.edit(&document.Edit{ID: "0", Changes: []document.Change{{Kind: document.Insert, Entry: entry("a", "a1")}, {Kind: document.Insert, Index: 1, Entry: entry("b", "b1")}}})
	return c, New("d").Do(c.event(0, true))
}

func (c *Copy) edited(d *document.Document) *Copy {
	return c.Do(&Step{Kind: Edited, Changes: Changes(c.Shown(), d), When: 100})
}

// OFFLINE4: a device reconnects after a month. Its edits do not replace what others changed, and the user is told.
func TestOldEditsReplaceNothing(t *testing.T) {
	for _, c := range []struct {
		old  int64
		text string
	}{{old: 0, text: "mine"}, {old: 1000, text: "theirs"}} {
		all, x := begin(t)
		x = x.edited(x.Shown().Edit(entry("a", "mine")).Delete("b").InsertAt(0, entry("c", "c1")))
		all.edit(&document.Edit{ID: "1", Rev: all.version, Changes: []document.Change{{Kind: document.Modify, Entry: entry("a", "theirs")}}})
		x = x.Do(&Step{Kind: Taken, ID: "2"})
		x = x.Do(all.edit(x.Sent.Edit(c.old))).Do(all.event(0, true))
		if d := all.document(); d.Index("b") >= 0 || d.Index("c") != 0 || d.Entries[1].Sig != c.text || !x.Settled() {
			t.Errorf("edits older than %d: %s", c.old, fingerprint(d))
		}
		if len(x.Lost) != 1 || len(x.Lost[0].Met) != 1 || x.Lost[0].Met[0].Entry.Sig != "theirs" || x.Lost[0].Met[0].Refused != (c.text == "theirs") {
			t.Errorf("edits older than %d: told %s", c.old, fingerprint(x.Lost))
		}
	}
}

// OFFLINE5: if the document is removed, unsent edits stay visible until the user re-creates the document or discards them.
func TestRemoteRemovalKeepsUnsentEdits(t *testing.T) {
	for _, sent := range []bool{false, true} {
		all, x := begin(t)
		x = x.edited(x.Shown().InsertID(entry("c", "c1")))
		all.stored, all.last = nil, nil
		all.version++
		if sent {
			x = x.Do(&Step{Kind: Taken, ID: "2"})
			if x = x.Do(all.edit(x.Sent.Edit(0))); !x.Stale || x.Ready() {
				t.Errorf("after the answer that it is missing: %+v", x)
			}
		}
		x = x.Do(all.event(x.Rev, false))
		if !x.Gone || x.Ready() || !x.There() || x.Unsent() != 1 || len(x.Shown().Entries) != 3 || len(x.Lost) != 1 || len(x.Lost[0].Gone.Entries) != 3 {
			t.Fatalf("removed, sent %t: %s", sent, fingerprint(x))
		}
		if y := x.Do(all.event(x.Rev, false)); len(y.Lost) != 1 {
			t.Errorf("told twice: %s", fingerprint(y.Lost))
		}
		if y := x.Do(&Step{Kind: Discarded}); y.There() || y.Gone || y.Unsent() != 0 || len(y.Shown().Entries) != 0 {
			t.Errorf("given up: %s", fingerprint(y))
		}
		x = x.Do(&Step{Kind: Put, Document: x.Shown()}).Do(&Step{Kind: Taken, ID: "3"})
		if x = x.Do(all.edit(x.Sent.Edit(0))); !x.Settled() || x.Gone || fingerprint(all.document()) != fingerprint(x.Shown()) || len(x.Shown().Entries) != 3 {
			t.Errorf("put back: %s", fingerprint(x))
		}
	}
}

// The user removes the document. If others have changed it since, it is kept and the user is told.
func TestLocalRemoval(t *testing.T) {
	for _, changed := range []bool{false, true} {
		all, x := begin(t)
		x = x.edited(x.Shown().Delete("a")).Do(&Step{Kind: Taken, ID: "1"}).Do(&Step{Kind: Dropped})
		if x.There() || x.Unsent() != 2 || len(x.Shown().Entries) != 0 {
			t.Errorf("removed: %s", fingerprint(x))
		}
		x = x.Do(all.edit(x.Sent.Edit(0)))
		if changed {
			all.edit(&document.Edit{ID: "2", Rev: all.version, Changes: []document.Change{{Kind: document.Insert, Entry: entry("c", "c1")}}})
		}
		late := all.event(0, true)
		if x = x.Do(&Step{Kind: Taken, ID: "3"}); x.Sent == nil || !x.Sent.Removal {
			t.Fatalf("not sent: %s", fingerprint(x))
		}
		x = x.Do(all.remove(x.Sent)).Do(late)
		if changed && (len(x.Lost) != 1 || x.Lost[0].Stays == nil || len(x.Shown().Entries) != 2) {
			t.Errorf("changed by others: %s", fingerprint(x))
		}
		if !changed && (x.There() || len(x.Lost) != 0 || !x.Settled() || all.stored != nil) {
			t.Errorf("removed: %s", fingerprint(x))
		}
	}
}

// A different cluster answers at the same address. Its versions are unrelated, and it still gets the edits.
func TestAnotherCluster(t *testing.T) {
	_, x := begin(t)
	x = x.edited(x.Shown().Edit(entry("a", "a2"))).Do(&Step{Kind: Reset})
	if x.Ready() || !x.Stale {
		t.Errorf("sends before it knows what is there: %s", fingerprint(x))
	}
	other := &cluster{t: t, version: 2, met: map[string][]document.Met{}, came: map[string]int{}}
	if y := x.Do(other.event(0, true)); !y.Gone || len(y.Lost) != 1 {
		t.Errorf("not there: %s", fingerprint(y))
	}
	other.edit(&document.Edit{ID: "0", Changes: []document.Change{{Kind: document.Insert, Entry: entry("a", "a1")}}})
	if x = x.Do(other.event(0, true)); x.Gone || !x.Ready() || len(x.Shown().Entries) != 1 || x.Shown().Entries[0].Sig != "a2" {
		t.Errorf("there: %s", fingerprint(x))
	}
}

// An insertion that is removed before it is sent is dropped, and repeated changes of an entry become one.
func TestPendingChangesAreCoalesced(t *testing.T) {
	_, x := begin(t)
	for i := range 50 {
		x = x.edited(x.Shown().Edit(entry("a", strconv.Itoa(i))))
		x = x.edited(x.Shown().InsertAt(0, entry("new", strconv.Itoa(i))).SetNext(strconv.Itoa(i)))
		x = x.edited(x.Shown().Move("new", 1).Edit(entry("new", "changed")))
		x = x.edited(x.Shown().Delete("new"))
	}
	if x.Unsent() != 2 || x.Next[0].Was != "a1" {
		t.Errorf("%s", fingerprint(x.Next))
	}
}

// A rejected edit waits until it is retried or discarded.
func TestRefused(t *testing.T) {
	_, x := begin(t)
	x = x.edited(x.Shown().Delete("a")).Do(&Step{Kind: Taken, ID: "1"})
	x = x.Do(&Step{Kind: Refused, ID: "1", Code: message.Forbidden, Text: "only to be read"})
	if x.Ready() || !x.Settled() || x.Unsent() != 1 {
		t.Errorf("%s", fingerprint(x))
	}
	if y := x.Do(&Step{Kind: Again}); !y.Ready() {
		t.Errorf("%s", fingerprint(y))
	}
	if y := x.Do(&Step{Kind: Discarded}); !y.Settled() || y.Refused != nil || y.Shown().Index("a") != 0 {
		t.Errorf("%s", fingerprint(y))
	}
}

// A stripped copy is small, and Fill restores it. Whole detects bodies that cannot be restored.
func TestStrip(t *testing.T) {
	_, x := begin(t)
	x = x.edited(x.Shown().Edit(entry("a", "a2"))).Do(&Step{Kind: Taken, ID: "1"}).edited(x.Shown().Edit(entry("a", "a2")).InsertID(entry("c", "c1")))
	small := x.Strip(x.Shown())
	again, err := ParseCopy(small.Append(nil))
	if err != nil || len(small.Append(nil)) >= len(x.Append(nil)) || small.Whole() || string(again.Sent.Changes[0].Entry.Body) == strippedBody {
		t.Errorf("%v, %d bytes: %s", err, len(small.Append(nil)), fingerprint(small))
	}
	if full := again.Fill(x.Shown()); !full.Whole() || fingerprint(full) != fingerprint(x) {
		t.Errorf("%s is %s again", fingerprint(x), fingerprint(full))
	}
	if again.Fill(document.New("d")).Whole() {
		t.Error("a body that nobody has is not missed")
	}
}

func steps() []*Step {
	after := "x"
	d := &document.Document{ID: "d", Next: "n", Keyed: true, Entries: []document.Entry{entry("a", "1")}}
	changes := []document.Change{{Kind: document.Insert, Index: 3, Entry: entry("b", "2"), After: &after}, {Kind: document.Remove, Entry: document.Entry{ID: "c"}, Was: "3"}}
	met := []document.Met{{Change: changes[1], Entry: entry("c", "4"), Refused: true}, {Change: document.Change{Kind: document.SetNext, Link: "z"}, Link: "y"}}
	x := New("d").Do(&Step{Kind: Heard, Rev: 8, Document: d}).Do(&Step{Kind: Edited, Changes: changes, When: 5}).Do(&Step{Kind: Taken, ID: "g"})
	x = x.Do(&Step{Kind: Refused, ID: "g", Code: message.Forbidden, Text: "no"})
	x.Lost = []Loss{{Met: met, Dropped: changes[:1]}, {Gone: d}}
	return []*Step{
		{Kind: Edited, When: 1 << 40, Changes: changes},
		{Kind: Put, Document: d},
		{Kind: Answered, ID: "g", Rev: 1 << 60, Hash: "12", Met: met, Dropped: changes},
		{Kind: Refused, ID: "g", Code: message.Missing, Text: "gone"},
		{Kind: Heard, Rev: 9, From: 8, Hash: "1", Edits: []string{"g", "h"}, Changes: changes},
		{Kind: Heard, Rev: 9, Hash: "1", Edits: []string{"g"}, Document: d},
		{Kind: Kept, Whole: x},
		{Kind: Kept, Whole: New("e")},
	}
}

func TestSteps(t *testing.T) {
	for _, s := range steps() {
		b := s.Append(nil)
		again, err := ParseStep(b)
		if err != nil || !reflect.DeepEqual(again, s) {
			t.Errorf("%s is read as %s, %v", fingerprint(s), fingerprint(again), err)
		}
		for n := range b {
			if _, err := ParseStep(b[:n]); message.CodeOf(err) != message.Corrupt {
				t.Errorf("%d of %d bytes of a step of kind %d: %v", n, len(b), s.Kind, err)
			}
		}
	}
	many := make([]document.Change, 3*document.MaxChanges+1)
	for i := range many {
		many[i] = document.Change{Kind: document.Remove, Entry: document.Entry{ID: strconv.Itoa(i)}}
	}
	if s, err := ParseStep((&Step{Kind: Edited, Changes: many}).Append(nil)); err != nil || !reflect.DeepEqual(s.Changes, many) {
		t.Errorf("%d changes: %v", len(many), err)
	}
}

// Any step that parses can be applied and encoded again.
func FuzzStep(f *testing.F) {
	for _, s := range steps() {
		f.Add(s.Append(nil))
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		var outline Copy
		skimmed := Skim(&outline, true, b)
		s, err := ParseStep(b)
		if err != nil || len(b) > 4096 {
			return
		}
		if skimmed {
			if whole, err := Complete(&outline, b); err != nil || !bytes.Equal(whole.Append(nil), New("d").Do(s).Append(nil)) {
				t.Fatalf("%x is skimmed as %s, %v", b, fingerprint(whole), err)
			}
		}
		again, err := ParseStep(s.Append(nil))
		if err != nil || again.Kind != s.Kind {
			t.Fatalf("%x is written as %x: %v", b, s.Append(nil), err)
		}
		x := New("d")
		for _, y := range append(steps(), s, steps()[0]) {
			x = x.Do(y)
		}
	})
}

// An edit that changes nothing gets a version but causes no event.
func TestNoEffect(t *testing.T) {
	d := document.New("d").InsertAt(0, document.Entry{ID: "a", Sig: "1"})
	c := New("d").Do(&Step{Kind: Heard, Rev: 5, Document: d})
	c = c.Do(&Step{Kind: Edited, When: 1, Changes: Changes(d, d.Edit(document.Entry{ID: "a", Sig: "2"}))})
	c = c.Do(&Step{Kind: Taken, ID: "g"})
	c = c.Do(&Step{Kind: Answered, ID: "g", Rev: 7, Hash: document.Hash(d.Delete("a")), Dropped: c.Sent.Changes})
	if c.Settled() {
		t.Fatal("the copy does not have what was answered")
	}
	if c = c.Do(&Step{Kind: Heard, Rev: 6, Document: d.Delete("a")}); !c.Settled() || c.Rev != 7 {
		t.Errorf("at version %d the copy waits for one of which it will not hear", c.Rev)
	}
}
