package repl

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"math"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"dmalloc/client"
	"dmalloc/message"
	"dmalloc/repl/internal/format"
	"dmalloc/repl/internal/userfile"
)

func documentForms() []subcommand {
	return []subcommand{
		{"add DOCUMENT [AT] JSON", "add an entry at the end, or at position AT", provable, (*Shell).addEntry},
		{"r DOCUMENT [FILE]", "print a document, or save it to a file", noChange, (*Shell).readDocument},
		{"set DOCUMENT ENTRY JSON", "replace an entry with JSON", provable, (*Shell).setEntry},
		{"mv DOCUMENT ENTRY AT", "move an entry to position AT", provable, (*Shell).moveEntry},
		{"rm DOCUMENT [ENTRY] [--yes]", "remove an entry, or the whole document", provable, (*Shell).removeEntry},
		{"edit DOCUMENT", "open a document in your editor", provable, (*Shell).editDocument},
		{"w DOCUMENT JSON", "create or replace a document", provable, (*Shell).writeDocument},
		{"load DOCUMENT FILE", "create or replace a document from a file", provable, (*Shell).loadDocument},
		{"ls [NAMESPACE] [FROM] [COUNT]", "list documents (100 by default)", noChange, (*Shell).listDocuments},
		{"export NAMESPACE FILE [--snapshot SNAPSHOT]", "write all documents to a JSON Lines file", noChange, (*Shell).exportTable},
		{"import NAMESPACE FILE [--encoding ENCODING]", "create or replace documents from JSON Lines", unprovable, (*Shell).importTable},
		{"link DOCUMENT next|head TARGET", "link to the next or first document of a list", provable, (*Shell).linkDocument},
		{"watch DOCUMENT... [--for DURATION]", "print changes in the background, or for DURATION", noChange, (*Shell).watchDocuments},
		{"unwatch [DOCUMENT...]", "stop watching documents", noChange, (*Shell).unwatchDocuments},
		{"who DOCUMENT", "count a document's watchers on each node", noChange, (*Shell).whoWatches},
		{"walk DOCUMENT", "print a document and follow its next links", noChange, (*Shell).walkDocuments},
		{"tool TOOL FILE...", "compare, transform or hash document files", noChange, (*Shell).documentTool},
	}
}

func documentVerbs() []verb {
	v := verb{name: "doc", run: (*Shell).subcommand, whole: true, long: true,
		does: "edit and watch shared JSON documents",
		more: "A document is a list of JSON objects, called entries, that several clients can edit concurrently. Create a namespace with `ns add`; the first `doc add` then creates the document. Edits are ordered by the log of the document's company, so all clients see the same result. If two clients change the same entry, the later change wins, and its author is shown the value that it replaced. `doc r` shows each entry's position and id, and you can use either as ENTRY. `doc edit` opens the document in $VISUAL or $EDITOR and merges your changes. " +
			"Use `begin` to apply several changes atomically.",
		examples: []string{ // they work in this order after ./run.sh 5
			`doc add todo/groceries {"text":"milk"}`, `doc add todo/groceries 0 {"text":"eggs","count":6}`, "doc r todo/groceries", "doc r todo/groceries groceries.json",
			`doc set todo/groceries @1 {"text":"oat milk"}`, "doc mv todo/groceries @1 0", "doc rm todo/groceries @0", "doc edit todo/groceries",
			`doc w todo/hardware {"entries":[{"text":"nails"},{"text":"glue"}]}`, "doc load todo/groceries groceries.json", "doc ls", "doc ls todo h 10",
			"doc link todo/groceries next hardware", "doc watch todo/groceries --for 1s", "doc unwatch", "doc who todo/groceries", "doc walk todo/groceries", "doc rm todo/groceries",
			"doc tool hash groceries.json", "doc tool index groceries.json"}}
	return []verb{namespaceVerb(), v.with(documentForms())}
}

// entry parses the JSON of an entry.
func (c *call) entry(text string) (e client.DocumentEntry, err error) {
	if text == "" {
		return e, c.usage("the entry is missing")
	}
	if text[0] != '{' {
		return e, message.Errorf(message.InvalidArgument, `an entry must be a JSON object, not %s; did you mean {"text":%s}?`, message.Quote(text), format.JSON(strings.Trim(text, `"`)))
	}
	err = e.UnmarshalJSON([]byte(text))
	return e, err
}

func entries(n int) string {
	if n == 1 {
		return "1 entry"
	}
	return strconv.Itoa(n) + " entries"
}

// change does one change that a user has asked for, and says what became of it. rev is of the document on which it was made; 0: none was seen.
func (s *Shell) change(ctx context.Context, name string, rev uint64, x client.DocumentChange) (result, error) {
	return s.request(ctx, unsureEdit{name, client.DocumentEdit{ID: client.NewDocumentID(), Rev: rev, Changes: []client.DocumentChange{x}}})
}

// unsureEdit is a change of a document of which it may not be known whether it happened. Under its id it is done once.
type unsureEdit struct {
	name string
	edit client.DocumentEdit // with one change
}

// request asks for a change, perhaps for the second time.
func (s *Shell) request(ctx context.Context, u unsureEdit) (result, error) {
	name, x := u.name, u.edit.Changes[0]
	done, err := s.documentsHeap().EditDocument(ctx, name, &u.edit, client.AnyVersion)
	code := message.CodeOf(err)
	switch {
	case (code == message.Unavailable || code == message.Timeout) && s.begun == nil:
		s.retry = func(ctx context.Context, s *Shell) (result, error) { return s.request(ctx, u) }
		return result{}, &message.Error{Code: code, Text: err.Error() + "; run `again` to retry the change without applying it twice"}
	case err != nil:
		return result{}, err
	case len(done.Dropped) > 0 && x.Kind == client.DocumentInsert:
		return result{}, message.Errorf(message.Taken, "%s already has an entry with the _id %s; use `doc set` to change it", name, message.Quote(x.Entry.ID))
	case len(done.Dropped) > 0:
		return result{}, message.Errorf(message.Missing, "entry %s was removed from %s by another client; nothing was changed", message.Quote(x.Entry.ID), name)
	}
	return s.changed(ctx, name, done), nil
}

// changed answers a change with the document as it is now, which others may have changed since, too.
func (s *Shell) changed(ctx context.Context, name string, done client.Edited) result {
	rev, hash, size := done.Rev, done.Hash, ""
	d, now, err := s.heap.Document(ctx, name)
	if err == nil {
		rev, hash, size = now, client.DocumentHash(d), entries(len(d.Entries))+", "
	}
	r := result{text: fmt.Sprintf("%s: %shash %s\n", format.Escape(name, false), size, hash), fields: documentFields(name, rev, hash),
		columns: []string{"document", "rev", "hash"}, rows: [][]string{{name, format.Plain(rev), hash}}}
	if err == nil {
		r.fields = append(r.fields, field{"document", d})
	}
	if len(done.Met) > 0 {
		r.fields = append(r.fields, field{"met", done.Met})
	}
	r.note = strings.Join(format.Map(done.Met, met), "\n")
	return r
}

func documentFields(name string, rev uint64, hash string) []field {
	return []field{{"name", name}, {"rev", format.Plain(rev)}, {"hash", hash}}
}

// met tells a user whose work a change came upon.
func met(m client.DocumentMet) string {
	what, was := "entry "+message.Quote(m.Change.Entry.ID), string(m.Entry.Body)
	if m.Change.Kind == client.DocumentSetHead || m.Change.Kind == client.DocumentSetNext {
		what, was = "the link", message.Quote(m.Link)
	}
	if was == "" {
		was = "{}"
	}
	done := "your change replaced it"
	switch {
	case m.Refused:
		done = "your change was not applied"
	case m.Change.Kind == client.DocumentRemove:
		done = "your change removed it"
	}
	return fmt.Sprintf("another client had changed %s to %s; %s", what, was, done)
}

func (s *Shell) addEntry(c *call) (result, error) {
	x := client.DocumentChange{Kind: client.DocumentInsert, Index: math.MaxInt32}
	text := c.args[len(c.args)-1].json()
	if len(c.args) > 3 {
		at, ok := parsePlace(c.args[2].text)
		if !ok {
			return result{}, c.usage("invalid position %s", message.Quote(c.args[2].text))
		}
		if x.Index = at; at == 0 {
			x.After = new(string)
		}
	}
	var err error
	if x.Entry, err = c.entry(text); err != nil {
		return result{}, err
	}
	ctx, cancel := c.once()
	defer cancel()
	return s.change(ctx, c.args[1].text, 0, x)
}

// onEntry changes the entry that the third word means.
func (s *Shell) onEntry(c *call, f func(d *client.Document, at int) (client.DocumentChange, error)) (result, error) {
	name := c.args[1].text
	ctx, cancel := c.once()
	defer cancel()
	d, rev, err := s.heap.Document(ctx, name)
	if err != nil {
		return result{}, err
	}
	at, note, err := findEntry(name, d, c.args[2])
	if err != nil {
		return result{}, err
	}
	x, err := f(d, at)
	if err != nil {
		return result{}, err
	}
	r, err := s.change(ctx, name, rev, x)
	r.note = strings.TrimSpace(note + "\n" + r.note)
	return r, err
}

func (s *Shell) setEntry(c *call) (result, error) {
	e, err := c.entry(c.args[3].json())
	if err != nil {
		return result{}, err
	}
	return s.onEntry(c, func(d *client.Document, at int) (client.DocumentChange, error) {
		was := d.Entries[at]
		if e.ID != "" && e.ID != was.ID {
			return client.DocumentChange{}, message.Errorf(message.InvalidArgument, "the entry's _id is %s, but the JSON has %s; an _id cannot be changed, so omit it", message.Quote(was.ID), message.Quote(e.ID))
		}
		return client.DocumentChange{Kind: client.DocumentModify, Was: was.Sig, Entry: client.DocumentEntry{ID: was.ID, Body: e.Body}}, nil
	})
}

func (s *Shell) moveEntry(c *call) (result, error) {
	to, ok := parsePlace(c.args[3].text)
	if !ok {
		return result{}, c.usage("invalid position %s", message.Quote(c.args[3].text))
	}
	return s.onEntry(c, func(d *client.Document, at int) (client.DocumentChange, error) {
		if d.Keyed {
			return client.DocumentChange{}, message.Errorf(message.InvalidArgument, "cannot move an entry: %s is unordered, because its _type is hash; nothing was changed", c.args[1].text)
		}
		x := client.DocumentChange{Kind: client.DocumentMove, Index: to, Entry: client.DocumentEntry{ID: d.Entries[at].ID}}
		if rest := slices.Delete(slices.Clone(d.Entries), at, at+1); to == 0 || len(rest) == 0 {
			x.After = new(string)
		} else {
			x.After = &rest[min(to, len(rest))-1].ID
		}
		return x, nil
	})
}

func (s *Shell) removeEntry(c *call) (result, error) {
	if len(c.args) > 2 {
		return s.onEntry(c, func(d *client.Document, at int) (client.DocumentChange, error) {
			e := d.Entries[at]
			return client.DocumentChange{Kind: client.DocumentRemove, Was: e.Sig, Entry: client.DocumentEntry{ID: e.ID}}, nil
		})
	}
	name := c.args[1].text
	if place.MatchString(c.aside) {
		return result{}, message.Errorf(message.InvalidArgument, "# starts a comment, so this command would remove all of %s; nothing was changed; use @%s to remove one entry", name, c.aside[1:])
	}
	for {
		r, err := s.dropDocument(c, name)
		if message.CodeOf(err) != message.Conflict || c.ctx.Err() != nil || s.begun != nil {
			return r, err
		} // somebody has changed it just now
	}
}

// dropDocument removes a document as it is now. Its answer has it.
func (s *Shell) dropDocument(c *call, name string) (result, error) {
	ctx, cancel := c.once()
	d, rev, err := s.heap.Document(ctx, name)
	cancel()
	if err != nil {
		return result{}, err
	}
	size, back := entries(len(d.Entries)), "doc w "+quoted(name)+" "+string(format.EscapeJSON(d.AppendJSON(nil, false)))
	if len(back) > mostUndone {
		if err := s.confirm(c, "This will remove "+name+" ("+size+")."); err != nil {
			return result{}, err
		}
	}
	when := rev
	if rev == 0 { // it is of the transaction that has begun
		when = client.AnyVersion
	}
	ctx, cancel = c.once()
	defer cancel()
	if err := s.documentsHeap().DropDocument(ctx, name, when); err != nil {
		return result{}, err
	}
	r := result{text: fmt.Sprintf("removed %s (%s)\n", format.Escape(name, false), size), fields: append(documentFields(name, rev, client.DocumentHash(d)), field{"document", d})}
	if len(d.Entries) > 0 && len(back) <= mostUndone && s.begun == nil { // `abort` brings it back there
		r.text += "to undo, run: " + back + "\n"
	}
	return r, nil
}

// place is a comment that was meant as an entry.
var place = regexp.MustCompile(`^#[0-9]+$`)

// mostUndone is how long a line may be that brings a document back, in bytes. Before larger ones go, an interactive shell asks.
const mostUndone = 2000

func (s *Shell) writeDocument(c *call) (result, error) {
	return s.putDocument(c, []byte(c.args[2].json()))
}

// mostDocumentFile is more than any document has as JSON that people lay out.
const mostDocumentFile = 8 << 20

func (s *Shell) loadDocument(c *call) (result, error) {
	file, err := c.fileWord(2)
	if err != nil {
		return result{}, err
	}
	b, err := userfile.Read(file, "a document", mostDocumentFile)
	if err != nil {
		return result{}, err
	}
	r, err := s.putDocument(c, b)
	return r, userfile.InFile(file, err)
}

func (s *Shell) putDocument(c *call, b []byte) (result, error) {
	name := c.args[1].text
	d, err := client.ParseDocument(b)
	if err != nil {
		return result{}, err
	}
	ctx, cancel := c.once()
	defer cancel()
	if _, id, _ := strings.Cut(name, "/"); d.ID != id { // a document may be put under another name than it was read from
		d.ID = ""
	}
	done, err := s.documentsHeap().PutDocument(ctx, name, d, client.AnyVersion)
	if err != nil {
		return result{}, err
	}
	return s.changed(ctx, name, done), nil
}

func (s *Shell) readDocument(c *call) (result, error) {
	name := c.args[1].text
	ctx, cancel := c.once()
	defer cancel()
	d, rev, err := s.heap.Document(ctx, name)
	if err != nil {
		return result{}, err
	}
	hash := client.DocumentHash(d)
	fields := documentFields(name, rev, hash)
	if len(c.args) > 2 {
		file, err := c.fileWord(2)
		if err != nil {
			return result{}, err
		}
		if d.Index(file) >= 0 || slices.Contains(shortIDs(d), file) {
			if err := c.notAFile(c.args[2], message.Quote(file)+" is the id of an entry (omit it to print all entries)"); err != nil {
				return result{}, err
			}
		}
		if err := userfile.Replace(file, func(w io.Writer) error { _, err := w.Write(documentFile(d)); return err }); err != nil {
			return result{}, err
		}
		return result{text: fmt.Sprintf("saved %s to %s\n", format.Escape(name, false), format.Escape(file, false)), fields: append(fields, field{"file", file})}, nil
	}
	r := result{fields: append(fields, field{"document", d}), note: fmt.Sprintf("%s: %s, %shash %s%s", name, entries(len(d.Entries)), revText(rev), hash, links(name, d))}
	r.columns, r.rows = documentRows(d)
	r.styled = true
	r.text, err = s.showDocument(d)
	return r, err
}

// documentFile is a document as JSON that can be edited by hand and loaded again: a line for each entry.
func documentFile(d *client.Document) []byte {
	const list = `"entries":[`
	b, _, _ := bytes.Cut(d.Copy().AppendJSON(nil, false), []byte(list)) // no text has this, for the quotes in it are escaped
	b = append(b, list...)
	for i, e := range d.Entries {
		if i > 0 {
			b = append(b, ',')
		}
		b = append(append(b, '\n', ' '), format.JSON(e)...)
	}
	return append(b, "\n]}\n"...)
}

// revText is a version, of which a document that a transaction has changed has none.
func revText(rev uint64) string {
	if rev == 0 {
		return ""
	}
	return "rev " + message.IndexText(rev) + ", "
}

// links says where the lists of a document begin and go on.
func links(name string, d *client.Document) (text string) {
	ns, _, _ := strings.Cut(name, "/")
	if d.Head != "" {
		text = ", head " + ns + "/" + d.Head
	}
	if d.Next != "" {
		text += ", next " + ns + "/" + d.Next
	}
	return text
}

func (s *Shell) listDocuments(c *call) (result, error) {
	from, most, err := c.fromAndCount()
	if err != nil {
		return result{}, err
	}
	ctx, cancel := c.once()
	defer cancel()
	var in []string
	if len(c.args) > 1 {
		in = []string{strings.TrimSuffix(c.args[1].text, "/")}
	} else {
		all, err := s.documentsHeap().Namespaces(ctx)
		if err != nil {
			return result{}, err
		}
		in = format.Map(all, func(t message.Table) string { return t.Name })
	}
	type row struct {
		Name string `json:"name"`
		Rev  string `json:"rev"`
		Size uint64 `json:"size"`
	}
	var all []row
	r := result{columns: []string{"document", "rev", "size"}, right: []bool{false, true, true}, show: s.sizeColumn(), empty: "no documents; create one with `doc add NAMESPACE/ID JSON`"}
	if len(in) == 0 {
		r.empty = "no namespaces; create one with `ns add LABEL`"
	}
	next := ""
	for _, ns := range in {
		if len(all) >= most {
			next = ns + "/"
			break
		}
		rows, more, err := s.heap.Documents(ctx, ns, from, min(most-len(all), client.MaxTableList))
		if err != nil {
			return result{}, err
		}
		for _, x := range rows {
			all = append(all, row{ns + "/" + x.ID, format.Plain(x.Rev), x.Size})
			r.rows = append(r.rows, []string{ns + "/" + x.ID, format.Plain(x.Rev), format.Plain(x.Size)})
		}
		if more != "" {
			next = ns + "/" + more
			break
		}
	}
	r.fields = []field{{"documents", format.NonNil(all)}, {"next", next}}
	if next != "" {
		ns, id, _ := strings.Cut(next, "/")
		r.note = strings.TrimSpace("for more, run: doc ls " + ns + " " + quotedID(id))
	}
	return r, nil
}

func quotedID(id string) string {
	if id == "" {
		return ""
	}
	return quoted(id)
}

// target is the id that a word means which names a document of the same namespace, or none.
func target(name, w string) (string, error) {
	ns, _, _ := strings.Cut(name, "/")
	other, id, there := strings.Cut(w, "/")
	switch {
	case w == "-":
		return "", nil
	case !there:
		return w, nil
	case other != ns:
		return "", message.Errorf(message.InvalidArgument, "cannot link to %s from %s: linked documents must be in the same namespace", message.Quote(w), name)
	}
	return id, nil
}

func (s *Shell) linkDocument(c *call) (result, error) {
	name, which := c.args[1].text, c.args[2].text
	x := client.DocumentChange{Kind: client.DocumentSetNext}
	switch which {
	case "next":
	case "head":
		x.Kind = client.DocumentSetHead
	default:
		return result{}, c.usage("the link must be next or head, not %s", message.Quote(which))
	}
	var err error
	if x.Link, err = target(name, c.args[3].text); err != nil {
		return result{}, err
	}
	ctx, cancel := c.once()
	defer cancel()
	d, rev, err := s.heap.Document(ctx, name)
	if err != nil {
		return result{}, err
	}
	if x.Was = d.Next; x.Kind == client.DocumentSetHead {
		x.Was = d.Head
	}
	return s.change(ctx, name, rev, x)
}
