package tablefile

import (
	"cmp"
	"encoding/json"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"dmalloc/internal/core/tables"
	"dmalloc/internal/core/tables/csvtext"
	"dmalloc/message"
)

// This file derives a table's definition from a file. For CSV, inferCSV takes these steps:
//
//  1. It finds the header, and reads every cell into the evidence of its column (evidence.go).
//  2. settleNames drops the unused columns.
//  3. findSpecial chooses the columns of the key, and the column of deadlines: the times at which the rows expire. The other
//     columns make up the value.
//  4. settleTypes keeps a column of numbers as text if its cells may mean something else.
//  5. inferKey and valueType turn the columns' types into the Definition.
//
// Inference also stores its choices in f.options and f.header, so that the later pass of Read makes the same ones. A note
// (f.notes) tells the user of a choice that may be wrong. A Question is an error that makes the user choose.

// Definition is a table that fits a file.
type Definition struct {
	Keys string          // the key type
	Type json.RawMessage // the value type
}

// rowNumberKey is the key type of a table whose keys are the numbers of the file's rows (the option Key is RowNumber).
const rowNumberKey = "row:int"

// Infer reads the whole file, and returns the definition of a table that can hold it. Read then uses the same header and key.
func (f *File) Infer() (Definition, error) {
	switch {
	case f.start.empty:
		return Definition{}, invalid("cannot create a table from an empty file; add a header")
	case f.start.format == JSONLines:
		return f.inferJSONLines()
	}
	return f.inferCSV()
}

// inferJSONLines gives the values the type any, because JSON values carry their own types.
func (f *File) inferJSONLines() (Definition, error) {
	o := &f.options
	d := Definition{Keys: rowNumberKey, Type: json.RawMessage(`"any"`)}
	if numbersRows(o.Key) { // the key is the row's number
		return d, nil
	}

	// Read all lines to find the type of each member of the key, and which of two forms the lines have (see jsonl.go). A wrapped
	// line, as in an export, has only the members key, value and expires. A flat line has others, and is itself the row's value.
	names := o.Key
	if names == nil {
		names = []string{keyName}
	}
	types := slices.Repeat([]string{"int"}, len(names))
	flat := true       // every line so far is flat
	var keyless string // describes the first line that lacks a member of the key
	err := f.eachLine("inferring the types", new(counts), func(line []byte, number int) error {
		object, err := parseObject(line, number)
		for i, name := range names {
			if n, ok := object[name].(json.Number); !ok || !isInt64(string(n)) {
				types[i] = "text"
			}
			if object[name] == nil && keyless == "" {
				keyless = fmt.Sprintf("line %d: the member %s is missing", number, message.Quote(name))
			}
		}
		isData := func(name string) bool { return !isTimeToLive(name) }
		flat = flat && slices.ContainsFunc(unknownMembers(object), isData) // members other than key, value and expires
		return err
	})

	switch {
	case err != nil:
		return d, err
	case keyless != "":
		return d, f.KeyQuestion(keyless)
	case flat:
		o.Key = names // naming the key makes Read treat the objects as flat
	}
	d.Keys = keyType(names, types)
	return d, nil
}

func isInt64(s string) bool {
	if !csvtext.IsPlainInteger(s) {
		return false
	}
	_, err := strconv.ParseInt(s, 10, 64)
	return err == nil
}

// keyType returns a key type such as "city:text,year:int". It omits a column's name if that is not a valid name, or is just "key".
func keyType(names, types []string) string {
	parts := slices.Clone(types)
	for i, name := range names {
		name = strings.Join(strings.Fields(name), "_")
		if message.IsName(name) && roughly(name) != keyName {
			parts[i] = name + ":" + types[i]
		}
	}
	return strings.Join(parts, ",")
}

// inference is a CSV file for which a table is being defined.
type inference struct {
	csvtext.Header             // Names has the columns' names, and Export says that it looks like the header of an export
	columns        []evidence  // for each column, what its cells have in common
	numbers        fileNumbers // for each column, what its numbers show about the decimal mark
	key            []int       // the columns of the key; nil for row numbers
	deadline       int         // the column that says when each row expires, or -1
}

// inferCSV is Infer for CSV.
func (f *File) inferCSV() (d Definition, err error) {
	// Find the header.
	x := inference{deadline: -1}
	x.Header, err = f.locate(f.start.guessHeader)
	if err != nil {
		return d, err
	}
	written := x.Names // the names as the file has them
	o := &f.options
	x.Names = uniqueNames(written)
	x.numbers = newNumbers(*o, x.Header)
	for i := range x.numbers {
		x.columns = append(x.columns, evidence{numbers: &x.numbers[i]})
	}

	// Examine every cell.
	r, err := f.records(x.Header, "inferring the types")
	if err != nil {
		return d, err
	}
	err = r.each(func() error {
		for i := range x.columns {
			x.columns[i].add(r, i)
		}
		return nil
	})
	if err != nil {
		return d, err
	}

	// Settle the names, and keep the header for Read.
	renamed := x.settleNames(written)
	f.header = &x.Header
	_, f.notes = renamed.notes("renamed", "column")
	if x.Assumed { // nothing showed that the line is a header
		f.notes = append(f.notes, fmt.Sprintf(
			`assumed that line %d names the columns; if it is data, drop the table and set the option "header" to none`, x.Line))
	}

	if err := x.findSpecial(*o, written); err != nil {
		return d, err
	}
	// Tell the user about a column that is called expires but was not taken for deadlines. Then set the option, so that Read
	// decides the same.
	expiresColumn := findName(x.Names, deadlineName)
	noDeadlines := o.Expires == "" && x.deadline < 0
	if noDeadlines && expiresColumn >= 0 && x.holdsValues(expiresColumn) {
		name := x.Names[expiresColumn]
		f.notes = append(f.notes, fmt.Sprintf(
			`the column %s is ordinary data; to delete the keys at those times, import again and set the option "expires" to %s`,
			message.Quote(name), Argument(name)))
	}
	o.Expires = None
	if x.deadline >= 0 {
		o.Expires = x.Names[x.deadline]
	}

	notes, err := x.settleTypes(*o)
	if err != nil {
		return d, err
	}
	f.notes = append(f.notes, notes...)
	d.Keys, err = f.inferKey(&x)
	if err == nil {
		d.Type, err = x.valueType()
	}
	return d, err
}

// settleNames drops the columns that have neither a name nor a value. It returns the columns whose names differ from those that
// are written in the header.
func (x *inference) settleNames(written []string) (renamed tally) {
	for i, e := range x.columns {
		if written[i] == "" && e.cells+e.nulls == 0 {
			x.Names[i] = ""
		} else if x.Line > 0 && x.Names[i] != strings.TrimSpace(written[i]) {
			renamed.add("unnamed, repeated or not a valid field name", func() string {
				return fmt.Sprintf("column %d: %s became %s", i+1, message.Quote(written[i]), message.Quote(x.Names[i]))
			})
		}
	}
	return renamed
}

// exportedDeadline matches the name that an export gives to the column of deadlines.
var exportedDeadline = regexp.MustCompile(`^_*` + deadlineName + `$`)

// findSpecial finds the columns of the key and of the deadlines. written has the names as the header spells them. Unless the
// option Expires names it, a column holds deadlines only in the layout key,value,expires, or if everything about the file looks
// like an export, because ordinary data must not make rows expire.
func (x *inference) findSpecial(o Options, written []string) (err error) {
	find := func(name, option string) int {
		i := findName(x.Names, name)
		if i < 0 {
			err = invalid("line %d: the file lacks the column %s, which the option %q names",
				max(x.Line, 1), message.Quote(name), option)
		}
		return i
	}

	switch {
	case numbersRows(o.Key): // the key is the row's number, so no column holds it
	case o.Key != nil:
		for _, name := range o.Key {
			x.key = append(x.key, find(name, "key"))
		}
	default:
		x.key = x.defaultKey()
	}

	switch {
	case o.Expires == None:
	case o.Expires != "":
		x.deadline = find(o.Expires, "expires")
	case x.isKeyValueExpires(written):
		if e := x.columns[2]; e.hasTime || e.cells == 0 { // it has a time, or is empty
			x.deadline = 2
		}
	case x.isExportWithExpires(written):
		// An empty last column proves nothing by itself. An export writes one only if the field before it is also called expires
		// (see NewWriter), so only then does it count.
		last := len(x.Names) - 1
		e := x.columns[last]
		onlyDeadlines := e.deadlines == e.cells
		if onlyDeadlines && (e.cells > 0 || exportedDeadline.MatchString(written[last-1])) {
			x.deadline = last
		}
	}
	return err
}

// defaultKey returns the columns key1, key2 and so on of an export, or else the column called key, or else the first named one.
func (x *inference) defaultKey() (key []int) {
	if x.Export {
		for i, name := range x.Names {
			if strings.TrimLeft(name, "_") != keyName+strconv.Itoa(i+1) {
				break
			}
			key = append(key, i)
		}
	}
	if key != nil {
		return key
	}

	i := slices.IndexFunc(x.Names, func(name string) bool { return roughly(name) == keyName })
	if i < 0 {
		i = slices.IndexFunc(x.Names, func(name string) bool { return name != "" })
	}
	return []int{max(i, 0)}
}

// isKeyValueExpires reports whether the header is key,value,expires, and the first column is the key.
func (x *inference) isKeyValueExpires(written []string) bool {
	names := csvtext.TrimBlankEnd(written)
	return slices.Equal(names, []string{keyName, valueName, deadlineName}) && slices.Equal(x.key, []int{0})
}

// isExportWithExpires reports whether the header is that of an export: the key, the fields in sorted order, and expires.
func (x *inference) isExportWithExpires(written []string) bool {
	last := len(x.Names) - 1
	beginsWithKey := x.Export && x.key != nil && x.key[0] == 0
	if !beginsWithKey || last < len(x.key) {
		return false
	}
	return exportedDeadline.MatchString(written[last]) && slices.IsSorted(written[len(x.key):last])
}

// holdsValues reports whether column i becomes part of the value.
func (x *inference) holdsValues(i int) bool {
	return x.Names[i] != "" && i != x.deadline && !slices.Contains(x.key, i)
}

// settleTypes keeps as text the columns whose numbers may be something else, such as the version 3.10. It does so by setting
// their doubt, which evidence.kind reads. It returns notes on the types that may surprise.
//
// It also settles the decimal marks. A number such as 1,234 is ambiguous, and leaves an open Question in its column's numbers.
// settleTypes drops the questions that do not matter, and x.numbers.end returns one that remains.
func (x *inference) settleTypes(o Options) (notes []string, err error) {
	for i := range x.columns {
		e := &x.columns[i]
		switch {
		case e.kind() == "bool":
			e.doubt = e.firstChanged
		case e.isNumber() && o.Decimal == "": // a user who sets the option Decimal has said that the cells are numbers
			e.doubt = cmp.Or(e.firstChanged, e.notation.Doubt(e.plainInts > 0))
		}
		if !x.holdsValues(i) || !e.isNumber() {
			// The column is not stored as numbers, so drop its question about the decimal mark. Keep whether it may have decimal
			// commas, which casts doubt on the mark of the other columns.
			mostlyNumbers := !e.otherWords || 2*e.words <= e.cells // its words are all like NA, or at most half of its cells
			hasComma := e.firstComma != "" || (e.numbers.comma && e.firstChanged != "")
			*e.numbers = numbers{mark: e.numbers.mark, maybeComma: hasComma && mostlyNumbers}
		}
	}

	// In a comma-separated file that has no decimal point, "1,234" is not worth a question. The column becomes text, which keeps
	// the cell whatever it means.
	if x.Delimiter == ',' && !x.numbers.shows(Point) {
		for i := range x.columns {
			if e := &x.columns[i]; e.numbers.open != nil { // it has an open question about an ambiguous number
				e.doubt = e.notation.Grouped // describes a cell such as 1,234
				e.numbers.open = nil
			}
		}
	}

	// Explain each column of the value that is text although the user may expect another type.
	var reasons tally
	for i, e := range x.columns {
		if reason, first := e.whyText(o); reason != "" && x.holdsValues(i) {
			reasons.add(reason, func() string { return first })
		}
	}
	_, notes = reasons.notes("chose the type text for", "column")
	return notes, x.numbers.end()
}

// inferKey returns the key type, and sets the option Key.
func (f *File) inferKey(x *inference) (string, error) {
	if x.key == nil {
		return rowNumberKey, nil
	}

	var names, types []string
	var problem string
	for _, i := range x.key {
		// A key column is an int only if every row has an integer there, written as a program prints it.
		kind := "text"
		e := x.columns[i]
		if e.cells > 0 && e.plainInts == e.cells && e.empties+e.nulls == 0 && e.firstChanged == "" {
			kind = "int"
		}
		if e.empties > 0 && len(x.key) == 1 {
			problem = e.firstEmpty + ": the key is empty"
		} else if e.firstLong != "" {
			problem = e.firstLong + ": the cell is too long for a key"
		}
		names = append(names, x.Names[i])
		types = append(types, kind)
	}

	f.options.Key = names
	if problem != "" {
		return "", f.KeyQuestion(problem)
	}
	return keyType(names, types), nil
}

// valueType returns an object with a field for each column, or the type of the only column if that is called value.
func (x *inference) valueType() (json.RawMessage, error) {
	fields := map[string]string{}
	for i, name := range x.Names {
		if e := &x.columns[i]; x.holdsValues(i) {
			fields[name] = e.kind()
			if e.isOptional() {
				fields[name] += "?"
			}
		}
	}

	if kind := fields[valueName]; len(fields) == 1 && kind != "" && !strings.HasSuffix(kind, "?") {
		return tables.FileJSON(kind)
	}
	return tables.FileJSON(fields)
}
