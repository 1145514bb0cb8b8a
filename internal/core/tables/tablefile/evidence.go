package tablefile

import (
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

// evidence is what the cells of one column have in common. Infer passes each cell to add, and then asks kind for the type.
// The column gets the type bool, int or float only if every cell that has a value fits that type. Otherwise it is text.
//
//	cell          counted in
//	(empty)       empties
//	42            cells, ints, plainInts, floats
//	1.5           cells, floats
//	007           cells only, because a number would lose the zeros
//	true          cells, words, bools
//	hello         cells, words
//
// A column of numbers may still stay text, because its cells may mean something else: 3.10 may be a version, and 1,234 a list.
// A quoted cell that would change keeps it text too (TABLEFILE6).
// add collects the signs of that, and settleTypes (infer.go) judges them after the pass.
//
// A field that "describes" a cell holds its position and text for a message, and is "" if there is no such cell.
type evidence struct {
	// Each cell counts in exactly one of these three: it has a value, is empty, or has a word that stands for a missing value.
	cells, empties, nulls int
	// emptyTexts counts those of empties that the file marks as text, such as "". In a column of text, they are not missing values.
	emptyTexts int

	// These count the cells that fit each type. A cell may fit several.
	plainInts, ints, floats int  // plainInts are those of ints that are written as a program prints them
	bools, deadlines        int  // a deadline is a time as an export writes it
	hasTime                 bool // some cell is a time with its zone; findSpecial uses this and deadlines

	// With these, settleTypes decides whether a column of numbers stays text.
	numbers      *numbers         // reads the column's numbers, and tracks their decimal mark
	notation     csvtext.Notation // finds the cells that would lose information as numbers
	firstChanged string           // describes a quoted cell that would read back differently in any type but text
	firstComma   string           // describes a cell that stays text, but would be a number with a decimal comma
	doubt        string           // the decision of settleTypes: it describes the cell that keeps the column text

	// Words are the cells that do not even look like numbers.
	words      int
	markers    []string // the different words that usually mean a missing value, such as NA
	otherWords bool     // some word is not such a marker

	// These describe the first cell that is a word, looks like JSON, is empty, or is too long for a key.
	firstWord, firstJSON, firstEmpty, firstLong string
}

// identifier matches codes that look like numbers, but would not survive as one: 007, +4930123, 12E3, 10.100.200.123, 555 123 456.
var identifier = regexp.MustCompile(`^[-−]?0[0-9]|^\+|^-0$|[eE][0-9]|^[0-9]+(\.[012][0-9]{2}){3}$|^[0-9]+( [0-9]+)+$`)

var zonedTime = regexp.MustCompile(`^\d{4}-\d\d-\d\d[Tt ][\d:.,]+([Zz]|[-+]\d\d:\d\d)$`)

var floatType, _ = tables.ParseType([]byte("float"))

// add examines cell i of the current row.
func (e *evidence) add(r *records, i int) {
	cell := r.cell(i)
	written := strings.TrimSpace(cell)
	null := r.isNull(i)
	where := func() string { return r.where(i) }
	describe := func() string { return where() + ": " + message.Quote(written) }

	protected := r.isQuoted(i) && !null && cell != "" && e.firstChanged == ""
	if protected && !readsBack(cell) {
		e.firstChanged = where() + ": " + message.Quote(cell)
		protected = false
	}

	switch {
	case null && written != "":
		e.nulls++
		return
	case written == "":
		e.empties++
		if e.empties == 1 {
			e.firstEmpty = where()
		}
		if r.isText(i) {
			e.emptyTexts++
		}
		return
	case len(cell) > keyLimit && e.firstLong == "" && len(csvtext.CellText(cell)) > keyLimit: // noted, and then examined as usual
		e.firstLong = where()
	}

	earlierCells := e.cells // those before this one
	e.cells++
	s := csvtext.UsualNotation(written) // rewrites full-width digits, and negative numbers such as (35)
	if s != written && e.notation.Unusual == "" {
		e.notation.Unusual = describe()
	}

	// An integer fits the type int and, if it is short, float.
	if isInt64(s) {
		e.ints++
		if s == written {
			e.plainInts++
		}
		if len(s) <= 15 { // a float holds 15 digits exactly
			e.floats++
		}
		return
	}

	// A cell that does not look like a number is a word. It may also be a time.
	if !csvtext.IsNumeric(s) {
		e.addWord(written, describe)
		e.hasTime = e.hasTime || zonedTime.MatchString(written)
		if isExportedDeadline(cell) {
			e.deadlines++
		}
		return
	}

	// The cell is numeric, but it stays text if it is too large for an int, looks like a code, or may be a list such as "1,2".
	if csvtext.IsPlainInteger(s) || identifier.MatchString(s) {
		return
	}
	// In a comma-separated file without a known decimal mark, only numbers that are valid with a decimal point count.
	if e.numbers.commaFile && e.numbers.mark == "" && csvtext.ReadNumber(s, ".") == "" {
		if e.firstComma == "" && csvtext.ReadNumber(s, ",") != "" {
			e.firstComma = describe()
		}
		return
	}
	if e.ints < earlierCells && e.floats < earlierCells { // earlier cells have already ruled out both int and float
		return
	}

	// Count the types that the number fits. n is the number in JSON's notation; true says that it may have a fraction.
	if n := e.numbers.read(s, true, where); n != "" {
		if isInt64(n) {
			e.ints++
		}
		if _, err := floatType.Import(json.Number(csvtext.ShortFloat(n))); err == nil {
			e.floats++
		}
		// Note whether the cell would lose something as a number, such as the last zero of 3.10. For an ambiguous number such as
		// 1,234, read returns the placeholder "0". Skip that, because the user is first asked about the decimal mark. The exception
		// is a comma-separated file, where settleTypes may keep the column as text instead, and then needs the cell's description.
		if n != "0" || e.numbers.commaFile {
			e.notation.Add(s, n, describe)
		}
		if protected && n != "0" && n != s { // such as "1.234" in a file that has decimal commas
			e.firstChanged = describe()
		}
	}
}

// readsBack reports whether s is a number or a boolean exactly as an export writes it.
func readsBack(s string) bool {
	if s == "true" || s == "false" || csvtext.IsPlainInteger(s) {
		return true
	}
	f, err := strconv.ParseFloat(s, 64)
	return err == nil && csvtext.IsNumeric(s) && csvtext.FormatFloat(f) == s
}

// needsProtection reports whether Infer may take a text for a number or a boolean that reads back differently, unless it is quoted.
func needsProtection(s string) bool {
	word := strings.TrimSpace(s)
	mayBeNumber := strings.ContainsAny(word, "0123456789") && csvtext.IsNumeric(word) && !identifier.MatchString(word)
	return (mayBeNumber || isBoolean(word)) && !readsBack(s)
}

func isBoolean(word string) bool {
	return strings.EqualFold(word, "true") || strings.EqualFold(word, "false")
}

// addWord records a cell that does not look like a number.
func (e *evidence) addWord(word string, describe func() string) {
	e.words++
	if e.words == 1 {
		e.firstWord = describe()
	}
	switch {
	case isBoolean(word):
		e.bools++
	case e.firstJSON == "" && strings.ContainsAny(word[:1], `{["`) && json.Valid([]byte(word)):
		e.firstJSON = describe()
	}

	e.otherWords = e.otherWords || !csvtext.IsUsualNull(word)
	if !e.otherWords && !slices.Contains(e.markers, word) {
		e.markers = append(e.markers, strings.Clone(word))
	}
}

// kind returns the type that fits all cells of the column. If settleTypes has set e.doubt, the type is text.
func (e *evidence) kind() string {
	switch {
	case e.cells == 0 || e.doubt != "": // text, which can hold anything
	case e.cells == e.bools:
		return "bool"
	case e.cells == e.ints:
		return "int"
	case e.cells == e.floats:
		return "float"
	}
	return "text"
}

// isOptional reports whether some cell of the column is a missing value.
func (e *evidence) isOptional() bool {
	if e.nulls > 0 || e.empties > e.emptyTexts {
		return true
	}
	return e.empties > 0 && e.kind() != "text" // no other type can store empty text
}

func (e *evidence) isNumber() bool { return e.kind() == "int" || e.kind() == "float" }

// whyText explains the type text where the user may expect another, and describes the first cell that caused it. The first reason
// that applies wins. It returns "" if there is nothing to explain.
func (e *evidence) whyText(o Options) (reason, first string) {
	switch {
	case e.doubt != "" && e.bools > 0:
		return "quoted cells would change as booleans; if they are booleans, drop the table and create it with that type", e.doubt
	case e.doubt != "":
		return `cells may be versions, lists or labels; ` +
			`if they are numbers, drop the table and set the option "decimal" to point or comma`, e.doubt
	case e.firstComma != "" && e.words == 0:
		return `cells may be lists; if they are numbers, drop the table and set the option "decimal" to comma`, e.firstComma
	case e.firstJSON != "": // as in the export of a list or of the type any, but text can look the same
		return "cells look like JSON; to keep JSON values, import into a table that has the type any for them", e.firstJSON
	case e.words > 0 && e.words < e.cells && !e.otherWords:
		markers := strings.Join(slices.Concat(o.Null, e.markers), ",")
		reason = fmt.Sprintf(`not all cells are numbers; if values are missing, drop the table and set the option "null" to %s`,
			Argument(markers))
		return reason, e.firstWord
	case e.words > 0 && 2*e.words <= e.cells:
		return "not all cells are numbers", e.firstWord
	}
	return "", ""
}
