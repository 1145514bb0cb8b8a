package document

import (
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"

	"dmalloc/message"
)

func entryOfSize(id string, size int) Entry {
	return Entry{ID: id, Sig: "s", Body: json.RawMessage(`{"t":"` + strings.Repeat("x", size) + `"}`)}
}

// However an edit repeats its changes, its report fits into one message and accounts for every refused change. The digests are of
// the documents that format 5 stores for these edits: bounding the report must not change them (DOCUMENT6).
func TestReportIsBounded(t *testing.T) {
	remove := Change{Kind: Remove, Entry: Entry{ID: "a"}, Was: "old"}
	modify := Change{Kind: Modify, Entry: Entry{ID: "a", Sig: "new"}, Was: "old"}
	links := []Change{remove}
	for i := range MaxChanges - 1 {
		links = append(links, Change{Kind: SetHead + Kind(i%2), Link: fmt.Sprintf("%0*d", MaxID, i), Was: "old"})
	}
	for _, x := range []struct {
		name    string
		size    int
		rev     uint64 // 1 is older than the document, so the changes are refused
		changes []Change
		stored  string
	}{
		{"removals", 50_000, 1, slices.Repeat([]Change{remove}, MaxChanges), "aacfd54749117764"},
		{"modifications", 50_000, 1, slices.Repeat([]Change{modify}, MaxChanges), "aacfd54749117764"},
		{"a report that is just small enough to be stored", 5_000, 1, slices.Repeat([]Change{remove}, 3), "677182bc3926fb4a"},
		{"a report that is just too large to be stored", 5_000, 1, slices.Repeat([]Change{remove}, 5), "b8862eeb82d6f246"},
		{"links after the largest entry", MaxContent - 100, 9, links, "795f254ccb34d6ce"},
	} {
		t.Run(x.name, func(t *testing.T) {
			stored, err := Put(nil, &Document{ID: "d", Entries: []Entry{entryOfSize("a", x.size)}})
			if err != nil {
				t.Fatal(err)
			}
			e := &Edit{ID: "e", Rev: x.rev, Changes: x.changes}
			next, report, err := Merge(stored, 9, AppendEdit(nil, e))
			if err != nil {
				t.Fatal(err)
			}
			if sum := sha256.Sum256(next); fmt.Sprintf("%x", sum[:8]) != x.stored {
				t.Errorf("the stored document has the digest %x, want %s", sum[:8], x.stored)
			}
			if len(report) > message.MaxData {
				t.Fatalf("the report has %d bytes", len(report))
			}
			r, err := ParseReport(report, e)
			if err != nil || len(r.Met) == 0 || len(r.Met[0].Entry.Body) < x.size {
				t.Fatalf("the report lacks the entry: %v", err)
			}
			if n := len(r.Met) + len(r.Dropped); x.rev == 1 && n != len(x.changes) {
				t.Errorf("%d of %d refused changes are reported", n, len(x.changes))
			}
		})
	}
}
