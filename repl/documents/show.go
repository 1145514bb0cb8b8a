package documents

import (
	"bytes"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"dmalloc/client"
	"dmalloc/internal/core/plural"
	"dmalloc/message"
	"dmalloc/repl"
	"dmalloc/repl/internal/format"
)

const (
	randomIDLength = 12  // length of a generated ID
	minIDLength    = 4   // its shortest abbreviation
	maxColumns     = 8   // limits the fields that are shown as columns
	maxWalked      = 256 // limits the documents that one `doc walk` prints

	// randomIDAlphabet has the characters of a generated ID. shortIDs recognizes such an ID by them and by its length.
	randomIDAlphabet = "abcdefghijklmnopqrstuvwxyz234567"
)

// shortIDs returns the entry IDs for display. It abbreviates generated IDs to a unique prefix.
func shortIDs(d *client.Document) []string {
	all := format.Map(d.Entries, func(e client.DocumentEntry) string { return e.ID })
	sorted := slices.Sorted(slices.Values(all))
	short := make(map[string]string, len(all))
	for i, id := range sorted {
		short[id] = id
		generated := len(id) == randomIDLength && strings.Trim(id, randomIDAlphabet) == ""
		if !generated {
			continue
		}

		// In sorted order, the IDs that share the longest prefix with this one are its neighbors.
		n := minIDLength
		for _, j := range []int{i - 1, i + 1} {
			if j >= 0 && j < len(sorted) {
				n = max(n, commonPrefixLength(id, sorted[j])+1)
			}
		}
		short[id] = id[:min(n, len(id))]
	}

	for i, id := range all {
		all[i] = short[id]
	}
	return all
}

// commonPrefixLength returns the length of the common prefix in bytes.
func commonPrefixLength(a, b string) (n int) {
	for n < min(len(a), len(b)) && a[n] == b[n] {
		n++
	}
	return n
}

// member is a field of an entry, formatted for display: a string without quotes, and any other value as JSON.
type member struct{ name, value string }

// membersOf returns the fields of an entry in their stored order, or nil if it has no valid body.
func membersOf(e client.DocumentEntry) (all []member) {
	d := json.NewDecoder(bytes.NewReader(e.Body))
	if _, err := d.Token(); err != nil { // skip the opening brace
		return nil // the entry has no body
	}
	for d.More() {
		name, err := d.Token()
		if err != nil {
			return nil
		}
		var value json.RawMessage
		if err := d.Decode(&value); err != nil {
			return nil
		}

		text := string(value)
		if value[0] == '"' {
			_ = json.Unmarshal(value, &text)
		}
		all = append(all, member{fmt.Sprint(name), text})
	}
	return all
}

// commonFields returns the field names of the entries if they are uniform enough to be columns, and otherwise nil.
func commonFields(d *client.Document) (names []string) {
	cells := 0
	for _, e := range d.Entries {
		for _, m := range membersOf(e) {
			cells++
			if slices.Contains(names, m.name) {
				continue
			}
			names = append(names, m.name)
			if len(names) > maxColumns {
				return nil
			}
		}
	}

	mostlyEmpty := 2*cells < len(names)*len(d.Entries)
	if mostlyEmpty {
		return nil
	}
	return names
}

// showDocument formats a document with one row for each entry, including its position and ID. It returns "" for JSON and CSV
// output, which do not use the text.
func showDocument(s *repl.Shell, d *client.Document) (string, error) {
	if len(d.Entries) == 0 || s.Output != "table" {
		return "", nil
	}

	// The columns are the position, the ID, and then either the common fields or the whole entry.
	const firstField = 2
	names := commonFields(d)
	ids := shortIDs(d)
	columns := append([]string{"at", "id"}, names...)
	if names == nil {
		columns = append(columns, "entry")
	}

	rows := make([][]string, len(d.Entries))
	for i, e := range d.Entries {
		row := make([]string, len(columns))
		row[0] = fmt.Sprintf("@%d", i)
		row[1] = ids[i]
		for _, m := range membersOf(e) {
			if at := slices.Index(names, m.name); at >= 0 {
				row[firstField+at] = m.value
			}
		}
		if names == nil {
			row[firstField] = string(e.Body)
			if row[firstField] == "" {
				row[firstField] = "{}"
			}
		}
		rows[i] = row
	}

	var b strings.Builder
	rightAligned := []bool{true} // only the first column
	err := format.WriteTable(&b, columns, rows, rightAligned, s.Console.Width(), func(column, cell string) string {
		switch {
		case !s.Console.Colors(): // the cell stays as it is
		case column == "": // the header
			return format.Bold + cell + format.Reset
		case column == "at" || column == "id":
			return format.Gray + cell + format.Reset
		}
		return cell
	})
	return b.String(), err
}

// documentRows are the entries for CSV, whose columns are the same for all documents.
func documentRows(d *client.Document) (columns []string, rows [][]string) {
	for i, e := range d.Entries {
		rows = append(rows, []string{fmt.Sprint(i), e.ID, e.Sig, string(e.Body)})
	}
	return []string{"at", "id", "sig", "entry"}, rows
}

// walkDocuments is `doc walk`. It prints a document and follows its next links.
func walkDocuments(s *repl.Shell, c *repl.Call) (repl.Result, error) {
	type page struct {
		Name     string           `json:"name"`
		Rev      string           `json:"rev"`
		Hash     string           `json:"hash"`
		Document *client.Document `json:"document"`
	}
	var (
		all  []page
		r    = repl.Result{Columns: []string{"document", "at", "id", "sig", "entry"}}
		text strings.Builder
		seen = map[string]bool{}
		name = c.Args[1].Text
	)
	ns, _, _ := strings.Cut(name, "/")

	for name != "" {
		ctx, cancel := c.RequestContext()
		d, rev, err := s.Heap.Document(ctx, name)
		cancel()
		if message.CodeOf(err) == message.Missing && len(all) > 0 { // only a missing first document is an error
			r.Note = fmt.Sprintf("broken link: %s links to %s, which does not exist", all[len(all)-1].Name, name)
			break
		}
		if err != nil {
			return repl.Result{}, err
		}

		all = append(all, page{name, format.Plain(rev), client.DocumentHash(d), d})
		seen[name] = true
		_, rows := documentRows(d)
		for _, row := range rows {
			r.Rows = append(r.Rows, append([]string{name}, row...))
		}
		table, err := showDocument(s, d)
		if err != nil {
			return repl.Result{}, err
		}
		heading := s.Paint("", format.Escape(name, false)) // colored like a table's header
		fmt.Fprintf(&text, "%s: %s\n%s", heading, plural.Count(len(d.Entries), "entry"), table)

		if d.Next == "" {
			break
		}
		name = ns + "/" + d.Next
		if seen[name] {
			r.Note = fmt.Sprintf("the list has a cycle: %s links back to %s", all[len(all)-1].Name, name)
			break
		}
		if len(all) == maxWalked {
			r.Note = "for more, run: doc walk " + repl.QuoteWord(name)
			break
		}
	}

	r.Text = text.String()
	r.Styled = true // Text has colors of its own, and is already escaped
	r.Fields = []repl.Field{{"documents", all}}
	return r, nil
}
