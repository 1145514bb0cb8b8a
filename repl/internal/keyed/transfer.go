package keyed

import (
	"fmt"
	"io"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"dmalloc/client"
	"dmalloc/client/transfer"
	"dmalloc/internal/core/tables/tablefile"
	"dmalloc/message"
	"dmalloc/repl"
	"dmalloc/repl/internal/format"
	"dmalloc/repl/internal/userfile"
)

// transferred returns the words for what `kv` or `doc` transfers. It refuses a name that belongs to the other command.
func transferred(s *repl.Shell, c *repl.Call) (container, row string, err error) {
	name := c.Args[1].Text
	t := s.QuickTable(c, name)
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

func spellOptions(text string) string { return tablefile.SpellOptions(text, "the option --$1") }

// transferError spells the options in an error as the shell does.
func transferError(c *repl.Call, err error) error {
	if name := message.Quote(c.Args[1].Text); c.Verb.Name == "doc" && strings.HasPrefix(err.Error(), "table "+name+" does not exist;") {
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
	case ".tsv", ".xls", ".xlsx", ".ods", ".gz", ".zip", ".zst":
		advice := "end the name with .csv or .jsonl, or add `--format csv` to write CSV under this name"
		if c.Verb.Name == "doc" {
			advice = "end the name with .jsonl, or add `--format jsonl` to write JSON Lines under this name"
		}
		return "", message.Errorf(message.InvalidArgument, "cannot write a %s file; %s", extension, advice)
	}
	return "", nil
}

// ExportTable is `kv export` and `doc export`.
func ExportTable(s *repl.Shell, c *repl.Call) (repl.Result, error) {
	name, file, ctx := c.Args[1].Text, c.Args[2].Text, c.Ctx
	container, row, err := transferred(s, c)
	if err != nil {
		return repl.Result{}, err
	}
	o := client.ExportOptions{Timeout: s.Timeout, Progress: func(text string) { c.Progress.Set("%s", text) }}
	if o.Format, err = exportFormat(c, file); err != nil {
		return repl.Result{}, err
	}
	if w, ok := c.Option("--snapshot"); ok {
		if err := s.CheckSnapshotWord(w); err != nil {
			return repl.Result{}, err
		}
		once, cancel := c.RequestContext()
		defer cancel()
		x, err := heap(s).FindSnapshot(once, w.Text)
		if err != nil {
			return repl.Result{}, err
		}
		past, err := heap(s).Past(ctx, x.ID)
		if err != nil {
			return repl.Result{}, err
		}
		ctx = client.WithPast(ctx, past)
	}
	var e client.Exported
	write := func(w io.Writer) (err error) {
		e, err = heap(s).ExportTable(ctx, name, w, o)
		return err
	}
	piped := file == repl.Stdio && !c.Args[2].Quoted
	if piped {
		err = s.WriteOutput(write)
	} else {
		err = userfile.ReplaceSynced(file, write)
	}
	if err != nil {
		return repl.Result{}, transferError(c, err)
	}
	done := fmt.Sprintf("exported %s from %s", format.Count(int(e.Keys), row), name)
	if piped {
		s.Console.Say("", done)
		return repl.Result{Printed: true, PrintedJSON: true}, nil
	}
	return repl.Result{Text: fmt.Sprintf("%s to %s (%s)\n", done, format.Escape(file, false), message.RoughSize(e.Bytes)),
		Fields: []repl.Field{{container, name}, {"file", file}, {"format", e.Format}, {row + "s", e.Keys}, {"bytes", e.Bytes}}}, nil
}

// ImportTable is `kv import` and `doc import`.
func ImportTable(s *repl.Shell, c *repl.Call) (repl.Result, error) {
	name, file := c.Args[1].Text, c.Args[2].Text
	container, row, err := transferred(s, c)
	if err != nil {
		return repl.Result{}, err
	}
	option := func(name string) string { w, _ := c.Option(name); return w.Text }
	o := client.ImportOptions{Create: c.Flag("--create"), Decimal: option("--decimal"), Encoding: option("--encoding"), Expires: option("--expires"),
		Delimiter: option("--delimiter"), Quote: option("--quote"), Header: option("--header"), Comment: option("--comment"),
		Timeout: s.Timeout, Progress: func(text string) { c.Progress.Set("%s", text) }}
	if w, ok := c.Option("--key"); ok {
		o.Key = strings.Split(w.Text, ",")
	}
	if w, ok := c.Option("--null"); ok {
		o.Null = strings.Split(w.Text, ",")
	}
	if s.Ask != nil && !s.Yes {
		o.Ask = func(q *client.ImportQuestion) (string, error) { return askAboutFile(s, c, q) }
	}
	from, done, err := s.OpenStream(c, file, c.Args[2].Quoted, "the rows", c.FullName()+" "+name+" -")
	if err != nil {
		return repl.Result{}, err
	}
	defer done()
	x, err := heap(s).ImportTable(c.Ctx, name, from, o)
	if err != nil {
		return repl.Result{}, transferError(c, err)
	}
	r := repl.Result{Text: fmt.Sprintf("imported %s into %s\n", format.Count(int(x.Keys), row), name),
		Fields: []repl.Field{{container, name}, {"file", file}, {row + "s", x.Keys}, {"expired", x.Expired},
			{"skipped", x.Skipped}, {"converted", x.Converted}}}
	if t := x.Created; t != nil {
		r.Text = format.Escape(fmt.Sprintf("created table %s with key type %s and value type %s", name, t.Key, t.Types[0]), false) + "\n" + r.Text
		r.Fields = append(r.Fields, repl.Field{"created", t})
	}
	r.Fields = append(r.Fields, repl.Field{"replaced", x.Replaced}) // after the released columns of CSV
	if s.Output == "json" && x.Reading.Format != "" {
		r.Fields = append(r.Fields, repl.Field{"reading", x.Reading})
	}
	if x.Notes = format.Map(x.Notes, spellOptions); s.Output == "json" && len(x.Notes) > 0 { // which prints no notes
		r.Fields = append(r.Fields, repl.Field{"notes", x.Notes})
	}
	if x.Expired > 0 {
		x.Notes = append(x.Notes, fmt.Sprintf("skipped %s that had already expired", format.Count(int(x.Expired), "row")))
	}
	lines := format.Map(x.Notes, func(note string) string {
		if strings.HasPrefix(note, "warning: ") {
			return note
		}
		return "note: " + note
	})
	if x.Reading.Format != "" && row != "document" {
		lines = slices.Insert(lines, 0, fmt.Sprintf("read as %s; %s skipped, %s converted", x.Reading, format.Count(int(x.Skipped), "line"), format.Count(int(x.Converted), "cell")))
	}
	r.Note = strings.Join(slices.Insert(lines, 0, "replaced "+format.Count(int(x.Replaced), "existing "+row)), "\n")
	return r, nil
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
		if answer = strings.TrimSpace(answer); err != nil || answer == "" {
			s.Decline()
			return "", message.Errorf(message.Canceled, "canceled")
		}
		for i, choice := range q.Choices {
			if answer == strconv.Itoa(i+1) || strings.EqualFold(answer, choice.Value) {
				return choice.Value, nil
			}
		}
	}
}
