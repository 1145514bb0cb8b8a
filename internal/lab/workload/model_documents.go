package workload

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"

	"dmalloc/client"
	"dmalloc/internal/lab/history"
	"dmalloc/message"
)

// modelEdits is how many edits editStaleVersions makes.
const modelEdits = 6

// modelDocument is one version of a document. It has its own code for merging edits, to check that of package document.
type modelDocument struct {
	entries []client.DocumentEntry
	rev     uint64
}

func (d modelDocument) String() string { return fmt.Sprintf("%s", d.entries) }

func (d modelDocument) find(id string) int {
	return slices.IndexFunc(d.entries, func(e client.DocumentEntry) bool { return e.ID == id })
}

// modelEntry returns an entry with the content n. Its Sig, which identifies the content, differs for each ID and n.
func modelEntry(id string, n int) client.DocumentEntry {
	return client.DocumentEntry{ID: id, Sig: fmt.Sprint(id, n), Body: message.JSON(entry{uint64(n)})}
}

// anyEdit returns a random edit with the number n, from a writer that has seen d. It changes no entry twice. A change's Was is
// the Sig of the content that the writer has seen.
func (d modelDocument) anyEdit(n int, rng *rand.Rand) *client.DocumentEdit {
	e := &client.DocumentEdit{ID: fmt.Sprint("edit", n), Rev: d.rev}
	ids := []string{"a", "b", "c", "d"}
	for _, i := range rng.Perm(len(ids))[:1+rng.IntN(3)] {
		c := client.DocumentChange{
			Kind:  client.DocumentInsert,
			Entry: modelEntry(ids[i], n),
			Index: rng.IntN(5),
			After: oneOf(rng, nil, new(string), &ids[(i+1)%len(ids)]), // by Index, at the start, or after another entry
		}
		if at := d.find(ids[i]); at >= 0 { // the entry exists, so change it instead
			sig := d.entries[at].Sig
			move := c
			move.Kind = client.DocumentMove
			move.Entry = client.DocumentEntry{ID: ids[i]}
			modify := client.DocumentChange{Kind: client.DocumentModify, Entry: c.Entry, Was: sig}
			remove := client.DocumentChange{Kind: client.DocumentRemove, Entry: move.Entry, Was: sig}
			c = oneOf(rng, move, modify, modify, remove)
		}
		e.Changes = append(e.Changes, c)
	}
	return e
}

// merged predicts the document and the report after an edit. The report lists the changes that no longer apply (Dropped), and
// those that met content which their writer had not seen (Met). late means that the edit is based on a version from before the
// edits that the document remembers. It may then be a duplicate, so its conflicting changes are refused (DOCUMENT4).
func (d modelDocument) merged(e *client.DocumentEdit, late bool) (_ modelDocument, report client.Edited) {
	d.entries = slices.Clone(d.entries)
	for _, c := range e.Changes {
		at := d.find(c.Entry.ID)
		exists := at >= 0
		inserts := c.Kind == client.DocumentInsert
		if exists == inserts { // an insert needs a new entry, and any other change an existing one
			report.Dropped = append(report.Dropped, c)
			continue
		}
		if c.Was != "" && c.Was != d.entries[at].Sig { // the writer has not seen the entry's current content
			report.Met = append(report.Met, client.DocumentMet{Entry: d.entries[at], Refused: late})
			if late {
				continue
			}
		}

		// A move is a removal here, and an insertion below.
		switch c.Kind {
		case client.DocumentModify:
			d.entries[at] = c.Entry
		case client.DocumentRemove, client.DocumentMove:
			c.Entry = d.entries[at]
			d.entries = slices.Delete(d.entries, at, at+1)
		}

		// After overrides Index, unless the entry that it names is gone.
		if c.After != nil && (*c.After == "" || d.find(*c.After) >= 0) { // "" means the start of the document
			c.Index = d.find(*c.After) + 1
		}
		if inserts || c.Kind == client.DocumentMove {
			d.entries = slices.Insert(d.entries, min(c.Index, len(d.entries)), c.Entry)
		}
	}
	return d, report
}

// describeReport formats the conflicts and the dropped changes of an edit, for comparison.
func describeReport(x client.Edited) (text string) {
	for _, m := range x.Met {
		text += fmt.Sprintf("met %s (refused: %t) ", m.Entry, m.Refused)
	}
	for _, c := range x.Dropped {
		text += "dropped " + c.Entry.ID + " "
	}
	return text
}

// staleEdits occasionally starts the scenario editStaleVersions.
func staleEdits(r *run, c *cell, rng *rand.Rand) *request {
	if c.live || c.open > 0 { // the scenario cannot allow for the losses of a live document
		return nil
	}
	if rng.IntN(4) > 0 { // it runs one time in four
		return nil
	}
	return play("stale edits", editStaleVersions)(r, c, rng)
}

// editStaleVersions makes edits that are based on random earlier versions of a document, and sends some edits again. It first
// puts the document twice. The document's memory of edits begins at the second put, so an edit that is based on the first one is
// late.
func editStaleVersions(s *scenario) {
	name := s.object + "/" + s.id
	defer s.discard("/v1/documents/%s", name)

	var versions []modelDocument
	var edits []*client.DocumentEdit
	for n := range 2 {
		d := modelDocument{entries: []client.DocumentEntry{modelEntry("a", n), modelEntry("b", 0), modelEntry("c", 0)}}
		s.throughGo(history.Write, "put a base", func(ctx context.Context, h *client.Heap) error {
			x, err := h.PutDocument(ctx, name, &client.Document{Entries: d.entries}, client.AnyVersion)
			d.rev = x.Rev
			return err
		})
		versions = append(versions, d)
	}

	// Each round edits a random earlier version, and compares the report and then the stored document with the prediction.
	for range modelEdits {
		last := versions[len(versions)-1]
		base := oneOf(s.rng, versions...)
		e := base.anyEdit(len(versions), s.rng)
		late := e.Rev == versions[0].rev
		next, want := last.merged(e, late)
		edits = append(edits, e)

		got := s.edit(name, e)
		gotText, wantText := describeReport(got), describeReport(want)
		storedReply := got.Repeated && gotText == "" // the reply to a retry may lack the report
		s.expect(gotText == wantText || storedReply, "%+v of %s reported %q instead of %q", e, last, gotText, wantText)
		if s.rng.IntN(3) == 0 {
			s.edit(name, oneOf(s.rng, edits...)) // an edit that was already applied must change nothing
		}

		s.throughGo(history.Read, "get the merged document", func(ctx context.Context, h *client.Heap) error {
			d, rev, err := h.Document(ctx, name)
			next.rev = rev
			if err == nil {
				stored := modelDocument{entries: d.Entries}
				s.expect(stored.String() == next.String(), "%+v of %s gave %s instead of %s", e, last, d.Entries, next)
			}
			return err
		})
		versions = append(versions, next)
	}
}

func (s *scenario) edit(name string, e *client.DocumentEdit) (x client.Edited) {
	s.throughGo(history.Write, "edit an earlier version", func(ctx context.Context, h *client.Heap) (err error) {
		x, err = h.EditDocument(ctx, name, e, client.AnyVersion)
		return err
	})
	return x
}
