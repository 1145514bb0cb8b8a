package keyed

import (
	"context"
	"fmt"
	"io"
	"path/filepath"
	"strconv"
	"strings"

	"dmalloc/client"
	"dmalloc/client/transfer"
	"dmalloc/internal/core/plural"
	"dmalloc/internal/core/tables/tablefile"
	"dmalloc/message"
	"dmalloc/repl"
	"dmalloc/repl/internal/format"
	"dmalloc/repl/internal/lastsnapshot"
	"dmalloc/repl/internal/userfile"
)

// transferNouns returns the nouns for what the command transfers: table and key for `kv`, or namespace and document for `doc`. It
// refuses a name that belongs to the other command. A namespace is a table that has a pager. If the table is unknown here, the check
// is left out.
func transferNouns(s *repl.Shell, c *repl.Call) (container, row string, err error) {
	name := c.Args[1].Text
	t := s.QuickTable(c, name) // nil if it does not exist, or the node is slow to answer
	switch {
	case c.Verb.Name == "kv" && t != nil && t.Pager != nil:
		err = message.Errorf(message.InvalidArgument, "%s is a document namespace, not a table; use `doc %s`", name, c.Args[0].Text)
	case c.Verb.Name == "kv":
		return "table", "key", nil
	case t != nil && t.Pager == nil:
		err = message.Errorf(message.InvalidArgument, "%s is a table, not a document namespace; use `kv %s`", name, c.Args[0].Text)
	}
	return "namespace", "document", err
}

// spellOptions rewrites the names of options in a message as the shell spells them.
func spellOptions(text string) string { return tablefile.SpellOptions(text, "the option --$1") }

// transferError rewords an error of the client for the shell. It spells options with their dashes, and for `doc` it calls a missing
// table a namespace.
func transferError(c *repl.Call, err error) error {
	name := message.Quote(c.Args[1].Text)
	if c.Verb.Name == "doc" && strings.HasPrefix(err.Error(), "table "+name+" does not exist;") {
		return message.Errorf(message.Missing, "namespace %s does not exist; run `ns ls` to list the namespaces, or `ns add` to create one", name)
	}
	return message.Errorf(message.CodeOf(err), "%s", spellOptions(err.Error()))
}

// exportFormat takes the format from --format, or else from the file's extension. "" selects the default.
func exportFormat(c *repl.Call, file string) (string, error) {
	if w, ok := c.Option("--format"); ok {
		return w.Text, nil
	}
	switch extension := strings.ToLower(filepath.Ext(file)); extension {
	case ".csv":
		return transfer.CSV, nil
	case ".jsonl", ".ndjson", ".json":
		return transfer.JSONLines, nil
	case ".tsv", ".xls", ".xlsx", ".ods", ".gz", ".zip", ".zst": // the name would promise a format that the file does not have
		advice := "end the name with .csv or .jsonl, or add `--format csv` to write CSV under this name"
		if c.Verb.Name == "doc" {
			advice = "end the name with .jsonl, or add `--format jsonl` to write JSON Lines under this name"
		}
		return "", message.Errorf(message.InvalidArgument, "cannot write a %s file; %s", extension, advice)
	}
	return "", nil
}

// withSnapshot returns a context that reads from the snapshot that w names.
func withSnapshot(s *repl.Shell, c *repl.Call, w repl.Word) (context.Context, error) {
	snapshot, err := lastsnapshot.Find(s, c, heap(s), w)
	if err != nil {
		return nil, err
	}

	reader, err := heap(s).Past(c.Ctx, snapshot.ID)
	if err != nil {
		return nil, err
	}
	return client.WithPast(c.Ctx, reader), nil
}

// ExportTable is `kv export` and `doc export`.
func ExportTable(s *repl.Shell, c *repl.Call) (repl.Result, error) {
	name := c.Args[1].Text
	file := c.Args[2].Text
	container, row, err := transferNouns(s, c)
	if err != nil {
		return repl.Result{}, err
	}

	o := client.ExportOptions{Timeout: s.Timeout, Progress: func(text string) { c.Progress.Set("%s", text) }}
	if o.Format, err = exportFormat(c, file); err != nil {
		return repl.Result{}, err
	}
	ctx := c.Ctx
	if w, ok := c.Option("--snapshot"); ok {
		if ctx, err = withSnapshot(s, c, w); err != nil {
			return repl.Result{}, err
		}
	}

	var e client.Exported
	write := func(w io.Writer) (err error) {
		e, err = heap(s).ExportTable(ctx, name, w, o)
		return err
	}
	if err := s.SaveFile(file, userfile.Options{Sync: true}, write); err != nil {
		return repl.Result{}, transferError(c, err)
	}

	done := fmt.Sprintf("exported %s from %s", plural.Count(e.Keys, row), name)
	if userfile.IsStdout(file) {
		s.Console.Say("", done)
		return repl.Result{Printed: true, PrintedJSON: true}, nil // standard output has the file, so the shell must print nothing more
	}
	return repl.Result{
		Text: fmt.Sprintf("%s to %s (%s)\n", done, format.Escape(file, false), message.RoughSize(e.Bytes)),
		Fields: []repl.Field{
			{container, name},
			{"file", file},
			{"format", e.Format},
			{row + "s", e.Keys},
			{"bytes", e.Bytes},
		},
	}, nil
}

// importOptions converts the options of `kv import` and `doc import`.
func importOptions(s *repl.Shell, c *repl.Call) client.ImportOptions {
	option := func(name string) string {
		w, _ := c.Option(name)
		return w.Text
	}
	o := client.ImportOptions{
		Create:    c.Flag("--create"),
		Decimal:   option("--decimal"),
		Encoding:  option("--encoding"),
		Expires:   option("--expires"),
		Delimiter: option("--delimiter"),
		Quote:     option("--quote"),
		Header:    option("--header"),
		Comment:   option("--comment"),
		Timeout:   s.Timeout,
		Progress:  func(text string) { c.Progress.Set("%s", text) },
	}

	if w, ok := c.Option("--key"); ok {
		o.Key = strings.Split(w.Text, ",")
	}
	if w, ok := c.Option("--null"); ok {
		o.Null = strings.Split(w.Text, ",")
	}
	if s.Ask != nil && !s.Yes { // there is a user to ask if the file can be read in several ways
		o.Ask = func(q *client.ImportQuestion) (string, error) { return askAboutFile(s, c, q) }
	}
	return o
}

// ImportTable is `kv import` and `doc import`.
func ImportTable(s *repl.Shell, c *repl.Call) (repl.Result, error) {
	name := c.Args[1].Text
	file := c.Args[2].Text
	container, row, err := transferNouns(s, c)
	if err != nil {
		return repl.Result{}, err
	}
	o := importOptions(s, c)

	example := c.FullName() + " " + name + " -" // for error messages about standard input
	in, closeInput, err := s.OpenStream(c, file, c.Args[2].Quoted, "the rows", example)
	if err != nil {
		return repl.Result{}, err
	}
	defer closeInput()
	x, err := heap(s).ImportTable(c.Ctx, name, in, o)
	if err != nil {
		return repl.Result{}, transferError(c, err)
	}

	r := repl.Result{
		Text: fmt.Sprintf("imported %s into %s\n", plural.Count(x.Keys, row), name),
		Fields: []repl.Field{
			{container, name},
			{"file", file},
			{row + "s", x.Keys},
			{"expired", x.Expired},
			{"skipped", x.Skipped},
			{"converted", x.Converted},
		},
	}
	if t := x.Created; t != nil { // --create has made the table
		created := fmt.Sprintf("created table %s with key type %s and value type %s", name, t.Key, t.Types[0])
		r.Text = format.Escape(created, false) + "\n" + r.Text
		r.Fields = append(r.Fields, repl.Field{"created", t})
	}
	r.Fields = append(r.Fields, repl.Field{"replaced", x.Replaced}) // last, so that the CSV columns of earlier releases keep their places

	// JSON output prints no notes, so it gets their contents as fields. Reading says how the file was interpreted.
	if s.Output == "json" && x.Reading.Format != "" {
		r.Fields = append(r.Fields, repl.Field{"reading", x.Reading})
	}
	x.Notes = format.Map(x.Notes, spellOptions)
	if s.Output == "json" && len(x.Notes) > 0 {
		r.Fields = append(r.Fields, repl.Field{"notes", x.Notes})
	}
	r.Note = importNote(x, row)
	return r, nil
}

// importNote describes how a file was read and what the import did. row is the noun for what was imported.
func importNote(x client.Imported, row string) string {
	lines := []string{"replaced " + plural.Count(x.Replaced, "existing "+row)}
	if x.Reading.Format != "" && row != "document" {
		skipped := plural.Count(x.Skipped, "line")
		converted := plural.Count(x.Converted, "cell")
		lines = append(lines, fmt.Sprintf("read as %s; %s skipped, %s converted", x.Reading, skipped, converted))
	}

	for _, note := range x.Notes {
		if !strings.HasPrefix(note, "warning: ") {
			note = "note: " + note
		}
		lines = append(lines, note)
	}
	if x.Expired > 0 {
		lines = append(lines, fmt.Sprintf("note: skipped %s that had already expired", plural.Count(x.Expired, "row")))
	}
	return strings.Join(lines, "\n")
}

// askAboutFile lets the user pick one of the ways to read a file.
func askAboutFile(s *repl.Shell, c *repl.Call, q *client.ImportQuestion) (string, error) {
	c.Progress.Pause()
	defer c.Progress.Resume()

	s.Console.Say(format.Yellow, q.Problem)
	for i, choice := range q.Choices {
		s.Console.Say("", fmt.Sprintf("  %d) %s (--%s %s)", i+1, choice.Meaning, q.Option, tablefile.Argument(choice.Value)))
	}

	for {
		answer, err := s.Ask("Type a number, or press Enter to cancel: ")
		answer = strings.TrimSpace(answer)
		if err != nil || answer == "" {
			s.Decline() // discards the commands that the user had already entered after this one
			return "", message.Errorf(message.Canceled, "canceled")
		}
		for i, choice := range q.Choices {
			if answer == strconv.Itoa(i+1) || strings.EqualFold(answer, choice.Value) {
				return choice.Value, nil
			}
		}
	}
}
