package tablefile

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"unicode"

	"golang.org/x/text/unicode/norm"

	"dmalloc/internal/core/tables"
	"dmalloc/message"
)

// This file matches the header of a CSV file with a table. A column always belongs to the table, and a cell to the file.
// columnsOf lists the table's columns, and matchHeader finds the cell of each. For example:
//
//	the table's columns   key   age   city   expires
//	the file's header     name,City,Age
//	layout.at             0     2     1      -1
//
// Age and City match by name. The one cell that remains, name, becomes the key. The column expires holds deadlines, the times at
// which the rows expire. It is optional, and this file lacks it.

// The names of the columns, and of the members in JSON Lines, that are not fields.
const (
	keyName      = "key"
	valueName    = "value"
	deadlineName = "expires"
)

// role says which part of a row a column holds.
type role int

const (
	keyPart    role = iota // one column of the key
	field                  // one field of a value that is an object
	wholeValue             // a value of any other type
	deadline
)

// column is a column that a table's CSV file can have.
type column struct {
	name     string
	role     role
	optional bool         // the file need not have a cell for it
	keyType  string       // of a keyPart: text, int, bytes or content
	typ      *tables.Type // of a field or the wholeValue
}

// columnsOf lists the key's columns, the value's, and last the deadline. Fields keep their names, and other columns that would
// collide with one get underscores in front.
func columnsOf(s Schema) []column {
	var keys, values []column
	for _, name := range s.Type.Fields() {
		t := s.Type.Field(name)
		values = append(values, column{name: name, role: field, optional: t.Optional(), typ: t})
	}

	// unique prepends underscores until no column has the name, even with another case or spacing.
	unique := func(name string) string {
		collides := func(c column) bool { return loosely(c.name) == loosely(name) }
		for slices.ContainsFunc(slices.Concat(keys, values), collides) {
			name = "_" + name
		}
		return name
	}

	if s.Key.Content { // the key is the hash of the value, so a file need not have it
		keys = []column{{name: unique(keyName), role: keyPart, optional: true, keyType: "content"}}
	}
	for i, c := range s.Key.Columns {
		name := c.Name
		if name == "" {
			name = keyName
			if len(s.Key.Columns) > 1 {
				name += strconv.Itoa(i + 1)
			}
		}
		keys = append(keys, column{name: unique(name), role: keyPart, keyType: c.Type})
	}
	if s.Type.Kind() != "object" {
		values = []column{{name: unique(valueName), role: wholeValue, optional: s.Type.Kind() == "null", typ: s.Type}}
	}
	expires := column{name: unique(deadlineName), role: deadline, optional: true}
	return slices.Concat(keys, values, []column{expires})
}

// uniqueNames returns a valid field name for each column. One without a name is called column1, column2 and so on by its position,
// and a repeated name gets _2, _3 and so on.
func uniqueNames(names []string) []string {
	// Trim spaces, and any ? at the end, which would mark the field as optional.
	unique := make([]string, len(names))
	given := map[string]bool{} // the trimmed names
	isTrimmed := func(r rune) bool { return r == '?' || unicode.IsSpace(r) }
	for i, name := range names {
		unique[i] = strings.TrimRightFunc(strings.TrimSpace(name), isTrimmed)
		given[unique[i]] = true
	}

	// taken has the names that were assigned. Each maps to the last suffix that was tried for it, or to 1, so that the search
	// for a free suffix continues where it stopped.
	taken := map[string]int{}
	for i, base := range unique {
		hasName := base != "" && base != "*" // a field called * would make the type a map
		if !hasName {
			base = "column" + strconv.Itoa(i+1)
		}

		// A generated name must also avoid the names of later columns.
		isFree := func(name string) bool {
			generated := !hasName || name != base
			return taken[name] == 0 && !(generated && given[name])
		}
		name := base
		for n := max(taken[base], 1); !isFree(name); {
			n++
			name = base + "_" + strconv.Itoa(n)
			if hasName {
				taken[base] = n
			}
		}
		unique[i] = name
		taken[name] = 1
	}
	return unique
}

// namesFor returns the names of a header, prepared for matching with a table's columns, so that the file from which a table was
// created can be imported again. Infer has renamed that file's unnamed and repeated cells with uniqueNames: the header "a,,a"
// gave the columns a, column2 and a_2. namesFor repeats each such renaming if the new name is among columns or in key, the
// option Key. It never changes the first occurrence of a column's own name.
func namesFor(names []string, columns []column, key []string) []string {
	known := map[string]bool{}
	for _, c := range columns {
		known[c.name] = true
	}

	all := uniqueNames(names)
	seen := map[string]bool{}
	for i, name := range names {
		renamingMatches := known[all[i]] || slices.Contains(key, all[i])
		originalMatches := known[name] && !seen[name]
		if originalMatches || !renamingMatches {
			all[i] = name
		}
		seen[name] = true
	}
	return all
}

// exactly keeps a name as it is.
func exactly(name string) string { return name }

// loosely ignores case, surrounding spaces and Unicode normalization.
func loosely(name string) string { return strings.ToLower(norm.NFC.String(strings.TrimSpace(name))) }

// roughly keeps only letters and digits, so that "First Name" finds first_name.
func roughly(name string) string {
	return strings.Map(func(r rune) rune {
		if unicode.IsLetter(r) || unicode.IsDigit(r) {
			return r
		}
		return -1
	}, loosely(name))
}

// spellings has the ways to normalize names before they are compared, from the strictest.
var spellings = []func(string) string{exactly, loosely, roughly}

// findName returns the index of a name in a header, or -1.
func findName(header []string, name string) int {
	for _, spell := range spellings {
		matches := func(h string) bool { return spell(h) == spell(name) && spell(h) != "" }
		if i := slices.IndexFunc(header, matches); i >= 0 {
			return i
		}
	}
	return -1
}

// layout assigns the cells of a file's rows to a table's columns. The columns are in the order of columnsOf, so the first
// belongs to the key and the last is the deadline.
type layout struct {
	columns []column
	at      []int    // for each column, the index of its cell, or -1
	used    []bool   // for each cell of the header, whether a column has it
	matches int      // the number of columns that were found by name; findHeader prefers the line with the most
	notes   []string // for the Report
}

// matchHeader finds a table's columns in a header, which is on the given line. The layout counts the matches even if there is an
// error, because the caller tries several lines as the header.
func matchHeader(header []string, line int, s Schema, o Options) (*layout, error) {
	key := o.Key
	l := &layout{columns: columnsOf(s), used: make([]bool, len(header))}
	l.at = slices.Repeat([]int{-1}, len(l.columns))
	last := len(l.columns) - 1 // the deadline

	// First match the columns that options name, and then the others by their own names.
	named := l.matchOptions(header, o) // for each column, whether an option names it
	for _, spell := range spellings {
		l.matchBy(spell, header, named)
	}
	// Mark the cells of the named columns as used only now, because a field may share its cell with the key or the deadline.
	for i, at := range l.at {
		if named[i] && at >= 0 {
			l.used[at] = true
		}
	}

	// No name matches, but the user has said that this line of one or two cells is the header. Count its cells as matches, so
	// that they are assigned by position: matchRest does nothing without a match.
	if l.matches == 0 && isTrustedShortHeader(header, o) {
		l.matches = len(header)
		// The first of two cells is the key. matchRest then gives the second to the value.
		if len(header) == 2 && l.columns[last-1].role == wholeValue && l.mayBeKey(0, s, key) {
			l.assign(0, 0) // the key's column gets the first cell
		}
	}
	l.matchRest(header, s, key) // gives a single remaining cell to the key or the value

	// Every cell must have a column, and every required column a cell.
	if unknown := l.unknown(header); unknown != nil {
		return l, l.unknownError(header, line, unknown, l.mayBeKey(unknown[0], s, key))
	}
	for i, c := range l.columns {
		requestedDeadline := i == last && o.Expires != "" && o.Expires != None
		required := !c.optional || requestedDeadline
		if l.at[i] < 0 && required {
			hint := "add it"
			if c.role == keyPart && key == nil {
				hint = "add it, or name the column that holds the key with the option \"key\""
			}
			return l, invalid("line %d: the header lacks the column %s; %s", line, message.Quote(c.name), hint)
		}
	}
	return l, nil
}

// matchOptions applies the options Key and Expires, which say what the file calls the key's columns and the deadline. It gives
// those columns the file's names, and finds their cells. named[i] reports whether column i was treated so.
func (l *layout) matchOptions(header []string, o Options) (named []bool) {
	named = make([]bool, len(l.columns))
	// rename gives column i the name from an option, and finds its cell. absent means that the file has no cell for the column.
	rename := func(i int, name string, absent bool) {
		l.columns[i].name = name
		l.columns[i].optional = absent || l.columns[i].role == deadline
		named[i] = true
		if at := findName(header, name); at >= 0 && !absent {
			l.at[i] = at
			l.matches++
		}
	}

	for i, name := range o.Key {
		rename(i, name, numbersRows(o.Key)) // a key of row numbers has no cell
	}

	last := len(l.columns) - 1
	if o.Expires != "" {
		rename(last, o.Expires, o.Expires == None)
		return named
	}
	at := findName(header, l.columns[last].name)
	if at >= 0 && slices.Contains(l.at, at) { // the cell that is called expires holds the key, so there are no deadlines
		rename(last, None, true)
	}
	return named
}

// isTrustedShortHeader reports whether the option Header names a line of up to two cells, and that line was certainly split at
// the right delimiter: the user has stated the delimiter, or the cells contain no other one.
func isTrustedShortHeader(header []string, o Options) bool {
	if len(header) > 2 || o.csv().HeaderLine() <= 0 {
		return false
	}
	return o.Delimiter != "" || !strings.ContainsAny(strings.Join(header, ""), ",;\t|")
}

// assign records that a cell holds a column.
func (l *layout) assign(column, cell int) {
	l.at[column] = cell
	l.used[cell] = true
}

// matchBy compares names after normalizing them with spell. It assigns each unused cell to the column of the same name, if exactly
// one column without a cell has that name. It leaves out each column i for which skip[i] is set.
func (l *layout) matchBy(spell func(string) string, header []string, skip []bool) {
	free := map[string][]int{} // the columns without a cell, by their spelling
	for i := range l.columns {
		if name := spell(l.columns[i].name); l.at[i] < 0 && !skip[i] && name != "" {
			free[name] = append(free[name], i)
		}
	}

	for at, name := range header {
		candidates := free[spell(name)]
		if len(candidates) == 1 && !l.used[at] && l.at[candidates[0]] < 0 {
			l.assign(candidates[0], at)
			l.matches++
		}
	}
}

// unknown returns the named cells of a header that belong to no column.
func (l *layout) unknown(header []string) (cells []int) {
	for i, name := range header {
		if !l.used[i] && name != "" {
			cells = append(cells, i)
		}
	}
	return cells
}

// mayBeKey reports whether the cell with the index at, whose name matches no column, can serve as the key. It must be the first
// cell, and the table's key must be a single unnamed column that has no cell yet. key is the option Key, which must not be set.
func (l *layout) mayBeKey(at int, s Schema, key []string) bool {
	keyIsOpen := key == nil && l.at[0] < 0
	keyIsUnnamed := len(s.Key.Columns) == 1 && s.Key.Columns[0].Name == ""
	return at == 0 && keyIsOpen && keyIsUnnamed
}

// unknownError names the cells that keep a header from matching. A first cell that may be the key is not one of them.
func (l *layout) unknownError(header []string, line int, unknown []int, firstMayBeKey bool) error {
	const maxNames = 5
	advice := `, or name the column that holds the key with the option "key"`
	if firstMayBeKey && len(unknown) > 1 {
		unknown = unknown[1:]
		advice = fmt.Sprintf(", and the first column, %s, will be the key", message.Quote(header[0]))
	} else if l.at[0] >= 0 { // the key has its cell already
		advice = ""
	}

	var names []string
	for _, i := range unknown[:min(len(unknown), maxNames)] {
		if slices.ContainsFunc(header[:i], func(h string) bool { return loosely(h) == loosely(header[i]) }) {
			return invalid("%s: the header has %s twice; remove one of the two columns",
				Position(line, i+1), message.Quote(header[i]))
		}
		names = append(names, message.Quote(header[i]))
	}

	subject := "column " + names[0]
	them := "it"
	if len(names) > 1 {
		subject = "columns " + strings.Join(names, ", ")
		them = "them"
	}
	if len(unknown) > maxNames {
		subject += fmt.Sprintf(" and %d more", len(unknown)-maxNames)
	}
	return invalid("%s: the table has no %s (its columns are %s); rename or remove %s%s",
		Position(line, unknown[0]+1), subject, l.names(), them, advice)
}

// matchRest handles a header in which all cells but one have found their columns. The key and a whole value need not have names of
// their own in the table, so the remaining cell becomes the key if mayBeKey allows that, and otherwise the value.
// It may modify header.
func (l *layout) matchRest(header []string, s Schema, key []string) {
	// pandas and R write their index as a first cell without a name. It becomes the key, if every other cell has its column.
	if l.matches > 0 && header[0] == "" && l.mayBeKey(0, s, key) && l.unknown(header) == nil {
		header[0] = "column1"
		l.assign(0, 0)
	}

	unknown := l.unknown(header)
	if l.matches == 0 || len(unknown) != 1 {
		return
	}
	at := unknown[0]
	// c is the column that the remaining cell could fill: the key if that is allowed, or else the whole value, or -1.
	c := slices.IndexFunc(l.columns, func(c column) bool { return c.role == wholeValue })
	subject := "value"
	if l.mayBeKey(at, s, key) {
		c = 0
		subject = "key"
	}
	if c >= 0 && l.at[c] < 0 {
		l.assign(c, at)
		l.notes = append(l.notes, fmt.Sprintf("used the column %s as the %s", message.Quote(header[at]), subject))
	}
}

// names lists the columns, except the deadline, for a message.
func (l *layout) names() string {
	var all []string
	for _, c := range l.columns[:len(l.columns)-1] {
		all = append(all, message.Quote(c.name))
	}
	return strings.Join(all, ", ")
}

// checkKeyOption refuses an option that names more or fewer columns than the key has.
func checkKeyOption(s Schema, key []string) error {
	if numbersRows(key) && (len(s.Key.Columns) != 1 || s.Key.Columns[0].Type == "bytes") {
		return invalid("row numbers need a table with the key type int or text, not %s", s.Key)
	}
	if want := max(len(s.Key.Columns), 1); key != nil && len(key) != want {
		return invalid("the option \"key\" names %d columns, but the table's key has %d (%s)", len(key), want, s.Key)
	}
	return nil
}
