package tablefile

import (
	"cmp"
	"encoding/json"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"dmalloc/internal/core/csvtext"
	"dmalloc/internal/core/table"
	"dmalloc/message"
)

// evidence is what the cells of one column have in common.
type evidence struct {
	cells, blanks, nulls    int // cells counts the others
	plainInts, ints, floats int // cells that fit each type
	bools, deadlines        int
	numbers                 numbers
	notation                notation
	doubt                   string // describes a cell that may be a number, but also something that a number would not keep

	words      int      // cells that do not even look like numbers
	markers    []string // the different words that usually mean a missing value
	otherWords bool     // some word does not

	// These describe the first such cell.
	firstWord, firstJSON, firstBlank, firstLong string
}

// identifier matches codes that look like numbers, but would not survive as one: 007, +4930123, 12E3, 10.100.200.123, 555 123 456.
var identifier = regexp.MustCompile(`^[-−]?0[0-9]|^\+|^-0$|[eE][0-9]|^[0-9]+(\.[012][0-9]{2}){3}$|^[0-9]+( [0-9]+)+$`)

var floatType, _ = table.ParseType([]byte("float"))

func (e *evidence) add(cell string, null bool, where func() string) {
	written := strings.TrimSpace(cell)
	describe := func() string { return where() + ": " + message.Quote(written) }
	switch {
	case null:
		e.nulls++
		return
	case written == "":
		if e.blanks++; e.blanks == 1 {
			e.firstBlank = where()
		}
		return
	case len(cell) > keyLimit && e.firstLong == "" && len(csvtext.CellText(cell)) > keyLimit:
		e.firstLong = where()
	}
	seen := e.cells
	e.cells++
	s := csvtext.UsualNotation(written)
	if isInt64(s) {
		if e.ints++; s == written {
			e.plainInts++
		}
		if len(s) <= 15 {
			e.floats++
		}
		return
	}
	if !csvtext.IsNumeric(s) {
		e.addWord(written, describe)
		if isExportedDeadline(cell) {
			e.deadlines++
		}
		return
	}
	if e.ints < seen && e.floats < seen || csvtext.IsPlainInteger(s) || identifier.MatchString(s) {
		return
	}
	if e.numbers.commaFile && e.numbers.mark == "" && csvtext.ReadNumber(s, ".") == "" { // "1,2" may be a list
		return
	}
	if n := e.numbers.read(s, true, where); n != "" {
		if isInt64(n) {
			e.ints++
		}
		if _, err := floatType.Import(json.Number(csvtext.ShortFloat(n))); err == nil {
			e.floats++
		}
		if n != "0" || e.numbers.commaFile { // otherwise a question about the decimal mark comes first
			e.notation.add(s, n, describe)
		}
	}
}

func (e *evidence) addWord(word string, describe func() string) {
	if e.words++; e.words == 1 {
		e.firstWord = describe()
	}
	switch {
	case strings.EqualFold(word, "true") || strings.EqualFold(word, "false"):
		e.bools++
	case e.firstJSON == "" && strings.ContainsAny(word[:1], `{["`) && json.Valid([]byte(word)):
		e.firstJSON = describe()
	}
	if e.otherWords = e.otherWords || !csvtext.IsUsualNull(word); !e.otherWords && !slices.Contains(e.markers, word) {
		e.markers = append(e.markers, strings.Clone(word))
	}
}

func (e *evidence) kind() string {
	switch {
	case e.cells == 0 || e.doubt != "":
	case e.cells == e.bools:
		return "bool"
	case e.cells == e.ints:
		return "int"
	case e.cells == e.floats:
		return "float"
	}
	return "text"
}

func (e *evidence) isNumber() bool { return e.kind() == "int" || e.kind() == "float" }

// whyText explains the type text where the user may expect another, and describes the first cell that caused it.
func (e *evidence) whyText(o Options) (reason, first string) {
	switch {
	case e.doubt != "":
		return `cells may be versions or lists; if they are numbers, drop the table and set the option "decimal" to point or comma`, e.doubt
	case e.firstJSON != "": // as in the export of a list or of the type any, but text can look the same
		return "cells look like JSON; to keep JSON values, import into a table that has the type any for them", e.firstJSON
	case e.words > 0 && e.words < e.cells && !e.otherWords:
		return fmt.Sprintf(`not all cells are numbers; if values are missing, drop the table and set the option "null" to %s`, Argument(strings.Join(slices.Concat(o.Null, e.markers), ","))), e.firstWord
	case e.words > 0 && 2*e.words <= e.cells:
		return "not all cells are numbers", e.firstWord
	}
	return "", ""
}

// notation finds the numbers whose digits say more than their value: 1.10 may be a version, and 10,200,300 a list. Other cells of
// the column can prove that the zeros and the separators are only formatting.
type notation struct {
	zeroEnded, grouped string // describe the first such cell
	decimals           int    // of the first fraction
	varied             bool   // another fraction has more or fewer
	padded             bool   // a fraction is not part of a version: 1.05, -1.10, 1.1000
	formatted          bool   // such a fraction ends with a zero, so the zeros are formatting even if their number varies: 1.00
	thousands          bool   // a grouped number is not a list: 1,050 or 1,234.5
}

var zeroGroup = regexp.MustCompile(`[.,]0`)

// add takes a number as it is written, and in JSON's notation.
func (n *notation) add(written, number string, describe func() string) {
	_, fraction, hasFraction := strings.Cut(number, ".")
	switch {
	case strings.ContainsAny(number, "eE"):
	case !hasFraction:
		if n.grouped == "" && strings.ContainsAny(written, ".,") {
			n.grouped = describe()
		}
		n.thousands = n.thousands || zeroGroup.MatchString(written)
	case strings.Contains(written, ","):
		n.thousands, n.padded = true, true
	default:
		n.decimals = cmp.Or(n.decimals, len(fraction))
		n.varied = n.varied || n.decimals != len(fraction)
		n.padded = n.padded || fraction[0] == '0' || number[0] == '-' || len(fraction) > 3
		if len(fraction) > 1 && strings.HasSuffix(fraction, "0") {
			if n.formatted = n.formatted || fraction[0] == '0' || number[0] == '-'; n.zeroEnded == "" {
				n.zeroEnded = describe()
			}
		}
	}
}

// doubt describes a cell that may lose information as a number, or returns "".
func (n *notation) doubt() string {
	switch {
	case n.zeroEnded != "" && !n.formatted && (n.varied || !n.padded):
		return n.zeroEnded
	case !n.thousands && !n.formatted:
		return n.grouped
	}
	return ""
}
