package tablefile

import (
	"bufio"
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"math"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"dmalloc/internal/core/documents/document"
	"dmalloc/internal/core/tables"
	"dmalloc/internal/core/tables/csvtext"
	"dmalloc/message"
)

// A line of JSON Lines holds a row of a table in one of two forms, and all lines of a file must have the same form:
//
//	wrapped   {"key":"alice","value":{"balance":100}}   as a Writer writes it, optionally with "expires"
//	flat      {"name":"alice","balance":100}            the object is the value, and some of its members hold the key
//
// The first line decides the form (isWrapped). Rows from a listing of the HTTP API can be imported too. They are wrapped, and
// have the further members "version", "type" and "size", which are dropped.
//
// A line of a namespace is a document.

// appendJSONLine appends a row, or a document, as a line of JSON Lines.
func appendJSONLine(b []byte, s Schema, r Row) ([]byte, error) {
	if s.Type.IsDocument() {
		text, err := s.Type.ToJSON(r.Value)
		if err != nil {
			return nil, err
		}
		var line bytes.Buffer // the body of an entry may have line breaks between its tokens
		if err := json.Compact(&line, text); err != nil {
			return nil, message.Errorf(message.Corrupt, "a stored document is corrupt: %v", err)
		}
		b = append(b, csvtext.EscapeJSON(line.String())...) // escapes what a terminal would interpret (TABLEFILE2)
		return append(b, '\n'), nil
	}

	key, err := s.Key.Text(r.Key)
	if err != nil {
		return nil, err
	}
	value, err := s.Type.Export(r.Value)
	if err != nil {
		return nil, err
	}

	line := struct {
		Key     string `json:"key"`
		Value   any    `json:"value"`
		Expires string `json:"expires,omitempty"`
	}{Key: key, Value: value}
	if r.Deadline != 0 {
		line.Expires = string(appendDeadline(nil, r.Deadline))
	}
	text, err := csvtext.SafeJSON(line)
	b = append(b, text...)
	return append(b, '\n'), err
}

// eachLine runs a pass, named by doing, and calls each with each line that is not blank. It counts the blank lines in c.
func (f *File) eachLine(doing string, c *counts, each func(line []byte, number int) error) error {
	in, err := open(f.source, doing, f.options)
	if err != nil {
		return err
	}

	lines := bufio.NewScanner(in)
	lines.Buffer(nil, MaxRow+1)
	number := 1
	for ; lines.Scan() && lines.Err() == nil; number++ { // after a read error, the last line is incomplete
		line := bytes.TrimPrefix(lines.Bytes(), []byte("\ufeff")) // concatenated files have several byte-order marks
		if len(bytes.TrimSpace(line)) == 0 {
			c.skip("blank", number, nil)
			continue
		}
		if in.encoding != "" || !utf8.Valid(line) { // this test avoids copying every line to a string
			if err := in.checkText(string(line), number, 0); err != nil {
				return err
			}
		}
		if err := each(line, number); err != nil {
			return err
		}
	}
	if errors.Is(lines.Err(), bufio.ErrTooLong) {
		return rowTooLong(number)
	}
	return lines.Err()
}

var positionSuffix = regexp.MustCompile(` \(line \d+, column (\d+)\)`)

// splitPosition removes the "(line L, column C)" from the text of a JSON error, and returns the column, or 0. That position
// counts from the beginning of the line or cell that was parsed, so it would mislead as a position in the file.
func splitPosition(err error) (problem string, column int) {
	problem = err.Error()
	all := positionSuffix.FindAllStringSubmatchIndex(problem, -1)
	if all == nil {
		return problem, 0
	}
	last := all[len(all)-1]
	suffixStart, suffixEnd := last[0], last[1]
	column, _ = strconv.Atoi(problem[last[2]:last[3]]) // the first group
	return problem[:suffixStart] + problem[suffixEnd:], column
}

// lineError gives a JSON error its position in the file.
func lineError(err error, line int) error {
	problem, column := splitPosition(err)
	if strings.HasSuffix(problem, "unexpected end of the text") {
		problem += "; each object must be on a single line"
	}
	return invalid("%s: %s", Position(line, column), problem)
}

// parseObject parses a line that must be a JSON object.
func parseObject(line []byte, number int) (map[string]any, error) {
	if err := tables.CheckSize(line); err != nil {
		return nil, lineError(err, number)
	}
	v, err := tables.ParseFileJSON(line)
	if err != nil {
		return nil, lineError(err, number)
	}
	object, ok := v.(map[string]any)
	if !ok {
		return nil, invalid(`%s: expected a JSON object, such as {"key":"alice","value":100}`, Position(number, 1))
	}
	return object, nil
}

// memberColumn returns the column at which the value of a member of a valid line begins, or 1.
func memberColumn(line []byte, name string) int {
	d := json.NewDecoder(bytes.NewReader(line))
	_, err := d.Token() // the opening brace
	for err == nil && d.More() {
		member, _ := d.Token()
		var value json.RawMessage
		err = d.Decode(&value)
		if err == nil && member == name {
			valueStart := int(d.InputOffset()) - len(value)
			return 1 + len(bytes.Runes(line[:valueStart]))
		}
	}
	return 1
}

// isWrapped reports whether an object has the wrapped form, and not the flat one. An object with a value and an unknown member
// counts as wrapped, and is then refused. If it counted as flat, the type any would silently accept a mistyped row.
func (r *jsonReader) isWrapped(object map[string]any) bool {
	has := func(name string) bool {
		_, ok := object[name]
		return ok
	}
	typeHasFields := r.schema.Type.Kind() == "object"
	switch { // the first case that matches decides
	case r.keyNamed: // the option Key names members of flat objects
		return false
	case !has(keyName) && r.key != nil && has(r.key[0]): // the key is under the table's name for it
		return false
	case !has(valueName):
		// An object without "value" is flat, with one exception. An HTTP listing without values has rows with only a key and
		// metadata, which may include "ms_left". Such a row counts as wrapped, so that it is refused for its missing value. As a
		// flat object, its metadata would be stored as the key's value. A type with fields refuses that metadata by itself.
		if typeHasFields || !isListed(object) {
			return false
		}
		return has("ms_left") || unknownMembers(object) == nil
	case typeHasFields && r.schema.Type.Field(valueName) != nil:
		// The table has a field called "value", so the member may be that field of a flat object. In a wrapped row, it would be
		// the object with all fields.
		_, nested := object[valueName].(map[string]any)
		return nested && unknownMembers(object) == nil
	}
	return true
}

// listedMembers are what an HTTP listing adds to a row. Its rows can be imported, too.
var listedMembers = []string{"version", "type", "size"}

// isListed reports whether an object has all of listedMembers, as numbers. Otherwise members with those names are the user's.
func isListed(object map[string]any) bool {
	return !slices.ContainsFunc(listedMembers, func(name string) bool {
		n, _ := object[name].(json.Number)
		return !csvtext.IsDigits(string(n))
	})
}

// unknownMembers returns the members that a wrapped row cannot have.
func unknownMembers(object map[string]any) (names []string) {
	for name := range object {
		if name == keyName || name == valueName || name == deadlineName {
			continue
		}
		isMetadata := slices.Contains(listedMembers, name) && isListed(object)
		if !isMetadata {
			names = append(names, name)
		}
	}
	return names
}

// isTimeToLive reports whether a member is probably meant to make its key expire.
func isTimeToLive(name string) bool { return roughly(name) == "ttl" || roughly(name) == "msleft" }

// shortenFloats drops needless digits from every number in a parsed value (csvtext.ShortFloat), so that 0.10000000000000001
// becomes 0.1. It also turns 1.0 into 1, because pandas writes integers that way if their column has missing values. It calls
// changed for each number that it changes, and modifies lists and objects in place.
func shortenFloats(v any, changed func()) any {
	switch x := v.(type) {
	case json.Number:
		short := csvtext.ShortFloat(string(x))
		if short != string(x) {
			// The number has needless digits. Keep them if it is a large integer, which a float cannot hold exactly.
			f, _ := x.Float64()
			largeInteger := math.Abs(f) >= 1<<53 && math.Abs(f) <= 1<<64
			if largeInteger { // the type any keeps all its digits
				return v
			}
		} else if integer := trimFraction(short); csvtext.IsPlainInteger(integer) {
			short = integer
		}
		if short != string(x) {
			changed()
			return json.Number(short)
		}
	case []any:
		for i := range x {
			x[i] = shortenFloats(x[i], changed)
		}
	case map[string]any:
		for name, member := range x {
			x[name] = shortenFloats(member, changed)
		}
	}
	return v
}

// jsonReader converts lines to rows.
type jsonReader struct {
	counts    // the skipped lines and the converted members, for the Report
	schema    Schema
	expires   string   // the option Expires
	rows      int      // the number of rows so far
	deadlines bool     // some row has one
	first     int      // the line of the first object
	wrapped   bool     // the form of that object, which all others must share
	key       []string // the members that hold the key of a flat object; nil if the key is the hash of the value
	keyNamed  bool     // they come from the option Key, and not from the table
	line      []byte   // the current line
	number    int      // its number
}

// readJSONLines is Read for JSON Lines.
func (f *File) readJSONLines(s Schema, each func(Row) error) (Report, error) {
	o := f.options
	r := &jsonReader{schema: s, key: o.Key, keyNamed: o.Key != nil, expires: o.Expires}
	// Without the option Key, a flat object has its key under the names of the table's key columns.
	for _, c := range columnsOf(s) {
		if o.Key == nil && c.role == keyPart && !s.Key.Content {
			r.key = append(r.key, c.name)
		}
	}

	err := f.eachLine("checking the file", &r.counts, func(line []byte, number int) (err error) {
		var row Row
		r.line = line
		r.number = number
		if s.Type.IsDocument() {
			row, err = r.document()
		} else {
			var object map[string]any
			object, err = parseObject(line, number)
			if err != nil {
				return err
			}
			if r.first == 0 {
				r.first = number
				r.wrapped = r.isWrapped(object)
			}
			row, err = r.row(object)
		}
		if err != nil {
			return err
		}
		r.deadlines = r.deadlines || row.Deadline != 0
		return each(row)
	})

	reading := Reading{Format: JSONLines, Key: r.key}
	switch {
	case s.Type.IsDocument():
		reading.Key = []string{"_id"}
	case r.wrapped:
		reading.Key = []string{keyName}
		reading.Value = valueName
	}
	if r.deadlines {
		reading.Expires = cmp.Or(o.Expires, deadlineName)
	}
	return r.report(reading, "member", f.notes), err
}

// errorAt gives err the position of a member of the current line.
func (r *jsonReader) errorAt(member string, err error) error {
	return fmt.Errorf("%s: %w", Position(r.number, memberColumn(r.line, member)), err)
}

// row converts the object on the current line.
func (r *jsonReader) row(object map[string]any) (row Row, err error) {
	row.Line = r.number
	r.rows++
	var value any = object
	switch {
	case r.wrapped:
		value, err = r.unwrap(object, &row)
	case r.isWrapped(object): // but the first line was flat
		err = invalid(`line %d: the row has the form {"key":…,"value":…}, but line %d is a flat object; `+
			`write all lines in one form%s`, r.number, r.first, r.flatHint())
	default: // a flat object
		row.Key, err = r.takeKey(object)
		if err == nil && r.expires != "" && r.expires != None {
			row.Deadline, err = r.deadline(object, r.expires)
			r.take(object, r.expires)
		}
	}
	if err != nil {
		return row, err
	}

	value = shortenFloats(value, func() {
		r.converted.add("a float with more digits than it needs", func() string { return Position(r.number, 0) })
	})
	row.Value, err = r.schema.Type.Import(value)
	if err != nil {
		return row, r.blame(err)
	}
	return row, row.complete(r.schema) // checks the sizes, and derives or verifies a content key
}

// blame adds a position to err, the error with which Import has refused the current row's value. In a flat object, it imports
// each field by itself to find the one at fault. If all of them pass, the error names only the line.
func (r *jsonReader) blame(err error) error {
	if r.wrapped {
		return r.errorAt(valueName, err)
	}
	object, _ := parseObject(r.line, r.number) // again, because Import has modified the first result
	shortenFloats(object, func() {})
	for _, name := range slices.Sorted(maps.Keys(object)) {
		if t := r.schema.Type.Field(name); t != nil && object[name] != nil {
			if _, wrong := t.Import(object[name]); wrong != nil {
				return r.errorAt(name, fmt.Errorf("field %s: %w", message.Quote(name), wrong))
			}
		}
	}
	return fmt.Errorf("line %d: %w", r.number, err)
}

// flatHint ends an error with the way to import flat objects that look like wrapped rows.
func (r *jsonReader) flatHint() string {
	if r.schema.Key.Content {
		return ""
	}
	return `; to store each whole object as a value, set the option "key" to key`
}

func (r *jsonReader) unknownMemberError(name string) error {
	advice := `a row has "key", "value" and optionally "expires"`
	if isTimeToLive(name) { // a TTL cannot be imported, because the file does not say when it started
		advice = `a file holds deadlines, not times to live, so remove it or replace it with "expires", ` +
			`such as "expires":"2030-01-31T12:00:00Z"`
	}
	return invalid("line %d: unknown member %s; %s%s", r.number, message.Quote(name), advice, r.flatHint())
}

// unwrap returns the value of a wrapped object, and sets the key and the deadline of row.
func (r *jsonReader) unwrap(object map[string]any, row *Row) (value any, err error) {
	value, has := object[valueName]
	if names := unknownMembers(object); names != nil {
		return nil, r.unknownMemberError(slices.Min(names))
	}
	if !has {
		return nil, invalid(`line %d: the member "value" is missing; add it%s`, r.number, r.flatHint())
	}

	switch key := object[keyName]; {
	case r.schema.Key.Content && (key == nil || key == ""): // the key is derived from the value
	case key == nil:
		return nil, invalid(`line %d: the member "key" is missing; add it`, r.number)
	default:
		row.Key, err = r.parseKey(key)
		if err != nil {
			return nil, r.errorAt(keyName, err)
		}
	}

	if isListed(object) {
		for range listedMembers { // the Report counts each dropped member
			r.converted.add("version, type and size of a listing, dropped", func() string { return Position(r.number, 0) })
		}
	}
	// If the option Expires is None or names another member, "expires" would be dropped silently.
	if object[deadlineName] != nil && cmp.Or(r.expires, deadlineName) != deadlineName {
		return nil, invalid(`line %d: the member "expires" is neither a deadline nor part of "value"%s`, r.number, r.flatHint())
	}
	row.Deadline, err = r.deadline(object, deadlineName)
	if err != nil {
		err = fmt.Errorf("%w%s", err, r.flatHint())
	}
	return value, err
}

// deadline returns the deadline in a member, or 0 if it is absent or null.
func (r *jsonReader) deadline(object map[string]any, member string) (int64, error) {
	if object[member] == nil {
		return 0, nil
	}
	ms, err := parseDeadline(fmt.Sprint(object[member]))
	if err != nil {
		return 0, r.errorAt(member, err)
	}
	return ms, nil
}

// take removes a member from a flat object, unless it is also a field of the value.
func (r *jsonReader) take(object map[string]any, member string) {
	if r.schema.Type.Field(member) == nil {
		delete(object, member)
	}
}

// takeKey returns the key of a flat object, and removes the members that are not also fields of the value.
func (r *jsonReader) takeKey(object map[string]any) (key []byte, err error) {
	if r.key == nil { // a content key, which is derived from the value
		return nil, nil
	}
	if numbersRows(r.key) {
		return r.schema.Key.Parse(strconv.Itoa(r.rows))
	}
	parts := make([]any, len(r.key))
	for i, name := range r.key {
		parts[i] = object[name]
		if parts[i] == nil {
			return nil, invalid("line %d: the member %s is missing; "+
				"add it, or name the member that holds the key with the option \"key\"", r.number, message.Quote(name))
		}
	}

	var v any = parts
	if len(parts) == 1 {
		v = parts[0]
	}
	key, err = r.parseKey(v)
	if err != nil {
		return nil, r.errorAt(r.key[0], err)
	}
	for _, name := range r.key {
		r.take(object, name)
	}
	return key, nil
}

// parseKey encodes a key from its JSON value.
func (r *jsonReader) parseKey(v any) ([]byte, error) {
	switch v := v.(type) {
	case string:
		return r.schema.Key.Parse(v)
	case json.Number:
		return r.schema.Key.Parse(string(v))
	case []any:
		if text, err := tables.FileJSON(v); err == nil && len(r.schema.Key.Columns) > 1 {
			return r.schema.Key.Parse(string(text))
		}
	}
	return nil, invalid("the key must be a string or a number, or a list of them if it has several columns")
}

// document converts the current line to a row of a namespace. It checks everything that a put of the document would check.
func (r *jsonReader) document() (row Row, err error) {
	d, err := document.Parse(r.line)
	if err != nil {
		return row, lineError(err, r.number)
	}
	if d.ID == "" {
		return row, invalid(`line %d: the member "_id" is missing; add the document's ID`, r.number)
	}
	if _, _, err := document.SplitName("namespace/" + d.ID); err != nil { // validates the ID; the namespace does not matter
		return row, r.errorAt("_id", err)
	}

	// A put gives IDs to the entries that lack one (Sign). Do the same on a copy, so that the checks see the real size.
	ids := 0
	fakeID := func() string { // as long as real IDs
		ids++
		return fmt.Sprintf("x%011d", ids)
	}
	signed := document.Sign(d.Copy(), nil, fakeID)
	err = signed.Check()
	if err == nil {
		_, err = document.Put(nil, signed) // a trial against no existing document; it stores nothing
	}
	if err != nil {
		return row, lineError(err, r.number)
	}

	row = Row{Value: r.line, Line: r.number}
	row.Key, err = r.schema.Key.Encode(d.ID)
	return row, err
}
