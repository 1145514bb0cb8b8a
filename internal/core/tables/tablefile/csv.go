package tablefile

import (
	"cmp"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"dmalloc/internal/core/tables"
	"dmalloc/internal/core/tables/csvtext"
	"dmalloc/message"
)

// This file writes rows as CSV, and then converts the rows of a CSV file to rows of a table. A column belongs to the table, and
// a cell to the file. A variable called at is the index of a cell in the current row.
//
// Package csvtext writes single cells. TextCell quotes or escapes a text only as far as necessary. Its second argument says
// whether a blank cell will be read as blank text; otherwise that means a missing value, and blank text must be marked.
// LiteralCell always marks a text as such. CellText reverses both.

// appendHeader appends the line that names the columns.
func appendHeader(b []byte, columns []column) []byte {
	for _, c := range columns {
		cell := csvtext.TextCell(c.name, false)
		if c.name != strings.TrimSpace(c.name) { // a reader trims the names in a header
			cell = csvtext.LiteralCell(c.name)
		}
		b = append(b, cell...)
		b = append(b, ',')
	}
	return append(b[:len(b)-1], '\n') // in place of the last comma
}

// appendRecord appends a row as a line of CSV.
func appendRecord(b []byte, s Schema, columns []column, r Row) ([]byte, error) {
	key := []any{r.Key} // a content key is a single column of bytes
	value, err := s.Type.Export(r.Value)
	if err == nil && !s.Key.Content {
		key, err = s.Key.Decode(r.Key)
	}
	if err != nil {
		return nil, err
	}

	fields, _ := value.(map[string]any)
	for i, c := range columns {
		switch c.role {
		case keyPart:
			b = appendKeyCell(b, key[i], c.name, i == 0)
		case wholeValue:
			b, err = appendValueCell(b, c, value)
		case field:
			if v, present := fields[c.name]; present {
				b, err = appendValueCell(b, c, v)
			}
		case deadline:
			if r.Deadline != 0 {
				b = appendDeadline(b, r.Deadline)
			}
		}
		if err != nil {
			return nil, err
		}
		b = append(b, ',')
	}
	return append(b[:len(b)-1], '\n'), nil
}

// appendKeyCell writes a part of a key. A first cell never equals its column's name, and never begins with #, so that no row looks
// like the header or like a comment. Quotes also keep it from looking like the label of totals.
func appendKeyCell(b []byte, part any, name string, first bool) []byte {
	text, _ := part.(string)
	switch part := part.(type) {
	case int64:
		return strconv.AppendInt(b, part, 10)
	case []byte:
		text = hex.EncodeToString(part)
	}

	cell := csvtext.TextCell(text, false)
	switch {
	case first && text == name:
		cell = csvtext.LiteralCell(text)
	case first && (cell[0] == '#' || (cell[0] != '"' && isTotalsLabel(text))):
		cell = `"` + cell + `"`
	}
	return append(b, cell...)
}

// appendValueCell writes a field or a whole value. What is neither an integer nor unambiguous text is written as JSON.
func appendValueCell(b []byte, c column, v any) ([]byte, error) {
	switch v := v.(type) {
	case int64:
		return strconv.AppendInt(b, v, 10), nil
	case uint64:
		return strconv.AppendUint(b, v, 10), nil
	case string:
		// Quotes keep Infer from changing text such as 3.10 (TABLEFILE6). TextCell has already marked the text if it differs.
		if c.typ.Kind() == "text" && needsProtection(v) && csvtext.TextCell(v, true) == v {
			return append(b, `"`+v+`"`...), nil
		}
		if c.typ.Kind() != "any" {
			return append(b, csvtext.TextCell(v, !c.optional)...), nil
		}
		// Under the type any, text that would be read back as JSON or as a missing value needs JSON's quotes.
		if !csvtext.IsBlank(v) && !isJSONCell(v) {
			return append(b, csvtext.TextCell(v, false)...), nil
		}
	}
	text, err := csvtext.SafeJSON(v)
	return append(b, csvtext.Cell(text)...), err
}

// isJSONCell reports whether a cell of the type any is meant as JSON, and not as text.
func isJSONCell(s string) bool {
	s = strings.TrimSpace(s)
	if s != "" && strings.ContainsAny(s[:1], `{["`) {
		return true
	}
	return s == "TRUE" || s == "FALSE" || json.Valid([]byte(s))
}

// booleans are the words that spreadsheets and databases write for true and false.
var booleans = map[string]bool{
	"true": true, "t": true, "yes": true, "y": true, "1": true, "wahr": true, "vrai": true, "verdadero": true,
	"false": false, "f": false, "no": false, "n": false, "0": false, "falsch": false, "faux": false, "falso": false,
}

// csvReader converts the rows of a CSV file to rows of a table.
type csvReader struct {
	// records provides the current row: Cells has its texts, Spans says how each cell was written, and Start is its line. It
	// also has the header, the options, and converted, which counts cells for the Report.
	*records
	// layout provides the table's columns and, in at, the index of each column's cell.
	*layout
	schema  Schema
	numbers fileNumbers    // for each cell, what its numbers have shown about the decimal mark
	rows    int64          // the number of rows so far
	key     []any          // the columns of the current row's key
	fields  map[string]any // the fields of its value
}

// readCSV is Read for CSV.
func (f *File) readCSV(s Schema, each func(Row) error) (Report, error) {
	h, err := f.headerFor(s)
	if err != nil {
		return Report{}, err
	}
	l, err := matchHeader(h.Names, max(h.Line, 1), s, f.options)
	if err != nil {
		return Report{}, err
	}
	records, err := f.records(h, "checking the file")
	if err != nil {
		return Report{}, err
	}

	r := &csvReader{
		records: records,
		layout:  l,
		schema:  s,
		fields:  map[string]any{},
		numbers: newNumbers(f.options, h),
	}
	var label string // the first cell of the last row
	err = r.each(func() error {
		row, err := r.row()
		if err != nil {
			return err
		}
		label = r.Cells[0]
		return each(row)
	})
	if err != nil {
		return Report{}, err
	}

	// Add notes on what may surprise the user.
	notes := slices.Concat(f.notes, l.notes)
	if h.Line == 0 && f.header == nil { // the file has no header, and the table existed before
		notes = append(notes, "read the cells in the order "+Argument(strings.Join(h.Names, ",")))
	}
	if h.RowNames {
		notes = append(notes, fmt.Sprintf("line %d has one cell fewer than the rows, so their first cells were read as row names", h.Line))
	}
	if note := f.options.provenMarks.note; note != "" { // some column took its decimal mark from the others
		notes = append(notes, note)
	}
	if r.hashRow != "" {
		notes = append(notes,
			r.hashRow+` begins with # and was imported as a row; to skip such lines, set the option "comment" to "#"`)
	}
	if r.rows > 1 && isTotalsLabel(label) {
		note, err := f.checkTotals(h, strings.TrimSpace(label))
		if err != nil {
			return Report{}, err
		}
		if note != "" {
			notes = append(notes, note)
		}
	}
	// If some number was ambiguous, numbers.end returns a Question, so that the file is read again with a known decimal mark.
	return r.report(r.reading(), "cell", notes), r.numbers.end()
}

// headerFor returns the header that Infer has found, or else looks for one that names the table's columns.
func (f *File) headerFor(s Schema) (csvtext.Header, error) {
	if f.header != nil {
		return *f.header, nil
	}
	find := func(o Options) (csvtext.Header, error) { return f.start.findHeader(s, o) }
	return f.locate(find)
}

// reading describes how the file was read.
func (r *csvReader) reading() Reading {
	x := Reading{
		Format:    CSV,
		Delimiter: csvtext.DelimiterName(r.Delimiter),
		Quote:     r.Quoting,
		Header:    None,
		Decimal:   r.numbers.decided(),
	}
	if r.header.Line > 0 {
		x.Header = strconv.Itoa(r.header.Line)
	}
	if numbersRows(r.options.Key) {
		x.Key = r.options.Key
	}

	for i, c := range r.columns {
		switch at := r.at[i]; {
		case at < 0: // the file lacks this column
		case c.role == keyPart:
			x.Key = append(x.Key, r.header.Names[at])
		case c.role == wholeValue:
			x.Value = r.header.Names[at]
		case c.role == deadline:
			x.Expires = r.header.Names[at]
		}
	}
	return x
}

// row converts the current record. It visits the table's columns in order: those of the key, those of the value, and the deadline.
func (r *csvReader) row() (row Row, err error) {
	row.Line = r.Start
	row.Column = r.at[0] + 1
	names := csvtext.TrimBlankEnd(r.header.Names)
	if len(names) > 1 && slices.Equal(csvtext.TrimBlankEnd(r.Cells), names) {
		return row, invalid("line %d: the row repeats the header; remove it", row.Line)
	}
	if err := tables.CheckSize(r.Cells...); err != nil {
		return row, lineError(err, row.Line)
	}

	r.key = r.key[:0]
	r.rows++
	clear(r.fields)
	var value any = r.fields
	for i, c := range r.columns {
		at := r.at[i] // the index of the column's cell, or -1 if the file has none
		cell := r.cell(r.at[i])
		if at >= len(r.Cells) && !c.optional {
			return row, invalid("%s: the row ends before this column; add the missing cells", r.where(at))
		}

		// Convert the cell. The order of the cases matters. null means that the cell marks a missing value, and is never set
		// for a column of the key. What becomes of a missing value depends on the column:
		//
		//   - In a required column whose type cannot hold JSON's null, it is an error.
		//   - In any other whole value or required field, it becomes JSON's null.
		//   - An optional field or deadline is left out.
		var v any // what the cell has become
		null := r.meansNull(c, at)
		switch {
		case c.role == keyPart && numbersRows(r.options.Key): // the key is the row's number
			row.Key, err = r.schema.Key.Parse(strconv.FormatInt(r.rows, 10))
		case null && !c.optional && c.typ.Kind() != "any" && c.typ.Kind() != "null":
			err = invalid("%s means a missing value, but the table requires a value of type %s; fill it in",
				message.Quote(cmp.Or(cell, `\N`)), c.typ.JSON())
		case c.role == wholeValue:
			if !null {
				v, err = r.value(c, cell, at)
			}
			value = v
		case c.optional && (null || r.isOmitted(c, at)): // leave it out
		case c.role == field:
			if !null {
				v, err = r.value(c, cell, at)
			}
			r.fields[c.name] = v
		case c.role == deadline:
			row.Deadline, err = parseDeadline(cell)
			if err != nil {
				err = fmt.Errorf("%w; to keep the column as data, use a table with the field %s, and omit the option \"expires\"",
					err, message.Quote(r.header.Names[at]))
			}
		case c.keyType == "content":
			row.Key, err = r.schema.Key.Parse(strings.TrimSpace(cell))
		default: // a column of an ordinary key
			v, err = r.keyPart(c, cell, at)
			r.key = append(r.key, v)
		}

		// If an invalid cell looks like NA or NULL, suggest the option that makes it a missing value.
		if err != nil && c.optional && c.role != keyPart && csvtext.IsUsualNull(cell) {
			markers := append(slices.Clone(r.options.Null), strings.TrimSpace(cell))
			err = invalid("%s is not a value of this column's type; set the option \"null\" to %s if it means a missing value",
				message.Quote(cell), Argument(strings.Join(markers, ",")))
		}
		if err != nil {
			return row, fmt.Errorf("%s: %w", r.where(at), err)
		}

		// A cell may be both a part of the key and a field, but is counted only once.
		countedAsKey := c.role == field && slices.Contains(r.at[:len(r.key)], at)
		if at >= 0 && !countedAsKey {
			r.count(c, at, v, null)
		}
	}

	// Encode the key and the value as they are stored.
	if len(r.key) > 0 {
		row.Key, err = r.schema.Key.Encode(r.key...)
		if err != nil {
			return row, fmt.Errorf("%s: %w", r.where(r.at[0]), err)
		}
	}
	row.Value, err = r.schema.Type.Import(value)
	if err != nil {
		return row, r.blame(err)
	}
	// A content key is the hash of the value. If an ambiguous number was replaced by a placeholder (number.go), the hash would
	// not match the file's key. So skip that check by dropping the key; the file will be read again anyway.
	if r.schema.Key.Content && slices.ContainsFunc(r.numbers, func(n numbers) bool { return n.open != nil }) {
		row.Key = nil
	}
	return row, row.complete(r.schema) // checks the sizes, and derives or verifies a content key
}

// isOmitted reports whether a cell is blank, and does not stand for a field of blank text.
func (r *csvReader) isOmitted(c column, at int) bool {
	if !csvtext.IsBlank(r.cell(at)) {
		return false
	}
	isBlankText := c.role == field && c.typ.Kind() == "text" && r.isText(at)
	return !isBlankText
}

// meansNull reports whether a cell stands for a missing value. As in PostgreSQL and R, text in quotes never does.
func (r *csvReader) meansNull(c column, at int) bool {
	if c.role == keyPart || !r.isNull(at) {
		return false
	}
	quotedText := r.Spans[at].Quoted && c.typ != nil && c.typ.Kind() == "text"
	return !quotedText
}

// count records a cell for the Report if its value v differs from what the file has (TABLEFILE5), as when 1,000 is stored as
// 1000. null says that the cell is a marker for a missing value. converted.add takes the reason, and a function that describes
// the cell.
func (r *csvReader) count(c column, at int, v any, null bool) {
	cell := r.cell(at)
	// Work out how the value would be written, and why that may differ from the cell.
	reason := "notation of a number"
	stored := cell // v as text
	switch v := v.(type) {
	case nil: // no value was stored
		stored = ""
		switch {
		case at >= len(r.Cells):
			r.converted.add("missing at the end of a row, read as empty", func() string { return r.where(at) })
			return
		case null:
			reason = "null marker"
		case cell == "" && r.isText(at):
			r.converted.add("empty text, read as a missing value", func() string { return r.where(at) })
			return
		case csvtext.IsBlank(cell):
			reason = "only spaces"
		default: // a deadline, a content key or JSON's null
			return
		}
	case int64:
		if !csvtext.IsPlainInteger(cell) {
			stored = strconv.FormatInt(v, 10)
		}
	case json.Number:
		stored = string(v)
		if c.typ.Kind() == "float" || !csvtext.IsPlainInteger(stored) {
			f, _ := v.Float64()
			stored = csvtext.FormatFloat(f)
		}
	case bool:
		reason = "spelling of true or false"
		stored = strconv.FormatBool(v)
	case string:
		stored = v
		if strings.HasPrefix(cell, "'") {
			reason = "escaped text"
		} else {
			reason = "spaces or quotes around a value"
		}
	}

	// Even if the value equals the cell, the scanner may have changed the cell. Each cell counts once, for the first reason.
	switch s := r.Spans[at]; {
	case stored != cell:
		r.converted.add(reason, func() string {
			return fmt.Sprintf("%s: %s became %s", r.where(at), message.Quote(cell), message.Quote(stored))
		})
	case s.Escaped || s.Null:
		r.converted.add("backslash escapes, decoded", func() string { return r.where(at) })
	case s.CRLF || (r.input.crEnds && strings.Contains(cell, "\n")):
		r.converted.add("a line end became LF", func() string { return r.where(at) })
	case s.Trimmed && r.Delimiter != ' ':
		r.converted.add("spaces around a cell, removed", func() string { return r.where(at) })
	}
}

// blame adds a position to err, the error with which Import has refused the current row's value. It imports each cell by itself
// to find the one at fault. If all of them pass, the error names only the line.
func (r *csvReader) blame(err error) error {
	for i, c := range r.columns {
		at := r.at[i]
		hasCell := at >= 0 && at < len(r.Cells)
		if c.typ == nil || !hasCell { // only the columns of the value have a type
			continue
		}
		if csvtext.IsBlank(r.Cells[at]) || r.meansNull(c, at) {
			continue
		}

		v, _ := r.value(c, r.Cells[at], at) // again, because Import has modified the first result
		_, wrong := c.typ.Import(v)
		absent := v == nil && c.optional
		if wrong != nil && !absent {
			return fmt.Errorf("%s: %w", r.where(at), wrong)
		}
	}
	return fmt.Errorf("line %d: %w", r.Start, err)
}

// keyPart converts a cell to a column of the key. Only a text or bytes column of a composite key may be blank.
func (r *csvReader) keyPart(c column, cell string, at int) (part any, err error) {
	mayBeBlank := c.keyType != "int" && len(r.schema.Key.Columns) != 1
	if r.Spans[at].Null || (csvtext.IsBlank(cell) && !mayBeBlank) {
		return nil, invalid("the key is empty; fill in the cell, or remove the row")
	}

	switch c.keyType {
	case "text":
		part = csvtext.CellText(cell)
	case "int":
		part, err = r.integer(csvtext.CellText(cell), at)
	case "bytes":
		digits := strings.TrimSpace(csvtext.CellText(cell))
		part, err = hex.DecodeString(digits)
		if err != nil {
			err = invalid("the key %s is not valid hexadecimal; use two digits for each byte", message.Quote(cell))
		}
	}
	return part, err
}

// value converts a cell to the form that [tables.Type.Import] takes.
func (r *csvReader) value(c column, cell string, at int) (any, error) {
	kind := c.typ.Kind()
	text := csvtext.CellText(cell)
	trimmed := strings.TrimSpace(text)

	switch { // the order matters: from the fourth case on, a blank cell is an error
	case kind == "text":
		return text, nil
	case kind == "bytes":
		return trimmed, nil
	case kind == "null" && (trimmed == "" || strings.EqualFold(trimmed, "null")):
		return nil, nil
	case trimmed == "":
		return nil, invalid("the cell is empty, but the table requires a value of type %s; fill it in", c.typ.JSON())
	case kind == "int":
		return r.integer(trimmed, at)
	case kind == "float":
		n, err := r.number(trimmed, true, at) // true: it may have a fraction
		return json.Number(csvtext.ShortFloat(string(n))), err
	case kind == "bool":
		if b, ok := booleans[strings.ToLower(trimmed)]; ok {
			return b, nil
		}
		return trimmed, nil // Import refuses it, with the usual message
	case kind == "ref" || kind == "null":
		return trimmed, nil
	case kind == "any" && (!isJSONCell(text) || r.staysText(text, at)):
		return text, nil
	case trimmed == "TRUE" || trimmed == "FALSE": // JSON's true and false, as a spreadsheet saves them
		return trimmed == "TRUE", nil
	}

	// What remains is written as JSON: a list, a map, an object, or a value of the type any.
	v, err := tables.ParseFileJSON([]byte(trimmed))
	if err != nil {
		problem, _ := splitPosition(err)
		return nil, invalid("%s", problem)
	}
	return shortenFloats(v, func() {}), nil // drops needless digits; the callback would report each change
}

// staysText reports whether a cell of the type any is quoted, and would read back differently as a number or a boolean (TABLEFILE6).
func (r *csvReader) staysText(text string, at int) bool {
	if !r.isQuoted(at) || readsBack(text) {
		return false
	}
	word := strings.TrimSpace(text)
	return isBoolean(word) || (r.options.Decimal == "" && csvtext.IsNumeric(word))
}

// number converts s, the text of the cell with the index at, to JSON's notation. fractional is false if the table requires an
// integer.
func (r *csvReader) number(s string, fractional bool, at int) (json.Number, error) {
	usual := csvtext.UsualNotation(strings.TrimSpace(s))
	n := r.numbers[at].read(usual, fractional, func() string { return r.where(at) })
	switch {
	case n != "":
		return json.Number(n), nil
	case csvtext.IsNumeric(s):
		return "", invalid("%s is not a number with a decimal %s; use one decimal mark in the whole file",
			message.Quote(s), r.numbers[at].mark)
	}
	return "", invalid("%s is not a number; write it without units or symbols", message.Quote(s))
}

// integer is like number, but requires a 64-bit integer. It accepts a fraction of zeros, as in 100.00.
func (r *csvReader) integer(s string, at int) (int64, error) {
	number, err := r.number(s, false, at)
	if err != nil {
		return 0, err
	}
	n, err := strconv.ParseInt(trimFraction(string(number)), 10, 64)
	switch {
	case err == nil:
		return n, nil
	case strings.ContainsAny(s, "eE"):
		return 0, invalid("%s is in scientific notation, so a spreadsheet may have rounded it; "+
			"write the integer with all its digits", message.Quote(s))
	}
	return 0, invalid("%s is not a 64-bit integer; correct it, or use a table with the type float or text", message.Quote(s))
}
