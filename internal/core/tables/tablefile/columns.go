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

// The names of the columns, and of the members in JSON Lines, that are not fields.
const (
	keyName      = "key"
	valueName    = "value"
	deadlineName = "expires"
)

type role int

const (
	keyPart role = iota
	field
	wholeValue
	deadline
)

// column is a column that a table's CSV file can have.
type column struct {
	name     string
	role     role
	optional bool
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
	unique := func(name string) string {
		for slices.ContainsFunc(slices.Concat(keys, values), func(c column) bool { return loosely(c.name) == loosely(name) }) {
			name = "_" + name
		}
		return name
	}
	if s.Key.Content {
		keys = []column{{name: unique(keyName), optional: true, keyType: "content"}}
	}
	for i, c := range s.Key.Columns {
		name := c.Name
		if name == "" {
			if name = keyName; len(s.Key.Columns) > 1 {
				name += strconv.Itoa(i + 1)
			}
		}
		keys = append(keys, column{name: unique(name), keyType: c.Type})
	}
	if s.Type.Kind() != "object" {
		values = []column{{name: unique(valueName), role: wholeValue, optional: s.Type.Kind() == "null", typ: s.Type}}
	}
	return slices.Concat(keys, values, []column{{name: unique(deadlineName), role: deadline, optional: true}})
}

// uniqueNames returns a valid field name for each column. One without a name is called column1, column2 and so on by its position,
// and a repeated name gets _2, _3 and so on.
func uniqueNames(names []string) []string {
	unique, taken, given := make([]string, len(names)), map[string]int{}, map[string]bool{}
	for i, name := range names {
		unique[i] = strings.TrimRightFunc(strings.TrimSpace(name), func(r rune) bool { return r == '?' || unicode.IsSpace(r) }) // ? marks an optional field
		given[unique[i]] = true
	}
	for i, base := range unique {
		own := base != "" && base != "*"
		if !own {
			base = "column" + strconv.Itoa(i+1)
		}
		name := base
		for n := max(taken[base], 1); taken[name] > 0 || given[name] && (!own || name != base); {
			n++
			if name = base + "_" + strconv.Itoa(n); own {
				taken[base] = n
			}
		}
		unique[i], taken[name] = name, 1
	}
	return unique
}

// namesFor gives a header the names that Infer would, where the table or the key has them. The file that has created a table can
// therefore be imported again.
func namesFor(names []string, columns []column, key []string) []string {
	known, seen := map[string]bool{}, map[string]bool{}
	for _, c := range columns {
		known[c.name] = true
	}
	all := uniqueNames(names)
	for i, name := range names {
		if !known[all[i]] && !slices.Contains(key, all[i]) || known[name] && !seen[name] {
			all[i] = name
		}
		seen[name] = true
	}
	return all
}

func exactly(name string) string { return name }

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

var spellings = []func(string) string{exactly, loosely, roughly}

// findName returns the index of a name in a header, or -1.
func findName(header []string, name string) int {
	for _, spell := range spellings {
		if i := slices.IndexFunc(header, func(h string) bool { return spell(h) == spell(name) && spell(h) != "" }); i >= 0 {
			return i
		}
	}
	return -1
}

// layout assigns the cells of a file's rows to a table's columns.
type layout struct {
	columns []column
	at      []int  // for each column, the index of its cell, or -1
	used    []bool // for each cell of the header
	matches int    // columns that were found by name
	notes   []string
}

// matchHeader finds a table's columns in a header. The layout counts the matches even if there is an error.
func matchHeader(header []string, line int, s Schema, o Options) (*layout, error) {
	l, key := &layout{columns: columnsOf(s), used: make([]bool, len(header))}, o.Key
	l.at = slices.Repeat([]int{-1}, len(l.columns))
	named := make([]bool, len(l.columns)) // by an option
	name := func(i int, name string, absent bool) {
		l.columns[i].name, l.columns[i].optional, named[i] = name, absent || l.columns[i].role == deadline, true
		if at := findName(header, name); at >= 0 && !absent {
			l.at[i] = at
			l.matches++
		}
	}
	for i := range key {
		name(i, key[i], numbersRows(key))
	}
	last := len(l.columns) - 1
	if o.Expires != "" {
		name(last, o.Expires, o.Expires == None)
	} else if at := findName(header, l.columns[last].name); at >= 0 && slices.Contains(l.at, at) { // a key that is called expires
		name(last, None, true)
	}
	for _, spell := range spellings {
		l.matchBy(spell, header, named)
	}
	for i, at := range l.at { // last, because a field may share its cell with the key or the deadline
		if named[i] && at >= 0 {
			l.used[at] = true
		}
	}
	// An explicit header option counts as a match of the names, unless the line may have been split at the wrong delimiter.
	if len(header) <= 2 && l.matches == 0 && o.csv().HeaderLine() > 0 && (o.Delimiter != "" || !strings.ContainsAny(strings.Join(header, ""), ",;\t|")) {
		if l.matches = len(header); len(header) == 2 && l.columns[last-1].role == wholeValue && l.mayBeKey(0, s, key) {
			l.at[0], l.used[0] = 0, true
		}
	}
	l.matchRest(header, s, key)
	if unknown := l.unknown(header); unknown != nil {
		return l, l.unknownError(header, line, unknown, l.mayBeKey(unknown[0], s, key))
	}
	for i, c := range l.columns {
		if l.at[i] < 0 && (!c.optional || i == last && o.Expires != "" && o.Expires != None) {
			hint := "add it"
			if c.role == keyPart && key == nil {
				hint = "add it, or name the column that holds the key with the option \"key\""
			}
			return l, invalid("line %d: the header lacks the column %s; %s", line, message.Quote(c.name), hint)
		}
	}
	return l, nil
}

// matchBy assigns the free cells whose spelling fits exactly one free column. It leaves out the columns to skip.
func (l *layout) matchBy(spell func(string) string, header []string, skip []bool) {
	free := map[string][]int{}
	for i := range l.columns {
		if name := spell(l.columns[i].name); l.at[i] < 0 && !skip[i] && name != "" {
			free[name] = append(free[name], i)
		}
	}
	for at, name := range header {
		if c := free[spell(name)]; len(c) == 1 && !l.used[at] && l.at[c[0]] < 0 {
			l.at[c[0]], l.used[at] = at, true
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

// mayBeKey reports whether an unknown cell would be the key if it were the only one.
func (l *layout) mayBeKey(at int, s Schema, key []string) bool {
	return at == 0 && key == nil && l.at[0] < 0 && len(s.Key.Columns) == 1 && s.Key.Columns[0].Name == ""
}

// unknownError names the cells that keep a header from matching. A first cell that may be the key is not one of them.
func (l *layout) unknownError(header []string, line int, unknown []int, firstMayBeKey bool) error {
	const maxNames = 5
	advice := `, or name the column that holds the key with the option "key"`
	if firstMayBeKey && len(unknown) > 1 {
		unknown, advice = unknown[1:], fmt.Sprintf(", and the first column, %s, will be the key", message.Quote(header[0]))
	} else if l.at[0] >= 0 {
		advice = ""
	}
	var names []string
	for _, i := range unknown[:min(len(unknown), maxNames)] {
		if slices.ContainsFunc(header[:i], func(h string) bool { return loosely(h) == loosely(header[i]) }) {
			return invalid("%s: the header has %s twice; remove one of the two columns", Position(line, i+1), message.Quote(header[i]))
		}
		names = append(names, message.Quote(header[i]))
	}
	subject, them := "column "+names[0], "it"
	if len(names) > 1 {
		subject, them = "columns "+strings.Join(names, ", "), "them"
	}
	if len(unknown) > maxNames {
		subject += fmt.Sprintf(" and %d more", len(unknown)-maxNames)
	}
	return invalid("%s: the table has no %s (its columns are %s); rename or remove %s%s", Position(line, unknown[0]+1), subject, l.names(), them, advice)
}

// matchRest assigns the only unknown cell to a column that the table gives no name: the first cell to the key, or else any to the value.
func (l *layout) matchRest(header []string, s Schema, key []string) {
	if l.matches > 0 && header[0] == "" && l.mayBeKey(0, s, key) && l.unknown(header) == nil { // the index of pandas or R
		header[0], l.at[0], l.used[0] = "column1", 0, true
	}
	unknown := l.unknown(header)
	if l.matches == 0 || len(unknown) != 1 {
		return
	}
	at, c, subject := unknown[0], slices.IndexFunc(l.columns, func(c column) bool { return c.role == wholeValue }), "value"
	if l.mayBeKey(at, s, key) {
		c, subject = 0, "key"
	}
	if c >= 0 && l.at[c] < 0 {
		l.at[c], l.used[at] = at, true
		l.notes = append(l.notes, fmt.Sprintf("used the column %s as the %s", message.Quote(header[at]), subject))
	}
}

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
