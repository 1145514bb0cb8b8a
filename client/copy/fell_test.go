package copy

import (
	"fmt"
	"maps"
	"slices"
	"testing"
	"time"

	"dmalloc/client"
)

// A leader of live documents dies, and with it the edits of the last second, though they were acknowledged. The copy makes them again, unless
// others have changed the same entries since: then it tells. COPY6
func TestFellBack(t *testing.T) {
	const name = "cursors/ann"
	h := newHub()
	a, heard := open(t, h)
	set := func(c *Copy, id, sig string) {
		t.Helper()
		if err := c.Edit(name, func(d *client.Document) *client.Document {
			return d.InsertID(client.DocumentEntry{ID: id, Sig: sig}).Edit(client.DocumentEntry{ID: id, Sig: sig})
		}); err != nil {
			t.Fatal(err)
		}
	}
	for _, id := range []string{"at", "page", "zoom"} {
		set(a, id, id+"1")
	}
	sync1(t, a)
	log := func() map[string]held {
		h.mu.Lock()
		defer h.mu.Unlock()
		return maps.Clone(h.docs)
	}
	logged := log()
	set(a, "at", "at2") // what is lost
	set(a, "new", "new1")
	set(a, "page", "page2")
	if err := a.Edit(name, func(d *client.Document) *client.Document { return d.Delete("zoom") }); err != nil {
		t.Fatal(err)
	}
	sync1(t, a)
	fall := func(logged map[string]held) {
		h.mu.Lock()
		defer h.mu.Unlock()
		h.version += 100
		h.lost = map[string][2]uint64{}
		for key, x := range logged {
			h.lost[key] = [2]uint64{x.version, h.version}
			h.docs[key] = held{h.version, x.stored}
		}
		h.falls++
	}
	fall(logged)
	edit := client.DocumentEdit{ID: "b", Changes: []client.DocumentChange{{Kind: client.DocumentModify, Entry: client.DocumentEntry{ID: "page", Sig: "others"}}}}
	if _, err := h.EditDocument(t.Context(), name, &edit, client.AnyVersion); err != nil {
		t.Fatal(err)
	}
	if e := heard.wait(t, Lost, name); len(e.Loss.Met) != 1 || e.Loss.Met[0].Change.Entry.Sig != "page2" || e.Loss.Met[0].Entry.Sig != "others" || !e.Loss.Met[0].Refused {
		t.Errorf("told: %+v", e.Loss)
	}
	sync1(t, a)
	var got string
	for _, e := range h.read(t, name).Entries {
		got += e.Sig + " "
	}
	if got != "at2 others new1 " || shows(t, a, name) != "at page new" {
		t.Errorf("the cluster has %s, and the copy shows %s", got, shows(t, a, name))
	}

	// The next one dies, too. What was made again is not lost a second time.
	// The copy learns of it from the stream that is open, or from the next one.
	for _, disconnect := range []bool{false, true} {
		sig := fmt.Sprint("at-", disconnect)
		logged = log()
		set(a, "at", sig)
		sync1(t, a)
		if disconnect {
			h.set(true)
			heard.wait(t, Offline, "")
		}
		fall(logged)
		h.set(false) // wakes the watchers
		for deadline := time.Now().Add(20 * time.Second); h.read(t, name).Entries[0].Sig != sig; sync1(t, a) {
			if time.Now().After(deadline) {
				t.Fatalf("the lost edit %s was not repeated", sig)
			}
		}
		if kinds := heard.kinds(); slices.Contains(kinds, string(Lost)) {
			t.Errorf("told: %v", kinds)
		}
	}
}
