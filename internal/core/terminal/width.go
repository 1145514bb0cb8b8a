package terminal

import (
	"fmt"
	"strings"
	"unicode"

	"github.com/mattn/go-runewidth"
)

// In this file, a character is what the user sees as one symbol. It may consist of several runes, such as a letter and its
// accent, or the parts of an emoji. Positions in a text are indexes of runes.

const (
	joiner   = 0x200d // the zero-width joiner, which combines two emoji
	tabStops = 8
)

// joins reports whether r is displayed together with the preceding rune, as a combining mark or part of an emoji.
func joins(before, r rune) bool {
	switch {
	case before == joiner: // an unprintable rune must not pass as part of an emoji
		return r > 0xff && unicode.IsPrint(r)
	case r < 0x300 || (r >= 0x3400 && r < 0xd7b0): // fast path for Latin, Chinese and Korean text
		return false
	case !unicode.IsPrint(before):
		return false
	}
	isSkinTone := r >= 0x1f3fb && r <= 0x1f3ff
	return r == joiner || isSkinTone || isCombining(r)
}

// isCombining reports whether r is a mark, such as an accent, that is drawn on the preceding character. None is below U+0300.
func isCombining(r rune) bool { return r >= 0x300 && unicode.In(r, unicode.Mn, unicode.Me) }

// After returns the end of the character that starts at i, including the runes that join it.
func After(text []rune, i int) int {
	i++
	for i < len(text) && joins(text[i-1], text[i]) {
		i++
	}
	return i
}

// Before returns the start of the character that ends at i or contains it.
func Before(text []rune, i int) int {
	i--
	for i > 0 && joins(text[i-1], text[i]) {
		i--
	}
	return max(i, 0)
}

// Inside reports whether i is inside a character, where the cursor cannot be.
func Inside(text []rune, i int) bool {
	return i > 0 && i < len(text) && joins(text[i-1], text[i])
}

// isPrintable reports whether a character that starts with r can be sent to the terminal unescaped.
func isPrintable(r rune) bool { return unicode.IsPrint(r) && !isCombining(r) }

// measure returns the end of the character at i, and its width when it is printed at column col of a row of width columns. Only the
// width of a tab depends on these.
func measure(text []rune, i, col, width int) (end, columns int) {
	r := text[i]
	end = After(text, i)
	switch {
	case r == '\n':
		return i + 1, 0
	case r == '\t':
		return i + 1, max(1, min(tabStops-col%tabStops, width-col))
	case r >= ' ' && r < 0x7f:
		return end, 1
	case !isPrintable(r):
		return i + 1, len(escaped(r))
	}
	// A character of several runes is as wide as the first of them that has a width.
	for _, r := range text[i:end] {
		if w := runewidth.RuneWidth(r); w > 0 {
			return end, w
		}
	}
	return end, 0
}

// show appends a character to b as it is displayed. A tab becomes columns spaces, and an unprintable character is escaped.
func show(b []byte, character []rune, columns int) []byte {
	switch r := character[0]; {
	case r == '\t':
		return append(b, strings.Repeat(" ", columns)...)
	case !isPrintable(r):
		return append(b, escaped(r)...)
	}
	return append(b, string(character)...)
}

// escaped returns the visible form of a rune that must not reach the terminal.
func escaped(r rune) string {
	switch {
	case r < ' ':
		return "^" + string(r+'@') // caret notation: 1 is ^A
	case r == erase:
		return "^?"
	case r >= invalid && r <= invalid+0xff: // a byte of invalid UTF-8; see Byte
		return fmt.Sprintf(`\x%02x`, r-invalid)
	}
	return fmt.Sprintf(`\u%04x`, r)
}

// Width returns the number of columns of s, ignoring color codes.
func Width(s string) int {
	for {
		before, rest, found := strings.Cut(s, "\x1b[")
		if !found {
			return runewidth.StringWidth(s)
		}
		_, rest, _ = strings.Cut(rest, "m")
		s = before + rest
	}
}

// Clip truncates s to width columns, and escapes unprintable runes.
func Clip(s string, width int) string {
	var b []byte
	text := []rune(s)
	col := 0
	for i := 0; i < len(text); {
		end, w := measure(text, i, col, width)
		if col+w > width {
			break
		}
		b = show(b, text[i:end], w)
		col += w
		i = end
	}
	return string(b)
}
