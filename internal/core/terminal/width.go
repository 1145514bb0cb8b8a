package terminal

import (
	"fmt"
	"strings"
	"unicode"

	"github.com/mattn/go-runewidth"
)

const (
	joiner   = 0x200d // makes one picture of two
	tabStops = 8
)

// joins says whether r is shown in the place of the rune before it: an accent, or a part of a picture.
func joins(before, r rune) bool {
	switch {
	case before == joiner: // what is not printable must not pass as a part of a picture
		return r > 0xff && unicode.IsPrint(r)
	case r < 0x300 || r >= 0x3400 && r < 0xd7b0: // most text there is
		return false
	case !unicode.IsPrint(before):
		return false
	}
	return r == joiner || r >= 0x1f3fb && r <= 0x1f3ff || isCombining(r) // those in the middle are colours of skin
}

func isCombining(r rune) bool { return r >= 0x300 && unicode.In(r, unicode.Mn, unicode.Me) }

// After is where the character that begins at i ends: a rune, with those that join it.
func After(text []rune, i int) int {
	for i++; i < len(text) && joins(text[i-1], text[i]); i++ {
	}
	return i
}

// Before is where the character that ends at i, or has i inside, begins.
func Before(text []rune, i int) int {
	for i--; i > 0 && joins(text[i-1], text[i]); i-- {
	}
	return max(i, 0)
}

// Inside says whether i is no place for a cursor.
func Inside(text []rune, i int) bool {
	return i > 0 && i < len(text) && joins(text[i-1], text[i])
}

// whole says whether a character that begins with r is shown as it is, so that the terminal knows its width.
func isPrintable(r rune) bool { return unicode.IsPrint(r) && !isCombining(r) }

// measure is where the character at i ends, and how many columns it takes at a column of its row.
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
	for _, r := range text[i:end] {
		if w := runewidth.RuneWidth(r); w > 0 {
			return end, w
		}
	}
	return end, 0
}

// show prints a character that takes so many columns.
func show(b []byte, character []rune, columns int) []byte {
	switch r := character[0]; {
	case r == '\t':
		return append(b, strings.Repeat(" ", columns)...)
	case !isPrintable(r):
		return append(b, escaped(r)...)
	}
	return append(b, string(character)...)
}

// spelt is how a rune is shown that is not to reach the terminal.
func escaped(r rune) string {
	switch {
	case r < ' ':
		return "^" + string(r+'@')
	case r == erase:
		return "^?"
	case r >= invalid && r <= invalid+0xff:
		return fmt.Sprintf(`\x%02x`, r-invalid)
	}
	return fmt.Sprintf(`\u%04x`, r)
}

// Width is how many columns a text takes, its colours aside.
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

// Clip cuts a text to so many columns.
func Clip(s string, width int) string {
	var b []byte
	text, col := []rune(s), 0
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
