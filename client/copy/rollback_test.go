package copy

import (
	"fmt"
	"maps"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"dmalloc/client"
	"dmalloc/internal/core/documents/document"
)

// log returns the current documents, for a later call of rollBack.
func (h *hub) log() map[string]held {
	h.mu.Lock()
	defer h.mu.Unlock()
	return maps.Clone(h.docs)
}

// rollBack loses every change since the documents were logged, as the crash of a leader does.
func (h *hub) rollBack(logged map[string]held) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.version += 100
	h.lost = map[string][2]uint64{}
	for key, x := range logged {
		h.lost[key] = [2]uint64{x.version, h.version}
		h.docs[key] = held{h.version, x.stored}
	}
	h.rollbacks++
	h.move()
}

// setSig inserts or replaces an entry.
func setSig(t *testing.T, c *Copy, name, id, sig string) {
	t.Helper()
	if err := c.Edit(name, func(d *client.Document) *client.Document {
		return d.InsertID(client.DocumentEntry{ID: id, Sig: sig}).Edit(client.DocumentEntry{ID: id, Sig: sig})
	}); err != nil {
		t.Fatal(err)
	}
}

// The leader of a live document dies and loses the acknowledged edits of the last second. The copy reapplies them, unless others
// have changed the same entries since; then it reports a loss. COPY6
func TestLostEditsAreReapplied(t *testing.T) {
	const name = "cursors/ann"
	h := newHub()
	a, heard := open(t, h)
	for _, id := range []string{"at", "page", "zoom"} {
		setSig(t, a, name, id, id+"1")
	}
	mustSync(t, a)
	logged := h.log()
	setSig(t, a, name, "at", "at2") // this edit will be lost
	setSig(t, a, name, "new", "new1")
	setSig(t, a, name, "page", "page2")
	if err := a.Edit(name, func(d *client.Document) *client.Document { return d.Delete("zoom") }); err != nil {
		t.Fatal(err)
	}
	mustSync(t, a)
	// Another client's edit is part of the surviving state, so that the copy cannot reapply its own edits first.
	edit := client.DocumentEdit{ID: "b", Of: "ann", Changes: []client.DocumentChange{{Kind: client.DocumentModify, Entry: client.DocumentEntry{ID: "page", Sig: "others"}}}}
	surviving, _, err := document.Merge(logged[name].stored, logged[name].version, document.AppendEdit(nil, &edit))
	if err != nil {
		t.Fatal(err)
	}
	logged[name] = held{logged[name].version, surviving}
	h.rollBack(logged)
	if e := heard.wait(t, Lost, name); len(e.Loss.Met) != 1 || e.Loss.Met[0].Change.Entry.Sig != "page2" || e.Loss.Met[0].Entry.Sig != "others" || !e.Loss.Met[0].Refused {
		t.Errorf("event: %+v", e.Loss)
	}
	mustSync(t, a)
	var got string
	for _, e := range h.read(t, name).Entries {
		got += e.Sig + " "
	}
	if got != "at2 others new1 " || shows(t, a, name) != "at page new" {
		t.Errorf("the cluster has %s, and the copy shows %s", got, shows(t, a, name))
	}

	// The next leader dies too. The reapplied edit is not lost a second time. The copy learns of the rollback from the open stream,
	// or from the next one.
	for _, disconnect := range []bool{false, true} {
		sig := fmt.Sprint("at-", disconnect)
		logged = h.log()
		setSig(t, a, name, "at", sig)
		mustSync(t, a)
		if disconnect {
			h.set(true)
			heard.wait(t, Offline, "")
		}
		h.rollBack(logged)
		h.set(false)
		for deadline := time.Now().Add(20 * time.Second); h.read(t, name).Entries[0].Sig != sig; mustSync(t, a) {
			if time.Now().After(deadline) {
				t.Fatalf("the lost edit %s was not repeated", sig)
			}
		}
		if kinds := heard.kinds(); slices.Contains(kinds, string(Lost)) {
			t.Errorf("event: %v", kinds)
		}
	}
}

// Two successive streams can report the same loss. The second report must not undo the edit that the copy has reapplied,
// because the next edit would then conflict with it.
func TestRollbackReportedTwice(t *testing.T) { synctest.Test(t, testRollbackReportedTwice) }

func testRollbackReportedTwice(t *testing.T) {
	const name = "cursors/ann"
	h := newHub()
	a, heard := open(t, h)
	report := func(events ...client.DocumentEvent) {
		synctest.Wait() // events must not overtake those that the last stream has queued
		for _, e := range events {
			a.applyEvent(streamEvent{DocumentEvent: e})
		}
	}
	setSig(t, a, name, "at", "logged")
	mustSync(t, a)
	logged, surviving := h.log(), h.read(t, name)
	setSig(t, a, name, "at", "lost")
	mustSync(t, a)
	h.set(true)
	heard.wait(t, Offline, "")
	h.rollBack(logged)
	lost := h.lost[name]
	fell := client.DocumentEvent{Name: name, Kind: "fell_back", From: lost[0], Rev: lost[1]}
	survivor := client.DocumentEvent{Name: name, Kind: "document", Rev: lost[1], Document: surviving, Fresh: true}
	report(fell, survivor)

	report(fell) // before the reapplied edit is sent
	if !a.find(name).Ready() {
		t.Error("the second report holds back the reapplied edit")
	}
	h.set(false)
	mustSync(t, a)
	h.set(true)
	heard.wait(t, Offline, "")

	report(fell, survivor) // after it is saved
	if d, err := a.Document(name); err != nil || d.Entries[0].Sig != "lost" {
		t.Errorf("after the third report, the copy shows %+v, %v", d, err)
	}
	setSig(t, a, name, "at", "next")
	h.set(false)
	mustSync(t, a)
	if got := h.read(t, name).Entries[0].Sig; got != "next" {
		t.Errorf("after the next edit, the cluster has %s", got)
	}
}
