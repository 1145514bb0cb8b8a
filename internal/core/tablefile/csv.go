package tablefile

import (
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"

	"dmalloc/internal/core/table"
	"dmalloc/message"
)

func appendHeader(b []byte, columns []column) []byte {
	for _, c := range columns {
		cell := textCell(c.name, false)
		if c.name != strings.TrimSpace(c.name) { // a reader trims the names in a header
			cell = literalCell(c.name)
		}
		b = append(append(b, cell...), ',')
	}
	return append(b[:len(b)-1], '\n')
}

func appendRecord(b []byte, s Schema, columns []column, r Row) ([]byte, error) {
	key := []any{r.Key}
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

// appendKeyCell writes a part of a key. A first cell never equals its column's name, so that no row repeats the header.
func appendKeyCell(b []byte, part any, name string, first bool) []byte {
	text, _ := part.(string)
	switch part := part.(type) {
	case int64:
		return strconv.AppendInt(b, part, 10)
	case []byte:
		text = hex.EncodeToString(part)
	}
	if first && text == name {
		return append(b, literalCell(text)...)
	}
	return append(b, textCell(text, false)...)
}

func appendValueCell(b []byte, c column, v any) ([]byte, error) {
	switch v := v.(type) {
	case int64:
		return strconv.AppendInt(b, v, 10), nil
	case uint64:
		return strconv.AppendUint(b, v, 10), nil
	case string:
		if c.typ.Kind() != "any" {
			return append(b, textCell(v, !c.optional)...), nil
		}
		if !isBlank(v) && !isJSONCell(v) {
			return append(b, textCell(v, false)...), nil
		}
	}
	text, err := safeJSON(v)
	return append(b, Cell(text)...), err
}

// isJSONCell reports whether a cell of the type any is meant as JSON, and not as text.
func isJSONCell(s string) bool {
	s = strings.TrimSpace(s)
	return s != "" && strings.ContainsAny(s[:1], `{["`) || s == "TRUE" || s == "FALSE" || json.Valid([]byte(s))
}

// booleans are the words that spreadsheets and databases write for true and false.
var booleans = map[string]bool{
	"true": true, "t": true, "yes": true, "y": true, "1": true, "wahr": true, "vrai": true, "verdadero": true,
	"false": false, "f": false, "no": false, "n": false, "0": false, "falsch": false, "faux": false, "falso": false,
}

// csvReader converts records to rows.
type csvReader struct {
	*records
	*layout
	schema  Schema
	numbers numbers
	key     []any
	fields  map[string]any
}

func readCSV(in *input, s Schema, o Options, f func(Row) error) (notes []string, err error) {
	if err := checkKeyOption(s, o.Key); err != nil {
		return nil, err
	}
	header, l, err := in.findHeader(s, o.Key)
	if err != nil {
		return nil, err
	}
	if notes = l.notes; header.above > 0 {
		notes = append(notes, fmt.Sprintf("ignored the text above the header, which is on line %d", header.line))
	}
	r := &csvReader{records: in.records(header), layout: l, schema: s, fields: map[string]any{}, numbers: numbers{mark: o.Decimal, commaFile: header.delimiter == ','}}
	var row Row
	var label string // the first cell of the last row
	for err = r.next(); err == nil; err = r.next() {
		if row, err = r.row(); err == nil {
			label, err = r.cells[0], f(row)
		}
		if err != nil {
			return nil, err
		}
	}
	if !errors.Is(err, io.EOF) {
		return nil, err
	}
	if slices.Contains([]string{"total", "totals", "grandtotal", "sum", "summe", "gesamt"}, roughly(label)) {
		notes = append(notes, fmt.Sprintf("line %d (%s) was imported like any other row; if it is a sum, remove its key", row.Line, message.Quote(label)))
	}
	return notes, r.numbers.end()
}

func (r *csvReader) row() (row Row, err error) {
	row.Line, row.Column = r.line(0), r.at[0]+1
	if len(r.header.cells) > 1 && slices.Equal(trimBlankEnd(r.cells), r.header.cells) {
		return row, invalid("line %d: the row repeats the header; remove it", row.Line)
	}
	if err := table.CheckSize(r.cells...); err != nil {
		return row, lineError(err, row.Line)
	}
	r.key = r.key[:0]
	clear(r.fields)
	var value any = r.fields
	for i, c := range r.columns {
		at, cell := r.at[i], ""
		switch {
		case at >= len(r.cells) && !c.optional:
			return row, invalid("%s: the row ends before this column; add the missing cells", r.where(at))
		case at >= 0 && at < len(r.cells):
			cell = r.cells[at]
		}
		switch {
		case c.role == wholeValue:
			value, err = r.value(c, cell, at)
		case c.optional && isBlank(cell):
		case c.role == field:
			r.fields[c.name], err = r.value(c, cell, at)
		case c.role == deadline:
			if row.Deadline, err = parseDeadline(cell); err != nil {
				err = fmt.Errorf("%w; to keep the column as data, first create a table with the field %s", err, message.Quote(r.header.cells[at]))
			}
		case c.keyType == "content":
			row.Key, err = r.schema.Key.Parse(strings.TrimSpace(cell))
		default:
			err = r.addKeyPart(c, cell, at)
		}
		if err != nil {
			return row, fmt.Errorf("%s: %w", r.where(at), err)
		}
	}
	if !r.schema.Key.Content {
		if row.Key, err = r.schema.Key.Encode(r.key...); err != nil {
			return row, fmt.Errorf("%s: %w", r.where(r.at[0]), err)
		}
	}
	if row.Value, err = r.schema.Type.Import(value); err != nil {
		return row, r.blame(err)
	}
	if r.numbers.open != nil && r.schema.Key.Content { // a placeholder has changed the hash
		row.Key = nil
	}
	return row, row.complete(r.schema)
}

// blame finds the cell that made a value invalid.
func (r *csvReader) blame(err error) error {
	for i, c := range r.columns {
		if at := r.at[i]; c.typ != nil && at >= 0 && at < len(r.cells) && !isBlank(r.cells[at]) {
			v, _ := r.value(c, r.cells[at], at) // again, because Import has modified the first result
			if _, wrong := c.typ.Import(v); wrong != nil && (v != nil || !c.optional) {
				return fmt.Errorf("%s: %w", r.where(at), wrong)
			}
		}
	}
	return fmt.Errorf("line %d: %w", r.line(0), err)
}

func (r *csvReader) addKeyPart(c column, cell string, at int) (err error) {
	if isBlank(cell) && (c.keyType == "int" || len(r.schema.Key.Columns) == 1) {
		return invalid("the key is empty; fill in the cell, or remove the row")
	}
	var part any
	switch c.keyType {
	case "text":
		part = cellText(cell)
	case "int":
		part, err = r.integer(cellText(cell), at)
	case "bytes":
		if part, err = hex.DecodeString(strings.TrimSpace(cellText(cell))); err != nil {
			err = invalid("the key %s is not valid hexadecimal; use two digits for each byte", message.Quote(cell))
		}
	}
	r.key = append(r.key, part)
	return err
}

// value converts a cell to the form that [table.Type.Import] takes.
func (r *csvReader) value(c column, cell string, at int) (any, error) {
	kind, text := c.typ.Kind(), cellText(cell)
	trimmed := strings.TrimSpace(text)
	switch {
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
		return r.number(trimmed, true, at)
	case kind == "bool":
		if b, ok := booleans[strings.ToLower(trimmed)]; ok {
			return b, nil
		}
		return trimmed, nil
	case kind == "ref" || kind == "null":
		return trimmed, nil
	case kind == "any" && !isJSONCell(text):
		return text, nil
	case trimmed == "TRUE" || trimmed == "FALSE":
		return trimmed == "TRUE", nil
	}
	v, err := parseJSON([]byte(trimmed))
	if err != nil {
		problem, _ := splitPosition(err)
		return nil, invalid("%s", problem)
	}
	return v, nil
}

func (r *csvReader) number(s string, fractional bool, at int) (json.Number, error) {
	n := r.numbers.read(usualNotation(strings.TrimSpace(s)), fractional, func() string { return r.where(at) })
	switch {
	case n != "":
		return json.Number(n), nil
	case isNumeric(s):
		return "", invalid("%s is not a number with a decimal %s; use one decimal mark in the whole file", message.Quote(s), r.numbers.mark)
	}
	return "", invalid("%s is not a number; write it without units or symbols", message.Quote(s))
}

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
		return 0, invalid("%s is in scientific notation, so a spreadsheet may have rounded it; write the integer with all its digits", message.Quote(s))
	}
	return 0, invalid("%s is not a 64-bit integer; correct it, or use a table with the type float or text", message.Quote(s))
}
