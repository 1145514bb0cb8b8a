package repl

import (
	"fmt"
	"io"
	"path/filepath"
	"strconv"
	"strings"

	"dmalloc/client"
	"dmalloc/client/transfer"
	"dmalloc/message"
	"dmalloc/repl/internal/format"
	"dmalloc/repl/internal/userfile"
)

// transferred returns the words for what `kv` or `doc` transfers. It refuses a name that belongs to the other command.
func (s *Shell) transferred(c *call) (container, row string, err error) {
	name := c.args[1].text
	t := s.tableNow(c, name)
	switch {
	case c.verb.name == "kv" && t != nil && t.Pager != nil:
		err = message.Errorf(message.InvalidArgument, "%s is a document namespace, not a table; use `doc %s`", name, c.args[0].text)
	case c.verb.name == "kv":
		return "table", "key", nil
	case t != nil && t.Pager == nil:
		err = message.Errorf(message.InvalidArgument, "%s is a table, not a document namespace; use `kv %s`", name, c.args[0].text)
	}
	return "namespace", "document", err
}

var optionNames = strings.NewReplacer(`the option "key"`, "the option --key", `the option "create"`, "the option --create",
	`the option "decimal"`, "the option --decimal", `the option "encoding"`, "the option --encoding")

// transferError spells the options in an error as the shell does.
func transferError(c *call, err error) error {
	if name := message.Quote(c.args[1].text); c.verb.name == "doc" && strings.HasPrefix(err.Error(), "table "+name+" does not exist;") {
		return message.Errorf(message.Missing, "namespace %s does not exist; run `ns ls` to list the namespaces, or `ns add` to create one", name)
	}
	return message.Errorf(message.CodeOf(err), "%s", optionNames.Replace(err.Error()))
}

// exportFormat takes the format from --format, or else from the file's extension. "" selects the default.
func exportFormat(c *call, file string) (string, error) {
	if w, ok := c.option("--format"); ok {
		return w.text, nil
	}
	switch extension := strings.ToLower(filepath.Ext(file)); extension {
	case ".csv":
		return transfer.CSV, nil
	case ".jsonl", ".ndjson", ".json":
		return transfer.JSONLines, nil
	case ".tsv", ".xls", ".xlsx", ".ods", ".gz", ".zip", ".zst":
		advice := "end the name with .csv or .jsonl, or add `--format csv` to write CSV under this name"
		if c.verb.name == "doc" {
			advice = "end the name with .jsonl, or add `--format jsonl` to write JSON Lines under this name"
		}
		return "", message.Errorf(message.InvalidArgument, "cannot write a %s file; %s", extension, advice)
	}
	return "", nil
}

// exportTable is `kv export` and `doc export`.
func (s *Shell) exportTable(c *call) (result, error) {
	name, file, ctx := c.args[1].text, c.args[2].text, c.ctx
	container, row, err := s.transferred(c)
	if err != nil {
		return result{}, err
	}
	o := client.ExportOptions{Timeout: s.timeout, Progress: func(text string) { c.meter.set("%s", text) }}
	if o.Format, err = exportFormat(c, file); err != nil {
		return result{}, err
	}
	if w, ok := c.option("--snapshot"); ok {
		once, cancel := c.once()
		defer cancel()
		x, err := s.keyedHeap().FindSnapshot(once, w.text)
		if err != nil {
			return result{}, err
		}
		past, err := s.keyedHeap().Past(ctx, x.ID)
		if err != nil {
			return result{}, err
		}
		ctx = client.WithPast(ctx, past)
	}
	var e client.Exported
	write := func(w io.Writer) (err error) {
		e, err = s.keyedHeap().ExportTable(ctx, name, w, o)
		return err
	}
	piped := file == thePipe && !c.args[2].quoted
	if piped {
		err = s.writeOutput(write)
	} else {
		err = userfile.ReplaceSynced(file, write)
	}
	if err != nil {
		return result{}, transferError(c, err)
	}
	done := fmt.Sprintf("exported %s from %s", format.Count(int(e.Keys), row), name)
	if piped {
		s.con.say("", done)
		return result{printed: true, apart: true}, nil
	}
	return result{text: fmt.Sprintf("%s to %s (%s)\n", done, format.Escape(file, false), message.RoughSize(e.Bytes)),
		fields: []field{{container, name}, {"file", file}, {"format", e.Format}, {row + "s", e.Keys}, {"bytes", e.Bytes}}}, nil
}

// importTable is `kv import` and `doc import`.
func (s *Shell) importTable(c *call) (result, error) {
	name, file := c.args[1].text, c.args[2].text
	container, row, err := s.transferred(c)
	if err != nil {
		return result{}, err
	}
	decimal, _ := c.option("--decimal")
	encoding, _ := c.option("--encoding")
	o := client.ImportOptions{Create: c.flag("--create"), Decimal: decimal.text, Encoding: encoding.text,
		Timeout: s.timeout, Progress: func(text string) { c.meter.set("%s", text) }}
	if w, ok := c.option("--key"); ok {
		o.Key = strings.Split(w.text, ",")
	}
	if s.ask != nil && !s.yes {
		o.Ask = func(q *client.ImportQuestion) (string, error) { return s.askAboutFile(c, q) }
	}
	from, done, err := s.openStream(c, file, c.args[2].quoted, "the rows", c.fullName()+" "+name+" -")
	if err != nil {
		return result{}, err
	}
	defer done()
	x, err := s.keyedHeap().ImportTable(c.ctx, name, from, o)
	if err != nil {
		return result{}, transferError(c, err)
	}
	r := result{text: fmt.Sprintf("imported %s into %s\n", format.Count(int(x.Keys), row), name),
		fields: []field{{container, name}, {"file", file}, {row + "s", x.Keys}, {"expired", x.Expired}}}
	if t := x.Created; t != nil {
		r.text = format.Escape(fmt.Sprintf("created table %s with key type %s and value type %s", name, t.Key, t.Types[0]), false) + "\n" + r.text
		r.fields = append(r.fields, field{"created", t})
	}
	if s.output == "json" && x.Notes != nil { // which prints no notes
		r.fields = append(r.fields, field{"notes", x.Notes})
	}
	if x.Expired > 0 {
		x.Notes = append(x.Notes, fmt.Sprintf("skipped %s that had already expired", format.Count(int(x.Expired), "row")))
	}
	r.note = strings.Join(format.Map(x.Notes, func(note string) string { return "note: " + note }), "\n")
	return r, nil
}

// askAboutFile lets the user pick one of the ways to read a file.
func (s *Shell) askAboutFile(c *call, q *client.ImportQuestion) (string, error) {
	c.meter.pause()
	defer c.meter.resume()
	s.con.say(format.Yellow, q.Problem)
	for i, choice := range q.Choices {
		s.con.say("", fmt.Sprintf("  %d) %s (--%s %s)", i+1, choice.Meaning, q.Option, choice.Value))
	}
	for {
		answer, err := s.ask("Type a number, or press Enter to cancel: ")
		if answer = strings.TrimSpace(answer); err != nil || answer == "" {
			return "", message.Errorf(message.Canceled, "canceled")
		}
		for i, choice := range q.Choices {
			if answer == strconv.Itoa(i+1) || strings.EqualFold(answer, choice.Value) {
				return choice.Value, nil
			}
		}
	}
}
