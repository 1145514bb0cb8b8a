package csvtext

import (
	"encoding/json"
	"fmt"
	"regexp"
	"strings"
	"unicode"
	"unicode/utf8"

	"dmalloc/internal/core/tables"
)

// Text passes through two independent layers on its way into a file. The inner one may put an apostrophe in front, and CellText
// undoes it. The outer one is CSV's usual quoting, which the Scanner undoes.
//
//	form      when                                        text   before quoting
//	plain     usually                                     abc    abc
//	guard     a spreadsheet would run it as a formula     =1+1   '=1+1
//	literal   it would not read back otherwise            a CR   '"\r"

// formulaStarts has the characters that make a spreadsheet treat a cell as a formula, in their ASCII and full-width forms.
const formulaStarts = "-=+@－＝＋＠"

var (
	negativeNumber = regexp.MustCompile(`^-[0-9]+(\.[0-9]+)?([eE][-+]?[0-9]+)?$`)
	// Spreadsheets may also split unquoted text at semicolons and tabs.
	innerFormula = regexp.MustCompile(`[;\t] *[` + formulaStarts + `]`)
)

// Cell encodes a CSV cell, and guards it with an apostrophe if a spreadsheet would run it as a formula. It does its own quoting,
// because encoding/csv cannot be told to quote a cell.
func Cell(s string) string { return quote(guard(s)) }

// guard puts an apostrophe in front of text that looks like a formula.
func guard(s string) string {
	if LooksLikeFormula(s) {
		return "'" + s
	}
	return s
}

// quote puts a cell in double quotes if it needs them.
func quote(s string) string {
	if needsQuotes(s) {
		return `"` + strings.ReplaceAll(s, `"`, `""`) + `"`
	}
	return s
}

// needsQuotes reports whether a reader could trim or split an unquoted cell, or a spreadsheet could find a formula inside it.
func needsQuotes(s string) bool {
	first, _ := utf8.DecodeRuneInString(s)
	if unicode.IsSpace(first) || strings.ContainsAny(s, ",\"\n") {
		return true
	}
	return strings.ContainsAny(s, ";\t") && innerFormula.MatchString(s)
}

// LooksLikeFormula reports whether a spreadsheet might run s as a formula. A lone minus sign and a negative number are harmless,
// and a leading tab is always suspect. It skips leading spaces, which spreadsheets may trim. It also skips leading apostrophes:
// the user's own '=x then gets a guard too, so CellText can always remove exactly one apostrophe.
func LooksLikeFormula(s string) bool {
	if s == "-" {
		return false
	}
	trimmed := strings.TrimLeftFunc(s, func(r rune) bool { return r == '\'' || unicode.IsSpace(r) })
	first, _ := utf8.DecodeRuneInString(trimmed)
	if strings.HasPrefix(s, "\t") {
		return true
	}
	return strings.ContainsRune(formulaStarts, first) && !negativeNumber.MatchString(s)
}

// IsControl reports C0 and C1 controls except newline and tab, line separators, and bidirectional overrides and isolates.
func IsControl(r rune) bool {
	control := unicode.IsControl(r) && r != '\n' && r != '\t'
	separatorOrOverride := r >= 0x2028 && r <= 0x202e
	isolate := r >= 0x2066 && r <= 0x2069
	return control || separatorOrOverride || isolate
}

// SafeJSON writes JSON without the control characters that JSON allows in strings.
func SafeJSON(v any) (string, error) {
	b, err := tables.FileJSON(v)
	return EscapeJSON(string(b)), err
}

// EscapeJSON escapes the control characters in JSON text.
func EscapeJSON(s string) string {
	if !strings.ContainsFunc(s, IsControl) {
		return s
	}
	var b strings.Builder
	for _, r := range s {
		if IsControl(r) {
			fmt.Fprintf(&b, `\u%04x`, r)
		} else {
			b.WriteRune(r)
		}
	}
	return b.String()
}

// TextCell encodes text so that CellText, its inverse, gives it back. Text that CSV cannot carry becomes a literal: an apostrophe
// and a JSON string. That covers control characters, including CR. It also covers blank text, unless blankIsText says that a
// blank cell is read as text and not as a missing value.
func TextCell(s string, blankIsText bool) string {
	if s == "" && blankIsText { // a reader that does not know the table would take an empty cell for a missing value
		return `""`
	}
	guarded := guard(s)
	// The text does not read back if it already looks like a literal, for example.
	readsBack := CellText(guarded) == s && !strings.ContainsFunc(s, IsControl)
	if readsBack && (blankIsText || !IsBlank(s)) {
		return quote(guarded)
	}
	return LiteralCell(s)
}

// LiteralCell encodes text as an apostrophe and a JSON string.
func LiteralCell(s string) string {
	literal, _ := SafeJSON(s) // strings always encode
	return quote("'" + literal)
}

// CellText undoes the guard or the literal of a cell. Any other apostrophe is the user's.
func CellText(cell string) string {
	rest, marked := strings.CutPrefix(cell, "'")
	if !marked {
		return cell
	}
	if strings.HasPrefix(rest, `"`) && json.Valid([]byte(rest)) {
		if v, err := tables.ParseFileJSON([]byte(rest)); err == nil {
			return v.(string)
		}
	}
	if LooksLikeFormula(rest) {
		return rest
	}
	return cell
}

// IsBlank reports whether s has only white space.
func IsBlank(s string) bool { return strings.TrimSpace(s) == "" }
