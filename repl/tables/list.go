package tables

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"dmalloc/client"
	"dmalloc/internal/core/plural"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
	"dmalloc/repl"
	"dmalloc/repl/internal/format"
	"dmalloc/repl/internal/keyed"
)

// keyPrefix returns the value of --prefix, or "" without it.
func keyPrefix(c *repl.Call) (string, error) {
	w, _ := c.Option("--prefix")
	if w.IsPattern() {
		return "", c.NoPatterns(w, "--prefix already matches all keys that begin with it, so omit the *")
	}
	return w.Text, nil
}

// listKeys is `kv ls`. Without a table, it lists the tables.
func listKeys(s *repl.Shell, c *repl.Call) (repl.Result, error) {
	if len(c.Args) == 1 {
		return listTables(s, c)
	}

	name := c.Args[1].Text
	if len(c.Args) > 2 && c.Args[2].IsPattern() { // FromAndCount refuses it too, but cannot suggest --prefix
		return repl.Result{}, c.NoPatterns(c.Args[2], "to list the keys that begin with some text, use --prefix and omit the *")
	}
	from, limit, err := keyed.FromAndCount(c)
	if err != nil {
		return repl.Result{}, err
	}
	end, _ := c.Option("--end")
	if end.IsPattern() {
		return repl.Result{}, c.NoPatterns(end, "--end takes the key at which the listing stops, so omit the *")
	}
	q := client.TableQuery{End: end.Text, Values: c.Flag("--values")}
	if q.Prefix, err = keyPrefix(c); err != nil {
		return repl.Result{}, err
	}

	pages := keyed.Pages[client.TableRow]{
		Read: func(ctx context.Context, from string, limit int) ([]client.TableRow, string, error) {
			q.From = from
			q.Limit = limit
			return s.Heap.TableScan(ctx, name, q)
		},
		Bytes: func(x client.TableRow) int { return len(x.Key) + len(x.Value) + len(x.Bytes) },
	}
	rows, next, err := pages.Collect(c, from, limit)
	if err != nil {
		return repl.Result{}, err
	}
	r := keyTable(s, rows, q.Values)
	r.Fields = []repl.Field{{"table", name}, {"keys", format.NonNil(rows)}, {"next", next}}
	r.Failure = keyed.StoppedShort(len(rows), limit, next)

	// Repeat the options in the command that continues the listing.
	options := ""
	if q.Prefix != "" {
		r.Empty = "no keys begin with " + message.Quote(q.Prefix)
		options = " --prefix " + repl.QuoteWord(q.Prefix)
	}
	if q.End != "" {
		r.Empty = "no keys in this range"
		options = options + " --end " + repl.QuoteWord(q.End)
	}
	if q.Values {
		options += " --values"
	}
	if next != "" {
		command := "kv ls " + name
		if c.Verb.Name != "kv" { // `snap kv SNAPSHOT` has delegated to this function, and takes FROM as an option
			command = c.Verb.Name + " " + name + " --from"
		}
		r.Note = fmt.Sprintf("more keys follow; continue with `%s %s%s`", command, repl.QuoteWord(next), options)
	}
	return r, nil
}

// keyTable lays out the rows of a listing. values says that --values was given. Optional columns come last, so that existing
// scripts keep working. Table output has a column for the time left if any key has a TTL. In other formats, the columns must not
// depend on the data, so they have the time left if and only if --values was given.
func keyTable(s *repl.Shell, rows []client.TableRow, values bool) repl.Result {
	r := repl.Result{
		Columns: []string{"key", "version", "size"},
		Right:   []bool{false, true, true},
		Show:    s.SizeColumn(),
		Empty:   "no keys",
	}
	expiring := slices.ContainsFunc(rows, func(x client.TableRow) bool { return x.LeftMS != 0 })
	onScreen := s.Output == "table"
	switch {
	case onScreen && expiring:
		r.Columns = append(r.Columns, "expires")
		r.Right = append(r.Right, false)
	case !onScreen && values:
		r.Columns = append(r.Columns, "ms_left")
		r.Right = append(r.Right, true)
	}
	if values {
		r.Columns = append(r.Columns, "value")
		r.Right = append(r.Right, false)
	}

	for _, x := range rows {
		cells := []string{x.Key, format.Plain(x.Version), format.Plain(x.Size)}
		switch {
		case onScreen && expiring:
			cells = append(cells, strings.TrimPrefix(expiresIn("", x), "expires "))
		case !onScreen && values && x.LeftMS != 0:
			cells = append(cells, format.Plain(x.LeftMS))
		case !onScreen && values:
			cells = append(cells, "")
		}
		switch {
		case values && onScreen:
			cells = append(cells, valuePreview(x))
		case values:
			cells = append(cells, string(x.Value))
		}
		r.Rows = append(r.Rows, cells)
	}
	return r
}

// previewRunes is how much of a value a table on the screen shows. `kv get`, JSON and CSV have all of it.
const previewRunes = 200

// valuePreview returns a short, printable form of a value.
func valuePreview(x client.TableRow) string {
	value := string(x.Value)
	switch {
	case x.Value == nil: // a listing omits a value that is stored in chunks
		return "(a large file)"
	case x.Bytes != nil && !format.Printable(string(x.Bytes), true): // Bytes is set for a value of the type bytes
		return "(binary)"
	case x.Bytes != nil:
		value = string(x.Bytes)
	}
	if short := fmt.Sprintf("%.*s", previewRunes, value); short != value {
		return short + "…"
	}
	return value
}

// countKeys is `kv count`.
func countKeys(s *repl.Shell, c *repl.Call) (repl.Result, error) {
	name := c.Args[1].Text
	prefix, err := keyPrefix(c)
	if err != nil {
		return repl.Result{}, err
	}
	n, err := heap(s).TableCount(wait.WithProgress(c.Ctx, c.Progress.Set), name, prefix)
	if err != nil {
		return repl.Result{}, err
	}
	return repl.Result{Text: format.Plain(n) + "\n", Fields: []repl.Field{{"table", name}, {"prefix", prefix}, {"count", n}}}, nil
}

// removePrefix is `kv rm TABLE --prefix PREFIX`.
func removePrefix(s *repl.Shell, c *repl.Call) (repl.Result, error) {
	name := c.Args[1].Text
	prefix, err := keyPrefix(c)
	if err != nil {
		return repl.Result{}, err
	}

	// Count the keys only if the user will be asked. With an empty prefix, skip the question: TableRemovePrefix refuses it
	// below.
	if s.Asks(c) && prefix != "" {
		n, err := heap(s).TableCount(c.Ctx, name, prefix)
		if err == nil && n > 0 {
			warning := fmt.Sprintf("This deletes %s with the prefix %s from table %s.",
				plural.Count(n, "key"), message.Quote(prefix), name)
			err = s.Confirm(c, warning)
		}
		if err != nil || n == 0 { // the count has failed, the user has declined, or there is nothing to remove
			return removedKeys(name, prefix, 0), err
		}
	}

	n, err := heap(s).TableRemovePrefix(wait.WithProgress(c.Ctx, c.Progress.Set), name, prefix)
	return removedKeys(name, prefix, n), err
}

func removedKeys(table, prefix string, n uint64) repl.Result {
	return repl.Result{
		Text:   fmt.Sprintf("removed %s from %s\n", plural.Count(n, "key"), table),
		Fields: []repl.Field{{"table", table}, {"prefix", prefix}, {"removed", n}},
	}
}
