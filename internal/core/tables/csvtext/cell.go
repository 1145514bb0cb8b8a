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

const formulaStarts = "-=+@－＝＋＠"

var (
	negativeNumber = regexp.MustCompile(`^-[0-9]+(\.[0-9]+)?([eE][-+]?[0-9]+)?$`)
	// Spreadsheets may also split unquoted text at semicolons and tabs.
	innerFormula = regexp.MustCompile(`[;\t] *[` + formulaStarts + `]`)
)

// Cell encodes a CSV cell, and guards it with an apostrophe if a spreadsheet would run it as a formula. It does its own quoting,
// because encoding/csv cannot be told to quote a cell.
func Cell(s string) string { return quote(guard(s)) }

func guard(s string) string {
	if LooksLikeFormula(s) {
		return "'" + s
	}
	return s
}

func quote(s string) string {
	if first, _ := utf8.DecodeRuneInString(s); unicode.IsSpace(first) || strings.ContainsAny(s, ",\"\n") || strings.ContainsAny(s, ";\t") && innerFormula.MatchString(s) {
		return `"` + strings.ReplaceAll(s, `"`, `""`) + `"`
	}
	return s
}

// LooksLikeFormula looks past spaces, which spreadsheets may trim, and past apostrophes, so that a reader can tell an added
// apostrophe from the user's own.
func LooksLikeFormula(s string) bool {
	if s == "-" {
		return false
	}
	first, _ := utf8.DecodeRuneInString(strings.TrimLeftFunc(s, func(r rune) bool { return r == '\'' || unicode.IsSpace(r) }))
	return strings.HasPrefix(s, "\t") || strings.ContainsRune(formulaStarts, first) && !negativeNumber.MatchString(s)
}

// IsControl reports C0 and C1 controls except newline and tab, line separators, and bidirectional overrides and isolates.
func IsControl(r rune) bool {
	return unicode.IsControl(r) && r != '\n' && r != '\t' || r >= 0x2028 && r <= 0x202e || r >= 0x2066 && r <= 0x2069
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

// TextCell encodes text so that CellText gives it back. Text that CSV cannot carry becomes a literal: an apostrophe and a JSON
// string. That covers control characters, CR among them, and blank text unless blankIsText says that a blank cell means it.
func TextCell(s string, blankIsText bool) string {
	if s == "" && blankIsText { // without the table, an empty cell is a missing value
		return `""`
	}
	if g := guard(s); CellText(g) == s && !strings.ContainsFunc(s, IsControl) && (blankIsText || !IsBlank(s)) {
		return quote(g)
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
