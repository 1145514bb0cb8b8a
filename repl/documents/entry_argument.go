package documents

import (
	"fmt"
	"strings"

	"dmalloc/client"
	"dmalloc/message"
	"dmalloc/repl"
)

// findEntry returns the place of the entry that a word names: by its id, the first characters of its id, or @ and its
// place. If the user may have meant another entry, it either refuses, or returns a note that says which one it chose.
func findEntry(name string, d *client.Document, w repl.Word) (at int, note string, err error) {
	place, numeric := repl.ParsePosition(w.Text)
	marked := numeric && w.Text[0] == '@'
	isPlace := numeric && place < len(d.Entries)
	switch at = d.Index(w.Text); {
	case w.Text == "":
		return 0, "", message.Errorf(message.InvalidArgument, "the entry id is empty; run `doc r %s` to see the ids", name)
	case at >= 0 && (w.Quoted || !isPlace || place == at):
		return at, "", nil
	case at >= 0 && marked:
		return 0, "", message.Errorf(message.InvalidArgument, `%s is ambiguous in %s: it is the id of one entry and the position of another; write "%[1]s" in quotes for the first, or %[3]s for the second`, w.Text, name, repl.QuoteWord(d.Entries[place].ID))
	case at >= 0:
		return at, fmt.Sprintf("note: %s was interpreted as the id of the entry at @%d; for a position, write @%[1]s", w.Text, at), nil
	case marked && isPlace:
		return place, "", nil
	case marked:
		return 0, "", message.Errorf(message.Missing, "entry %s does not exist in %s, which has %s; positions start at @0", w.Text, name, entries(len(d.Entries)))
	case numeric && (place <= len(d.Entries) || len(w.Text) < minIDLength):
		// `doc r` never abbreviates an id this far, or the number could be a place, counted from 0 or from 1.
		return 0, "", message.Errorf(message.Missing, "no entry in %s has the id %s; write @%[2]s for the entry at that position (positions start at @0), or type more of the id", name, w.Text)
	}
	if at, err = findByPrefix(name, d, w.Text); err == nil && shortIDs(d)[at] == d.Entries[at].ID {
		// Ids that users choose, unlike random ones, are often prefixes of each other, and the shorter one may just be gone.
		note = fmt.Sprintf("note: %s was interpreted as a prefix of the id %s", message.Quote(w.Text), message.Quote(d.Entries[at].ID))
	}
	return at, note, err
}

// findByPrefix returns the place of the only entry whose id begins with prefix.
func findByPrefix(name string, d *client.Document, prefix string) (int, error) {
	found := -1
	for i, e := range d.Entries {
		switch {
		case !strings.HasPrefix(e.ID, prefix):
		case found >= 0:
			return 0, message.Errorf(message.InvalidArgument, "several entry ids in %s start with %s, such as %s and %s; type more of the id, or @%d", name, message.Quote(prefix), message.Quote(d.Entries[found].ID), message.Quote(e.ID), found)
		default:
			found = i
		}
	}
	if found < 0 {
		return 0, message.Errorf(message.Missing, "no entry id in %s starts with %s; run `doc r %s` to see the ids", name, message.Quote(prefix), name)
	}
	return found, nil
}
