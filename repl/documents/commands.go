package documents

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"math"
	"regexp"
	"slices"
	"strings"

	"dmalloc/client"
	"dmalloc/internal/core/plural"
	"dmalloc/message"
	"dmalloc/repl"
	"dmalloc/repl/internal/format"
	"dmalloc/repl/internal/keyed"
	"dmalloc/repl/internal/userfile"
)

// documentForms returns the subcommands of `doc`. Each has its form, its help text, its effect and its function. The effect
// tells `receipt` whether the subcommand makes a change, and whether the cluster can prove that change.
func documentForms() []repl.Subcommand {
	return []repl.Subcommand{
		{"add DOCUMENT [AT] JSON", "add an entry at the end, or at position AT", repl.Provable, addEntry},
		{"r DOCUMENT [FILE]", "print a document, or save it to a file", repl.NoChange, readDocument},
		{"set DOCUMENT ENTRY JSON", "replace an entry with JSON", repl.Provable, setEntry},
		{"mv DOCUMENT ENTRY AT", "move an entry to position AT", repl.Provable, moveEntry},
		{"rm DOCUMENT [ENTRY] [--yes]", "remove an entry, or the whole document", repl.Provable, removeEntry},
		{"edit DOCUMENT", "open a document in your editor", repl.Provable, editDocument},
		{"w DOCUMENT JSON", "create or replace a document", repl.Provable, writeDocument},
		{"load DOCUMENT FILE", "create or replace a document from a file", repl.Provable, loadDocument},
		{"ls [NAMESPACE] [FROM] [COUNT]", "list documents (100 by default)", repl.NoChange, repl.Partial(listDocuments)},
		{
			"export NAMESPACE FILE [--snapshot SNAPSHOT]",
			"write all documents to a JSON Lines file",
			repl.NoChange,
			keyed.ExportTable,
		},
		{
			"import NAMESPACE FILE [--encoding ENCODING]",
			"create or replace documents from JSON Lines",
			repl.Unprovable,
			keyed.ImportTable,
		},
		{"link DOCUMENT next|head TARGET", "link to the next or first document of a list", repl.Provable, linkDocument},
		{"watch DOCUMENT... [--for DURATION]", "print changes in the background, or for DURATION", repl.NoChange, watchDocuments},
		{"unwatch [DOCUMENT...]", "stop watching documents", repl.NoChange, unwatchDocuments},
		{"who DOCUMENT", "count a document's watchers on each node", repl.NoChange, repl.Partial(whoWatches)},
		{"walk DOCUMENT", "print a document and follow its next links", repl.NoChange, walkDocuments},
		{"tool TOOL FILE...", "compare, transform or hash document files", repl.NoChange, runDocumentTool},
	}
}

func documentVerbs() []repl.Verb {
	v := repl.Verb{
		Name:           "doc",
		Run:            (*repl.Shell).RunSubcommand,
		NoAbbreviation: true,
		Long:           true,
		Does:           "edit and watch shared JSON documents",
		More: "A document is a list of JSON objects, called entries, that several clients can edit concurrently. Create " +
			"a namespace with `ns add`; the first `doc add` then creates the document. Edits are ordered by the log of " +
			"the document's company, so all clients see the same result. If two clients change the same entry, the " +
			"later change wins, and its author is shown the value that it replaced. `doc r` shows each entry's " +
			"position and id, and you can use either as ENTRY. `doc edit` opens the document in $VISUAL or $EDITOR and " +
			"merges your changes. " +
			"Use `begin` to apply several changes atomically.",
		Examples: []string{ // they work in this order after ./run.sh 5
			`doc add todo/groceries {"text":"milk"}`,
			`doc add todo/groceries 0 {"text":"eggs","count":6}`,
			"doc r todo/groceries",
			"doc r todo/groceries groceries.json",
			`doc set todo/groceries @1 {"text":"oat milk"}`,
			"doc mv todo/groceries @1 0",
			"doc rm todo/groceries @0",
			"doc edit todo/groceries",
			`doc w todo/hardware {"entries":[{"text":"nails"},{"text":"glue"}]}`,
			"doc load todo/groceries groceries.json",
			"doc ls",
			"doc ls todo h 10",
			"doc link todo/groceries next hardware",
			"doc watch todo/groceries --for 1s",
			"doc unwatch",
			"doc who todo/groceries",
			"doc walk todo/groceries",
			"doc rm todo/groceries",
			"doc tool hash groceries.json",
			"doc tool index groceries.json",
		},
	}
	return []repl.Verb{namespaceVerb(), v.With(documentForms())}
}

// entry parses the JSON of an entry.
func entry(c *repl.Call, text string) (e client.DocumentEntry, err error) {
	if text == "" {
		return e, c.Usage("the entry is missing")
	}
	if text[0] != '{' {
		return e, message.Errorf(message.InvalidArgument,
			`an entry must be a JSON object, not %s; did you mean {"text":%s}?`,
			message.Quote(text), format.JSON(strings.Trim(text, `"`)))
	}
	err = e.UnmarshalJSON([]byte(text))
	return e, err
}

// applyChange applies one change and returns the result. rev is the revision on which the change is based, or 0 for none.
func applyChange(ctx context.Context, s *repl.Shell, name string, rev uint64, x client.DocumentChange) (repl.Result, error) {
	edit := client.DocumentEdit{ID: client.NewDocumentID(), Rev: rev, Changes: []client.DocumentChange{x}}
	return sendEdit(ctx, s, editRequest{name: name, edit: edit})
}

// editRequest is an edit that can be retried if its outcome is unknown. Its ID ensures that it is applied once.
type editRequest struct {
	name string
	edit client.DocumentEdit // with one change
}

// sendEdit sends an edit, for the first time or as a retry.
func sendEdit(ctx context.Context, s *repl.Shell, req editRequest) (repl.Result, error) {
	name := req.name
	x := req.edit.Changes[0]
	done, err := heap(s).EditDocument(ctx, name, &req.edit, client.AnyVersion) // unconditional: concurrent edits are merged

	code := message.CodeOf(err)
	outcomeUnknown := code == message.Unavailable || code == message.Timeout
	switch {
	case outcomeUnknown && s.Tx == nil:
		// The command `again` calls s.Retry.
		s.Retry = func(ctx context.Context, s *repl.Shell) (repl.Result, error) { return sendEdit(ctx, s, req) }
		return repl.Result{}, &message.Error{
			Code: code,
			Text: err.Error() + "; run `again` to retry the change without applying it twice",
		}
	case err != nil:
		return repl.Result{}, err
	case len(done.Dropped) > 0 && x.Kind == client.DocumentInsert: // Dropped has the changes that were skipped
		return repl.Result{}, message.Errorf(message.Taken,
			"%s already has an entry with the _id %s; use `doc set` to change it", name, message.Quote(x.Entry.ID))
	case len(done.Dropped) > 0:
		return repl.Result{}, message.Errorf(message.Missing,
			"entry %s was removed from %s by another client; nothing was changed", message.Quote(x.Entry.ID), name)
	}
	return editResult(ctx, s, name, done), nil
}

// editResult reports an edit with the current document, which may include later changes by other clients. If the document cannot
// be read, it reports the revision and hash of the edit itself.
func editResult(ctx context.Context, s *repl.Shell, name string, done client.Edited) repl.Result {
	rev := done.Rev
	hash := done.Hash
	size := ""
	d, currentRev, err := s.Heap.Document(ctx, name)
	if err == nil {
		rev = currentRev
		hash = client.DocumentHash(d)
		size = plural.Count(len(d.Entries), "entry") + ", "
	}

	r := repl.Result{
		Text:    fmt.Sprintf("%s: %shash %s\n", format.Escape(name, false), size, hash),
		Fields:  documentFields(name, rev, hash),
		Columns: []string{"document", "rev", "hash"},
		Rows:    [][]string{{name, format.Plain(rev), hash}},
	}
	if err == nil {
		r.Fields = append(r.Fields, repl.Field{"document", d})
	}
	if len(done.Met) > 0 { // the concurrent changes that the edit ran into
		r.Fields = append(r.Fields, repl.Field{"met", done.Met})
	}
	r.Note = strings.Join(format.Map(done.Met, describeConflict), "\n")
	return r
}

func documentFields(name string, rev uint64, hash string) []repl.Field {
	return []repl.Field{{"name", name}, {"rev", format.Plain(rev)}, {"hash", hash}}
}

// describeConflict describes a concurrent change by another client, and which change won. m.Change is this client's change, and
// m.Entry or m.Link is what the other client had stored.
func describeConflict(m client.DocumentMet) string {
	subject := "entry " + message.Quote(m.Change.Entry.ID)
	was := string(m.Entry.Body)
	if m.Change.Kind == client.DocumentSetHead || m.Change.Kind == client.DocumentSetNext {
		subject = "the link"
		was = message.Quote(m.Link)
	}
	was = cmp.Or(was, "{}")

	done := "your change replaced it"
	switch {
	case m.Refused:
		done = "your change was not applied"
	case m.Change.Kind == client.DocumentRemove:
		done = "your change removed it"
	}
	return fmt.Sprintf("another client had changed %s to %s; %s", subject, was, done)
}

// addEntry is `doc add`. Without a position, it appends the entry.
func addEntry(s *repl.Shell, c *repl.Call) (repl.Result, error) {
	x := client.DocumentChange{Kind: client.DocumentInsert, Index: math.MaxInt32} // an index beyond the end appends
	text := c.Args[len(c.Args)-1].JSON()
	if len(c.Args) > 3 { // add DOCUMENT AT JSON
		at, ok := repl.ParsePosition(c.Args[2].Text)
		if !ok {
			return repl.Result{}, c.Usage("invalid position %s", message.Quote(c.Args[2].Text))
		}
		x.Index = at
		if at == 0 {
			x.After = new(string) // after no entry, which means at the start
		}
	}
	var err error
	if x.Entry, err = entry(c, text); err != nil {
		return repl.Result{}, err
	}

	ctx, cancel := c.RequestContext()
	defer cancel()
	return applyChange(ctx, s, c.Args[1].Text, 0, x) // an insertion is not based on any revision
}

// onEntry changes the entry that the third argument names. makeChange returns the change, given the document and the entry's position.
func onEntry(
	s *repl.Shell, c *repl.Call, makeChange func(d *client.Document, at int) (client.DocumentChange, error),
) (repl.Result, error) {
	name := c.Args[1].Text
	ctx, cancel := c.RequestContext()
	defer cancel()
	d, rev, err := s.Heap.Document(ctx, name)
	if err != nil {
		return repl.Result{}, err
	}

	at, note, err := findEntry(name, d, c.Args[2])
	if err != nil {
		return repl.Result{}, err
	}
	x, err := makeChange(d, at)
	if err != nil {
		return repl.Result{}, err
	}

	r, err := applyChange(ctx, s, name, rev, x)
	r.Note = strings.TrimSpace(note + "\n" + r.Note)
	return r, err
}

// setEntry is `doc set`.
func setEntry(s *repl.Shell, c *repl.Call) (repl.Result, error) {
	e, err := entry(c, c.Args[3].JSON())
	if err != nil {
		return repl.Result{}, err
	}
	return onEntry(s, c, func(d *client.Document, at int) (client.DocumentChange, error) {
		was := d.Entries[at]
		if e.ID != "" && e.ID != was.ID {
			return client.DocumentChange{}, message.Errorf(message.InvalidArgument,
				"the entry's _id is %s, but the JSON has %s; an _id cannot be changed, so omit it",
				message.Quote(was.ID), message.Quote(e.ID))
		}
		return client.DocumentChange{
			Kind:  client.DocumentModify,
			Was:   was.Sig, // Sig is new after each change of the entry, so a concurrent change is detected
			Entry: client.DocumentEntry{ID: was.ID, Body: e.Body},
		}, nil
	})
}

// moveEntry is `doc mv`.
func moveEntry(s *repl.Shell, c *repl.Call) (repl.Result, error) {
	to, ok := repl.ParsePosition(c.Args[3].Text)
	if !ok {
		return repl.Result{}, c.Usage("invalid position %s", message.Quote(c.Args[3].Text))
	}
	return onEntry(s, c, func(d *client.Document, at int) (client.DocumentChange, error) {
		if d.Keyed { // its entries are a set, not a list
			return client.DocumentChange{}, message.Errorf(message.InvalidArgument,
				"cannot move an entry: %s is unordered, because its _type is hash; nothing was changed", c.Args[1].Text)
		}
		x := client.DocumentChange{
			Kind:  client.DocumentMove,
			Index: to,
			Entry: client.DocumentEntry{ID: d.Entries[at].ID},
		}

		// Name the entry that will precede the moved one. An empty ID means the start of the document.
		others := slices.Delete(slices.Clone(d.Entries), at, at+1)
		if to == 0 || len(others) == 0 {
			x.After = new(string)
		} else {
			x.After = &others[min(to, len(others))-1].ID
		}
		return x, nil
	})
}

// removeEntry is `doc rm`. Without an entry, it removes the whole document.
func removeEntry(s *repl.Shell, c *repl.Call) (repl.Result, error) {
	if len(c.Args) > 2 {
		return onEntry(s, c, func(d *client.Document, at int) (client.DocumentChange, error) {
			e := d.Entries[at]
			return client.DocumentChange{
				Kind:  client.DocumentRemove,
				Was:   e.Sig,
				Entry: client.DocumentEntry{ID: e.ID},
			}, nil
		})
	}

	name := c.Args[1].Text
	if positionComment.MatchString(c.Comment) { // `doc rm DOCUMENT #2`: the shell has taken the #2 for a comment
		return repl.Result{}, message.Errorf(message.InvalidArgument,
			"# starts a comment, so this command would remove all of %s; nothing was changed; use @%s to remove one entry",
			name, c.Comment[1:])
	}
	for {
		r, err := dropDocument(s, c, name)
		// A conflict means that another client has just changed the document.
		retry := message.CodeOf(err) == message.Conflict && c.Ctx.Err() == nil && s.Tx == nil
		if !retry {
			return r, err
		}
	}
}

// dropDocument removes the current revision of a document, and includes it in the result. For a small document, it prints a
// command that restores it. For a larger one, it asks for confirmation instead.
func dropDocument(s *repl.Shell, c *repl.Call, name string) (repl.Result, error) {
	ctx, cancel := c.RequestContext()
	d, rev, err := s.Heap.Document(ctx, name)
	cancel()
	if err != nil {
		return repl.Result{}, err
	}

	size := plural.Count(len(d.Entries), "entry")
	undo := "doc w " + repl.QuoteWord(name) + " " + string(format.EscapeJSON(d.AppendJSON(nil, false))) // without positions
	if len(undo) > maxUndoLine {
		if err := s.Confirm(c, "This will remove "+name+" ("+size+")."); err != nil {
			return repl.Result{}, err
		}
	}

	ifVersion := rev
	if rev == 0 { // the open transaction has changed the document, which has no revision until the commit
		ifVersion = client.AnyVersion
	}
	ctx, cancel = c.RequestContext()
	defer cancel()
	if err := heap(s).DropDocument(ctx, name, ifVersion); err != nil {
		return repl.Result{}, err
	}

	r := repl.Result{
		Text:   fmt.Sprintf("removed %s (%s)\n", format.Escape(name, false), size),
		Fields: append(documentFields(name, rev, client.DocumentHash(d)), repl.Field{"document", d}),
	}
	if len(d.Entries) > 0 && len(undo) <= maxUndoLine && s.Tx == nil { // in a transaction, `abort` restores it
		r.Text += "to undo, run: " + undo + "\n"
	}
	return r, nil
}

// positionComment matches a comment that was meant as a position, such as #2.
var positionComment = regexp.MustCompile(`^#[0-9]+$`)

// maxUndoLine limits the bytes of the command that restores a removed document. For a larger one, the shell asks first.
const maxUndoLine = 2000

// writeDocument is `doc w`.
func writeDocument(s *repl.Shell, c *repl.Call) (repl.Result, error) {
	return putDocument(s, c, []byte(c.Args[2].JSON()))
}

// maxDocumentFile exceeds the size of any document as indented JSON.
const maxDocumentFile = 8 << 20

// loadDocument is `doc load`.
func loadDocument(s *repl.Shell, c *repl.Call) (repl.Result, error) {
	file, err := c.FileArg(2)
	if err != nil {
		return repl.Result{}, err
	}
	b, err := userfile.Read(file, "a document", maxDocumentFile)
	if err != nil {
		return repl.Result{}, err
	}
	r, err := putDocument(s, c, b)
	return r, userfile.InFile(file, err)
}

// putDocument creates or replaces the command's document with the JSON in b.
func putDocument(s *repl.Shell, c *repl.Call, b []byte) (repl.Result, error) {
	name := c.Args[1].Text
	d, err := client.ParseDocument(b)
	if err != nil {
		return repl.Result{}, err
	}

	ctx, cancel := c.RequestContext()
	defer cancel()
	// The JSON may be a copy of a document with another name. Drop that ID, so that the name in the command applies.
	if _, id, _ := strings.Cut(name, "/"); d.ID != id {
		d.ID = ""
	}
	done, err := heap(s).PutDocument(ctx, name, d, client.AnyVersion)
	if err != nil {
		return repl.Result{}, err
	}
	return editResult(ctx, s, name, done), nil
}

// readDocument is `doc r`. It prints the document, or saves it to a file.
func readDocument(s *repl.Shell, c *repl.Call) (repl.Result, error) {
	name := c.Args[1].Text
	ctx, cancel := c.RequestContext()
	defer cancel()
	d, rev, err := s.Heap.Document(ctx, name)
	if err != nil {
		return repl.Result{}, err
	}

	hash := client.DocumentHash(d)
	fields := documentFields(name, rev, hash)
	if len(c.Args) > 2 {
		file, err := c.FileArg(2)
		if err != nil {
			return repl.Result{}, err
		}
		// The user may have meant to print one entry, so do not silently create a file with its id as the name.
		namesEntry := d.Index(file) >= 0 || slices.Contains(shortIDs(d), file)
		if namesEntry {
			reason := message.Quote(file) + " is the id of an entry (omit it to print all entries)"
			if err := c.NotAFile(c.Args[2], reason); err != nil {
				return repl.Result{}, err
			}
		}

		if err := s.SaveFile(file, userfile.Options{}, userfile.Bytes(documentFile(d))); err != nil {
			return repl.Result{}, err
		}
		return repl.Result{
			Text:   fmt.Sprintf("saved %s to %s\n", format.Escape(name, false), repl.OutputName(file)),
			Fields: append(fields, repl.Field{"file", file}),
		}, nil
	}

	r := repl.Result{
		Fields: append(fields, repl.Field{"document", d}),
		Note:   fmt.Sprintf("%s: %s, %shash %s%s", name, plural.Count(len(d.Entries), "entry"), revText(rev), hash, links(name, d)),
	}
	r.Columns, r.Rows = documentRows(d)
	r.Styled = true // Text has colors of its own, and is already escaped
	r.Text, err = showDocument(s, d)
	return r, err
}

// documentFile formats a document as JSON for editing, with one line for each entry.
func documentFile(d *client.Document) []byte {
	// Keep the JSON up to the list of entries. The marker cannot occur inside a string, where quotes are escaped.
	// Copy omits the record of pending changes, and false omits the positions of the entries.
	const list = `"entries":[`
	b, _, _ := bytes.Cut(d.Copy().AppendJSON(nil, false), []byte(list))
	b = append(b, list...)
	for i, e := range d.Entries {
		if i > 0 {
			b = append(b, ',')
		}
		b = append(b, '\n', ' ')
		b = append(b, format.JSON(e)...)
	}
	return append(b, "\n]}\n"...)
}

// revText formats a revision. A document that the open transaction has changed has none.
func revText(rev uint64) string {
	if rev == 0 {
		return ""
	}
	return "rev " + message.IndexText(rev) + ", "
}

// links describes the head and next links of a document.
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

// listDocuments is `doc ls`. It lists one namespace, or all of them.
func listDocuments(s *repl.Shell, c *repl.Call) (repl.Result, error) {
	from, limit, err := keyed.FromAndCount(c)
	if err != nil {
		return repl.Result{}, err
	}

	ctx, cancel := c.RequestContext()
	defer cancel()
	var namespaces []string
	if len(c.Args) > 1 {
		namespaces = []string{strings.TrimSuffix(c.Args[1].Text, "/")}
	} else {
		all, err := heap(s).Namespaces(ctx)
		if err != nil {
			return repl.Result{}, err
		}
		namespaces = format.Map(all, func(t message.Table) string { return t.Name })
	}

	type row struct {
		Name string `json:"name"`
		Rev  string `json:"rev"`
		Size uint64 `json:"size"`
	}
	var all []row
	r := repl.Result{
		Columns: []string{"document", "rev", "size"},
		Right:   []bool{false, true, true},
		Show:    s.SizeColumn(),
		Empty:   "no documents; create one with `doc add NAMESPACE/ID JSON`",
	}
	if len(namespaces) == 0 {
		r.Empty = "no namespaces; create one with `ns add LABEL`"
	}

	next := "" // where a further listing would begin, as NAMESPACE/ID
	for _, ns := range namespaces {
		if len(all) >= limit {
			next = ns + "/"
			break
		}
		pages := keyed.Pages[client.DocumentRow]{
			Read: func(ctx context.Context, from string, limit int) ([]client.DocumentRow, string, error) {
				return s.Heap.Documents(ctx, ns, from, limit)
			},
			Bytes: func(x client.DocumentRow) int { return len(x.ID) },
		}
		rows, nextID, err := pages.Collect(c, from, limit-len(all))
		if err != nil {
			return repl.Result{}, err
		}
		for _, x := range rows {
			all = append(all, row{ns + "/" + x.ID, format.Plain(x.Rev), x.Size})
			r.Rows = append(r.Rows, []string{ns + "/" + x.ID, format.Plain(x.Rev), format.Plain(x.Size)})
		}
		if nextID != "" { // the namespace has more documents
			next = ns + "/" + nextID
			break
		}
	}

	r.Fields = []repl.Field{{"documents", format.NonNil(all)}, {"next", next}}
	r.Failure = keyed.StoppedShort(len(all), limit, next)
	if next != "" {
		ns, id, _ := strings.Cut(next, "/")
		r.Note = strings.TrimSpace("for more, run: doc ls " + ns + " " + quotedID(id))
	}
	return r, nil
}

// quotedID is QuoteWord, except that an empty ID stays empty, so that the suggested command has no FROM.
func quotedID(id string) string {
	if id == "" {
		return ""
	}
	return repl.QuoteWord(id)
}

// target returns the ID of the document that word names, which must be in the same namespace as the document called name. For
// the word "-", it returns "".
func target(name, word string) (string, error) {
	ns, _, _ := strings.Cut(name, "/")
	targetNS, id, qualified := strings.Cut(word, "/")
	switch {
	case word == "-":
		return "", nil
	case !qualified:
		return word, nil
	case targetNS != ns:
		return "", message.Errorf(message.InvalidArgument,
			"cannot link to %s from %s: linked documents must be in the same namespace", message.Quote(word), name)
	}
	return id, nil
}

// linkDocument is `doc link`.
func linkDocument(s *repl.Shell, c *repl.Call) (repl.Result, error) {
	name, which := c.Args[1].Text, c.Args[2].Text
	x := client.DocumentChange{Kind: client.DocumentSetNext}
	switch which {
	case "next":
	case "head":
		x.Kind = client.DocumentSetHead
	default:
		return repl.Result{}, c.Usage("the link must be next or head, not %s", message.Quote(which))
	}

	var err error
	if x.Link, err = target(name, c.Args[3].Text); err != nil {
		return repl.Result{}, err
	}

	ctx, cancel := c.RequestContext()
	defer cancel()
	d, rev, err := s.Heap.Document(ctx, name)
	if err != nil {
		return repl.Result{}, err
	}
	// Was is the link that this client has seen, so that a concurrent change of it is reported.
	x.Was = d.Next
	if x.Kind == client.DocumentSetHead {
		x.Was = d.Head
	}
	return applyChange(ctx, s, name, rev, x)
}
