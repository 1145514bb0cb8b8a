package document

import (
	"bytes"
	"encoding/json"
	"os"
	"reflect"
	"strings"
	"testing"
)

// vectors are what internal/server/web/client/document.js is tested with, too. A document is written as "next=n a:1 b:2": links, and the
// ids of its entries with their sigs.
type vectors struct {
	Hash []struct {
		Rule, Hash string
		Document   *Document
	}
	Diff []struct {
		Rule, From, To string
		Changes        []Change
	}
	Replay []struct {
		Rule, On, Gives string
		Changes         []Change
	}
	Annotate []struct {
		Rule, On       string
		Changes, Gives []Change
	}
	Story []struct {
		Rule, Do, Older, Newer, ID, As string
		Gives                          struct {
			Entries, ID, Base string
			Changes           []Change
		}
	}
}

func readVectors(t *testing.T) (v vectors) {
	t.Helper()
	b, err := os.ReadFile("testdata/vectors.json")
	if err != nil {
		t.Fatal(err)
	}
	d := json.NewDecoder(bytes.NewReader(b))
	d.DisallowUnknownFields()
	if err := d.Decode(&v); err != nil {
		t.Fatal(err)
	}
	return v
}

// short parses the notation of the vectors.
func short(s string) *Document {
	d := New("p")
	for word := range strings.FieldsSeq(s) {
		if link, is := strings.CutPrefix(word, "head="); is {
			d.Head = link
		} else if link, is := strings.CutPrefix(word, "next="); is {
			d.Next = link
		} else {
			id, sig, _ := strings.Cut(word, ":")
			d.Entries = append(d.Entries, Entry{ID: id, Sig: sig})
		}
	}
	return d
}

// brief is the opposite of short.
func brief(d *Document) string {
	var words []string
	if d.Head != "" {
		words = append(words, "head="+d.Head)
	}
	if d.Next != "" {
		words = append(words, "next="+d.Next)
	}
	for _, e := range d.Entries {
		words = append(words, e.ID+":"+e.Sig)
	}
	return strings.Join(words, " ")
}

func sameChanges(a, b []Change) bool { return len(a) == 0 && len(b) == 0 || reflect.DeepEqual(a, b) }

// Hashes (V5, V6), the kinds of changes and their order (V34, V35), diff and replay (V36, V37, V38). Each vector names its rule.
func TestVectors(t *testing.T) {
	v := readVectors(t)
	for i, x := range v.Hash {
		if got := Hash(x.Document); got != x.Hash {
			t.Errorf("%s, hash %d: %s, not %s", x.Rule, i, got, x.Hash)
		}
	}
	for _, x := range v.Diff {
		if got := Diff(short(x.From), short(x.To)); !sameChanges(got, x.Changes) {
			t.Errorf("%s: %q becomes %q by %s, not %s", x.Rule, x.From, x.To, AppendChanges(nil, got), AppendChanges(nil, x.Changes))
		}
	}
	for _, x := range v.Replay {
		if got := brief(Replay(short(x.On), x.Changes)); got != x.Gives {
			t.Errorf("%s: %s make of %q %q, not %q", x.Rule, AppendChanges(nil, x.Changes), x.On, got, x.Gives)
		}
	}
	for _, x := range v.Annotate {
		if got := Annotate(x.Changes, short(x.On)); !sameChanges(got, x.Gives) {
			t.Errorf("%s: %s, not %s", x.Rule, AppendChanges(nil, got), AppendChanges(nil, x.Gives))
		}
	}
}

// A copy is edited three times while its first changes are in flight, and the cluster's document arrives in between (V28 to V31).
func TestEditsWhileChangesAreInFlight(t *testing.T) {
	named := map[string]*Document{}
	get := func(s string) *Document {
		if d := named[s]; d != nil {
			return d
		}
		return short(s)
	}
	for _, x := range readVectors(t).Story {
		var got *Document
		switch x.Do {
		case "commit":
			got = Commit(get(x.Older), get(x.Newer), x.ID)
		case "rebase":
			got = Rebase(get(x.Newer), get(x.Older), x.ID)
		case "synced":
			got = MarkSynced(get(x.Newer), x.ID)
		}
		if brief(got) != x.Gives.Entries || !sameChanges(got.Changes, x.Gives.Changes) || got.ChangesID != x.Gives.ID {
			t.Errorf("%s, %s is %q with %s (%s), not %q with %s (%s)", x.Rule, x.As, brief(got), AppendChanges(nil, got.Changes), got.ChangesID,
				x.Gives.Entries, AppendChanges(nil, x.Gives.Changes), x.Gives.ID)
		}
		if base := named[x.Gives.Base]; (got.Base == nil) != (base == nil) || base != nil && !reflect.DeepEqual(got.Base, base) {
			t.Errorf("%s, %s has the base %+v, not %+v", x.Rule, x.As, got.Base, base)
		}
		named[x.As] = got
	}
}
