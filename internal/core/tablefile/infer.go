package tablefile

import (
	"encoding/json"
	"errors"
	"io"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"dmalloc/internal/core/table"
	"dmalloc/message"
)

// Definition is a table that fits a file.
type Definition struct {
	Keys       string          // the key type
	Type       json.RawMessage // the value type
	KeyColumns []string        // the value of Options.Key for reading the file
	Notes      []string        // explain types that may surprise
}

// Infer reads a whole file, and returns the definition of a table that can hold it. A column gets a type other than text only if
// all its cells keep their meaning in that type.
func Infer(r io.Reader, o Options) (Definition, error) {
	in, err := open(r, o)
	switch {
	case err != nil:
		return Definition{}, err
	case in.empty:
		return Definition{}, invalid("cannot create a table from an empty file; add a header")
	case in.format == JSONLines:
		return inferJSONLines(in, o)
	}
	return inferCSV(in, o)
}

// inferJSONLines gives the values the type any, because JSON values carry their own types.
func inferJSONLines(in *input, o Options) (Definition, error) {
	names := o.Key
	if names == nil {
		names = []string{keyName}
	}
	types := slices.Repeat([]string{"int"}, len(names))
	err := in.eachLine(func(line []byte, number int) error {
		object, err := parseObject(line, number)
		for i, name := range names {
			if n, ok := object[name].(json.Number); !ok || !isInt64(string(n)) {
				types[i] = "text"
			}
		}
		return err
	})
	return Definition{Keys: keyType(names, types), Type: json.RawMessage(`"any"`), KeyColumns: o.Key}, err
}

func isInt64(s string) bool {
	_, err := strconv.ParseInt(s, 10, 64)
	return err == nil && isPlainInteger(s)
}

// keyType names the key's columns as the file does, where the rules for names allow that.
func keyType(names, types []string) string {
	parts := slices.Clone(types)
	for i, name := range names {
		if name = strings.Join(strings.Fields(name), "_"); message.IsName(name) && roughly(name) != keyName {
			parts[i] = name + ":" + types[i]
		}
	}
	return strings.Join(parts, ",")
}

// evidence is what the cells of one column have in common.
type evidence struct {
	cells, blanks           int
	plainInts, ints, floats int // cells that fit each type
	bools                   int
	numbers                 numbers
	words                   int    // cells that do not even look like numbers
	firstWord               string // describes the first of them
	firstNegative           string // describes the first cell like (35) or 35-
	firstJSON               string // describes the first cell that is a JSON string, list or object
}

// identifier matches codes that look like numbers, but would not survive as one: 007, +4930123, 12E3, 10.100.200.123, 555 123 456.
var identifier = regexp.MustCompile(`^[-−]?0[0-9]|^\+|^-0$|[eE][0-9]|^[0-9]+(\.[012][0-9]{2}){3}$|^[0-9]+( [0-9]+)+$`)

var floatType, _ = table.ParseType([]byte("float"))

func (e *evidence) add(cell string, where func() string) {
	if isBlank(cell) {
		e.blanks++
		return
	}
	seen := e.cells
	e.cells++
	written := strings.TrimSpace(cell)
	s := usualNotation(written)
	if e.firstNegative == "" && (written[0] == '(' || strings.HasSuffix(written, "-")) {
		e.firstNegative = where() + ": " + message.Quote(written)
	}
	if isInt64(s) {
		if e.ints++; s == written {
			e.plainInts++
		}
		if len(s) <= 15 {
			e.floats++
		}
		return
	}
	if !isNumeric(s) {
		if e.words++; e.words == 1 {
			e.firstWord = where() + ": " + message.Quote(written)
		}
	}
	if e.firstJSON == "" && strings.ContainsAny(written[:1], `{["`) && json.Valid([]byte(written)) {
		e.firstJSON = where()
	}
	if strings.EqualFold(s, "true") || strings.EqualFold(s, "false") {
		e.bools++
	}
	if e.ints < seen && e.floats < seen || isPlainInteger(s) || identifier.MatchString(s) {
		return
	}
	if e.numbers.commaFile && e.numbers.mark == "" && readNumber(s, ".") == "" { // "1,2" may be a list
		return
	}
	if n := e.numbers.read(s, true, where); n != "" {
		if isInt64(n) {
			e.ints++
		}
		if _, err := floatType.Import(json.Number(n)); err == nil {
			e.floats++
		}
	}
}

func (e *evidence) kind() string {
	switch e.cells {
	case 0:
	case e.bools:
		return "bool"
	case e.ints:
		return "int"
	case e.floats:
		return "float"
	}
	return "text"
}

// note explains a type that the user may not expect, or returns "".
func (e *evidence) note() string {
	switch kind := e.kind(); {
	case kind != "text" && e.firstNegative != "":
		return e.firstNegative + " was read as a negative number"
	case e.firstJSON != "": // as in the export of a list or of the type any, but text can look the same
		return e.firstJSON + ": the cell looks like JSON, but the whole column was imported as text; to keep JSON values, import into a table that has the type any for it"
	case e.words > 0 && 2*e.words <= e.cells:
		return e.firstWord + " is not a number, so the whole column has the type text"
	}
	return ""
}

func inferCSV(in *input, o Options) (d Definition, err error) {
	header, err := in.guessHeader()
	if err != nil {
		return d, err
	}
	key, err := findKeyColumns(header, o.Key)
	if err != nil {
		return d, err
	}
	all := numbers{mark: o.Decimal, commaFile: header.delimiter == ','}
	columns := slices.Repeat([]evidence{{numbers: all}}, len(header.cells))
	for r := in.records(header); ; {
		if err := r.next(); errors.Is(err, io.EOF) {
			break
		} else if err != nil {
			return d, err
		}
		for i := range columns {
			cell := ""
			if i < len(r.cells) {
				cell = r.cells[i]
			}
			columns[i].add(cell, func() string { return r.where(i) })
		}
	}
	for i, e := range columns {
		if !holdsValues(header, key, i) {
			continue
		}
		if kind := e.kind(); kind == "int" || kind == "float" {
			all.merge(e.numbers)
		}
		if note := e.note(); note != "" {
			d.Notes = append(d.Notes, note)
		}
	}
	if err := all.end(); err != nil {
		return d, err
	}
	var types []string
	for _, i := range key {
		kind := "text"
		if e := columns[i]; e.cells > 0 && e.plainInts == e.cells && (e.blanks == 0 || len(key) == 1) {
			kind = "int"
		}
		d.KeyColumns, types = append(d.KeyColumns, header.cells[i]), append(types, kind)
	}
	d.Keys = keyType(d.KeyColumns, types)
	d.Type, err = valueType(header, columns, key)
	return d, err
}

// merge adds what another column has shown.
func (n *numbers) merge(other numbers) {
	n.point, n.comma = n.point || other.point, n.comma || other.comma
	if n.open == nil {
		n.open = other.open
	}
	if n.assumed == nil {
		n.assumed = other.assumed
	}
}

// findKeyColumns returns the indexes of the named columns. The default is the column called key, or else the first one.
func findKeyColumns(header sampledRow, names []string) (key []int, err error) {
	if !slices.ContainsFunc(header.cells, func(name string) bool { return name != "" && !isNumeric(name) }) ||
		filled(header.cells) == 2 && isNumeric(header.cells[len(header.cells)-1]) {
		return nil, invalid("line %d: the row looks like data, not like a header; add a line that names the columns", header.line)
	}
	for _, name := range names {
		i := findName(header.cells, name)
		if i < 0 {
			return nil, invalid("line %d: the header lacks the column %s, which the option \"key\" names", header.line, message.Quote(name))
		}
		key = append(key, i)
	}
	if key != nil {
		return key, nil
	}
	i := slices.IndexFunc(header.cells, func(name string) bool { return roughly(name) == keyName })
	if i < 0 {
		i = slices.IndexFunc(header.cells, func(name string) bool { return name != "" })
	}
	return []int{max(i, 0)}, nil
}

// holdsValues reports whether a column is neither a part of the key nor the deadline. The column expires is the deadline only in a
// header like that of an export. Elsewhere it is data, which must not make rows disappear.
func holdsValues(header sampledRow, key []int, i int) bool {
	isDeadline := i == len(header.cells)-1 && strings.TrimLeft(loosely(header.cells[i]), "_") == deadlineName && roughly(header.cells[key[0]]) == keyName
	return !isDeadline && !slices.Contains(key, i)
}

func valueType(header sampledRow, columns []evidence, key []int) (json.RawMessage, error) {
	fields := map[string]string{}
	for i, name := range header.cells {
		e := columns[i]
		if name == "" || !holdsValues(header, key, i) {
			continue
		}
		name = strings.TrimSpace(strings.TrimRight(strings.TrimSpace(name), "?")) // which marks an optional field
		if name == "" || name == "*" || fields[name] != "" {
			return nil, invalid("%s: %s is not a valid field name, or appears twice; rename the column", Position(header.line, i+1), message.Quote(header.cells[i]))
		}
		if fields[name] = e.kind(); e.blanks > 0 {
			fields[name] += "?"
		}
	}
	if kind := fields[valueName]; len(fields) == 1 && kind != "" && !strings.HasSuffix(kind, "?") {
		return table.FileJSON(kind)
	}
	return table.FileJSON(fields)
}
