package repl

import (
	"fmt"
	"slices"
	"strings"

	"dmalloc/client"
	"dmalloc/message"
	"dmalloc/repl/internal/format"
)

// keyPrefix returns the value of --prefix, or "" without it.
func (c *call) keyPrefix() (string, error) {
	w, _ := c.option("--prefix")
	if w.isPattern() {
		return "", c.noPatterns(w, "--prefix already matches all keys that begin with it, so omit the *")
	}
	return w.text, nil
}

func (s *Shell) listKeys(c *call) (result, error) {
	name := c.args[1].text
	if len(c.args) > 2 && c.args[2].isPattern() {
		return result{}, c.noPatterns(c.args[2], "to list the keys that begin with some text, use --prefix and omit the *")
	}
	from, most, err := c.fromAndCount()
	if err != nil {
		return result{}, err
	}
	q := client.TableQuery{From: from, Limit: min(most, client.MaxTableList), Values: c.flag("--values")}
	if q.Prefix, err = c.keyPrefix(); err != nil {
		return result{}, err
	}
	ctx, cancel := c.once()
	defer cancel()
	rows, next, err := s.heap.TableScan(ctx, name, q)
	if err != nil {
		return result{}, err
	}
	r := s.keyTable(rows, q.Values)
	r.fields = []field{{"table", name}, {"keys", format.NonNil(rows)}, {"next", next}}
	options := ""
	if q.Prefix != "" {
		r.empty, options = "no keys begin with "+message.Quote(q.Prefix), " --prefix "+quoted(q.Prefix)
	}
	if q.Values {
		options += " --values"
	}
	if next != "" {
		r.note = fmt.Sprintf("more keys follow; continue with `kv ls %s %s%s`", name, quoted(next), options)
	}
	return r, nil
}

// keyTable lays out the rows of a listing. The released columns come first. The time left has a column only with the values or, on
// a screen, if a key expires, so that a script always gets the same columns from the same command.
func (s *Shell) keyTable(rows []client.TableRow, values bool) result {
	r := result{columns: []string{"key", "version", "size"}, right: []bool{false, true, true}, show: s.sizeColumn(), empty: "no keys"}
	expiring := slices.ContainsFunc(rows, func(x client.TableRow) bool { return x.LeftMS != 0 })
	onScreen := s.output == "table"
	switch {
	case onScreen && expiring:
		r.columns, r.right = append(r.columns, "expires"), append(r.right, false)
	case !onScreen && values:
		r.columns, r.right = append(r.columns, "ms_left"), append(r.right, true)
	}
	if values {
		r.columns, r.right = append(r.columns, "value"), append(r.right, false)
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
		r.rows = append(r.rows, cells)
	}
	return r
}

// previewRunes is how much of a value a table on the screen shows. `kv get`, JSON and CSV have all of it.
const previewRunes = 200

func valuePreview(x client.TableRow) string {
	value := string(x.Value)
	switch {
	case x.Value == nil:
		return "(a large file)"
	case x.Bytes != nil && !format.Printable(string(x.Bytes), true):
		return "(binary)"
	case x.Bytes != nil:
		value = string(x.Bytes)
	}
	if short := fmt.Sprintf("%.*s", previewRunes, value); short != value {
		return short + "…"
	}
	return value
}

func (s *Shell) countKeys(c *call) (result, error) {
	name := c.args[1].text
	prefix, err := c.keyPrefix()
	if err != nil {
		return result{}, err
	}
	n, err := s.tablesHeap().TableCount(c.ctx, name, prefix)
	if err != nil {
		return result{}, err
	}
	return result{text: format.Plain(n) + "\n", fields: []field{{"table", name}, {"prefix", prefix}, {"count", n}}}, nil
}

// removePrefix is `kv rm TABLE --prefix PREFIX`.
func (s *Shell) removePrefix(c *call) (result, error) {
	name := c.args[1].text
	prefix, err := c.keyPrefix()
	if err != nil {
		return result{}, err
	}
	if s.asks(c) && prefix != "" { // the heap refuses an empty prefix
		n, err := s.tablesHeap().TableCount(c.ctx, name, prefix)
		if err == nil && n > 0 {
			err = s.confirm(c, fmt.Sprintf("This deletes %s with the prefix %s from table %s.", format.Count(int(n), "key"), message.Quote(prefix), name))
		}
		if err != nil || n == 0 {
			return removedKeys(name, prefix, 0), err
		}
	}
	n, err := s.tablesHeap().TableRemovePrefix(c.ctx, name, prefix)
	return removedKeys(name, prefix, n), err
}

func removedKeys(table, prefix string, n uint64) result {
	return result{text: fmt.Sprintf("removed %s from %s\n", format.Count(int(n), "key"), table), fields: []field{{"table", table}, {"prefix", prefix}, {"removed", n}}}
}
