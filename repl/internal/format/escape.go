package format

import (
	"bytes"
	"encoding/json"
	"fmt"
	"strings"
	"unicode"
	"unicode/utf16"
	"unicode/utf8"

	"dmalloc/internal/core/tables/csvtext"
)

// Escape sequences for colors.
const (
	Reset  = "\x1b[0m"
	Bold   = "\x1b[1m"
	Red    = "\x1b[31m"
	Green  = "\x1b[32m"
	Yellow = "\x1b[33m"
	Gray   = "\x1b[90m"
)

// Escape makes text safe for a terminal (REPL4). Unprintable characters become \n, \t, \x1b and so on. If lines is set, newlines and
// tabs are kept.
func Escape(s string, lines bool) string {
	if Printable(s, lines) {
		return s
	}

	var b strings.Builder
	for i := 0; i < len(s); {
		r, n := utf8.DecodeRuneInString(s[i:])
		switch {
		case r == utf8.RuneError && n == 1: // invalid UTF-8
			b.WriteString(hexEscape(s[i : i+1]))
		case isPrintable(r, lines):
			b.WriteRune(r)
		case r == '\n':
			b.WriteString(`\n`)
		case r == '\t':
			b.WriteString(`\t`)
		case r == '\r':
			b.WriteString(`\r`)
		default:
			b.WriteString(hexEscape(s[i : i+n]))
		}
		i += n
	}
	return b.String()
}

func hexEscape(s string) string {
	const digits = "0123456789abcdef"
	var b strings.Builder
	for i := range len(s) {
		b.WriteString(`\x`)
		b.WriteByte(digits[s[i]>>4])
		b.WriteByte(digits[s[i]&15])
	}
	return b.String()
}

// isPrintable reports whether a rune is safe for a terminal.
func isPrintable(r rune, lines bool) bool {
	isLayout := r == '\n' || r == '\t'
	return unicode.IsPrint(r) || (lines && isLayout)
}

// Printable reports whether Escape would leave s unchanged.
func Printable(s string, lines bool) bool {
	for i, r := range s {
		if r == utf8.RuneError { // either invalid UTF-8 (one byte), or the printable character U+FFFD
			if _, n := utf8.DecodeRuneInString(s[i:]); n == 1 {
				return false
			}
		}
		if !isPrintable(r, lines) {
			return false
		}
	}
	return true
}

// JSON encodes v without HTML escaping or a final newline.
func JSON(v any) []byte {
	var b bytes.Buffer
	e := json.NewEncoder(&b)
	e.SetEscapeHTML(false)
	if err := e.Encode(v); err != nil {
		// Only a NaN or an infinity from SQL can get here. Show it as text.
		return JSON(fmt.Sprint(v))
	}
	return EscapeJSON(bytes.TrimRight(b.Bytes(), "\n"))
}

// EscapeJSON escapes the characters that JSON allows in strings but a terminal interprets (REPL4). They cannot occur outside
// strings.
func EscapeJSON(line []byte) []byte {
	if Printable(string(line), false) {
		return line
	}

	var b bytes.Buffer
	for _, r := range string(line) {
		switch {
		case isPrintable(r, false):
			b.WriteRune(r)
		case r > 0xffff: // JSON writes it as a surrogate pair
			high, low := utf16.EncodeRune(r)
			fmt.Fprintf(&b, `\u%04x\u%04x`, high, low)
		default:
			fmt.Fprintf(&b, `\u%04x`, r)
		}
	}
	return b.Bytes()
}

// CSVCell encodes one cell. docs/reference/output.md describes the rules.
func CSVCell(s string) string { return csvtext.Cell(escapeControls(s)) }

// escapeControls escapes the characters that control a terminal. CSV is data, so unlike Escape it keeps other invisible characters,
// such as the joiners in emoji. It uses JSON's notation, so a cell that holds JSON keeps its value.
func escapeControls(s string) string {
	if utf8.ValidString(s) && !strings.ContainsFunc(s, csvtext.IsControl) {
		return s
	}

	var b strings.Builder
	for s != "" {
		r, n := utf8.DecodeRuneInString(s)
		switch {
		case r == utf8.RuneError && n == 1:
			b.WriteString(hexEscape(s[:1]))
		case csvtext.IsControl(r):
			fmt.Fprintf(&b, `\u%04x`, r)
		default:
			b.WriteString(s[:n])
		}
		s = s[n:]
	}
	return b.String()
}
