package paging

import (
	"bytes"
	"fmt"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"dmalloc/internal/core/documents/document"
	"dmalloc/message"
)

// drawDocument returns a document as a careless pager makes it: IDs and sigs may be missing, and sigs need not change.
func drawDocument(t *rapid.T) *document.Document {
	d := &document.Document{Keyed: rapid.Bool().Draw(t, "keyed")}
	for i := range rapid.IntRange(0, 4).Draw(t, "entries") {
		d.Entries = append(d.Entries, document.Entry{
			ID:   rapid.SampledFrom([]string{"", fmt.Sprint(i)}).Draw(t, "id"),
			Sig:  rapid.SampledFrom([]string{"", "constant"}).Draw(t, "sig"),
			Body: fmt.Appendf(nil, `{"n":%d}`, rapid.IntRange(0, 2).Draw(t, "n"))})
	}
	return d
}

func store(t *rapid.T, d *document.Document, cached, proposed []byte) []byte {
	body, err := Supply(d)
	if err == nil {
		body, err = Replace(body, "a", cached, proposed)
	}
	if err != nil {
		t.Fatal(err)
	}
	return body
}

func TestReplace(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		before, d := store(t, drawDocument(t), nil, nil), drawDocument(t)
		after := store(t, d, before, nil)
		if again := store(t, d, after, nil); !bytes.Equal(again, after) {
			t.Fatalf("PAGING1: the same content changed %q to %q", after, again)
		}
		from, _ := Parse(before)
		to, _ := Parse(after)
		if from.Keyed == to.Keyed && !document.Equal(document.Replay(from, document.Diff(from, to)), to) {
			t.Fatalf("a change from %q to %q has no new sig", before, after)
		}

		q := Request{Document: "a", Kind: Edit, Body: document.AppendEdit(nil, &document.Edit{ID: "e", Of: "a"})}
		p, err := q.Propose(Cached{after, 1})
		if err != nil || p.Repeated {
			t.Fatal(p, err)
		}
		if p, err = q.Propose(Cached{store(t, drawDocument(t), after, p.Data), 2}); err != nil || !p.Repeated {
			t.Fatalf("PAGING2: the document has forgotten the edit: %v", err)
		}
	})
}

func TestTheLongestListFits(t *testing.T) {
	q := Request{Add: slices.Repeat([]string{strings.Repeat("\x00", document.MaxID)}, MaxIDs)}
	if size := len(Encode(&q)); size > message.MaxData {
		t.Errorf("%d IDs take %d bytes", MaxIDs, size)
	}
}

func FuzzMessages(f *testing.F) {
	body, _ := Supply(&document.Document{Entries: []document.Entry{{Body: []byte(`{"a":1}`)}}})
	f.Add(Encode(&Request{Namespace: "ns", Document: "a", Kind: Put, Body: body}))
	f.Add(Encode(&Request{Document: "a", Kind: Edit, Body: document.AppendEdit(nil, &document.Edit{ID: "e", Of: "a"})}))
	f.Add(Encode(&Reply{Calls: []Call{{ID: "1", Cached: body}, {Proposed: body}}}))
	f.Fuzz(func(t *testing.T, data []byte) {
		for _, pair := range [][2]Message{{new(Request), new(Request)}, {new(Reply), new(Reply)}} {
			if Decode(data, pair[0]) != nil {
				continue
			}
			encoded := Encode(pair[0])
			if err := Decode(encoded, pair[1]); err != nil || !bytes.Equal(Encode(pair[1]), encoded) {
				t.Fatalf("%q does not survive a round trip: %v", encoded, err)
			}
			if q, ok := pair[0].(*Request); ok {
				if p, err := q.Propose(Cached{}); err == nil {
					if _, err := Parse(p.Data); err != nil {
						t.Fatalf("the write would store a damaged document: %v", err)
					}
				}
			}
		}
	})
}
