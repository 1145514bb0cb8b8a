package documents

import (
	"fmt"
	"strings"

	"dmalloc/client"
	"dmalloc/internal/core/plural"
	"dmalloc/message"
	"dmalloc/repl"
)

// findEntry returns the position of the entry that a word names. The word is an id, a prefix of an id, or @ and a position. If the
// user may have meant another entry, findEntry either fails, or returns a note that says which one it chose.
func findEntry(name string, d *client.Document, w repl.Word) (at int, note string, err error) {
	// The word may be readable as a position (2 or @2), as a whole id, or as both.
	position, numeric := repl.ParsePosition(w.Text)
	hasAtSign := numeric && w.Text[0] == '@'
	isPosition := numeric && position < len(d.Entries)
	at = d.Index(w.Text)
	isID := at >= 0

	switch {
	case w.Text == "":
		return 0, "", message.Errorf(message.InvalidArgument, "the entry id is empty; run `doc r %s` to see the ids", name)
	case isID && (w.Quoted || !isPosition || position == at): // the word can mean only this entry
		return at, "", nil
	case isID && hasAtSign:
		return 0, "", message.Errorf(message.InvalidArgument,
			`%s is ambiguous in %s: it is the id of one entry and the position of another; `+
				`write "%[1]s" in quotes for the first, or %[3]s for the second`,
			w.Text, name, repl.QuoteWord(d.Entries[position].ID))
	case isID: // a bare number that is also another entry's position; the id wins
		return at, fmt.Sprintf("note: %s was interpreted as the id of the entry at @%d; for a position, write @%[1]s", w.Text, at), nil
	case hasAtSign && isPosition:
		return position, "", nil
	case hasAtSign:
		return 0, "", message.Errorf(message.Missing,
			"entry %s does not exist in %s, which has %s; positions start at @0", w.Text, name, plural.Count(len(d.Entries), "entry"))
	case numeric && (position <= len(d.Entries) || len(w.Text) < minIDLength):
		// The number is probably not a prefix. It could be a position, counted from 0 or from 1, or it is shorter than any
		// abbreviation that `doc r` shows.
		return 0, "", message.Errorf(message.Missing,
			"no entry in %s has the id %s; write @%[2]s for the entry at that position (positions start at @0), or type more of the id",
			name, w.Text)
	}

	at, err = findByPrefix(name, d, w.Text)
	if err == nil && shortIDs(d)[at] == d.Entries[at].ID {
		// `doc r` shows this id in full, so a user chose it. Such ids are often prefixes of each other, and the user may have
		// meant a shorter one that was just removed.
		note = fmt.Sprintf("note: %s was interpreted as a prefix of the id %s", message.Quote(w.Text), message.Quote(d.Entries[at].ID))
	}
	return at, note, err
}

// findByPrefix returns the position of the only entry whose id begins with prefix.
func findByPrefix(name string, d *client.Document, prefix string) (int, error) {
	found := -1
	for i, e := range d.Entries {
		if !strings.HasPrefix(e.ID, prefix) {
			continue
		}
		if found >= 0 {
			return 0, message.Errorf(message.InvalidArgument,
				"several entry ids in %s start with %s, such as %s and %s; type more of the id, or @%d",
				name, message.Quote(prefix), message.Quote(d.Entries[found].ID), message.Quote(e.ID), found)
		}
		found = i
	}
	if found < 0 {
		return 0, message.Errorf(message.Missing,
			"no entry id in %s starts with %s; run `doc r %s` to see the ids", name, message.Quote(prefix), name)
	}
	return found, nil
}
