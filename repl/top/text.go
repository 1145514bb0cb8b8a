package top

import (
	"strings"

	tty "dmalloc/internal/core/terminal"
)

// style is an ANSI SGR sequence. The text conveys the same information without colour. Every style is legible on dark and light
// backgrounds, with 16 colours.
type style string

const (
	plain  style = ""
	strong style = "1"     // bold
	faint  style = "90"    // gray
	bad    style = "1;31"  // bold red
	warn   style = "30;43" // black on yellow
	fine   style = "30;42" // black on green
	alarm  style = "97;41" // white on red
)

// span is text of one style.
type span struct {
	text  string
	style style
}

// isBlank reports whether a span shows nothing. Styled spaces are visible, because they may have a background colour.
func (s span) isBlank() bool {
	if s.style == plain {
		return strings.TrimRight(s.text, " ") == ""
	}
	return s.text == ""
}

// cell is the content of one table cell.
type cell []span

// word returns a cell of plain text.
func word(text string) cell { return cell{{text, plain}} }

// styled returns a cell of text in one style.
func styled(text string, textStyle style) cell { return cell{{text, textStyle}} }

// and returns the cell with more text appended.
func (c cell) and(text string, s style) cell { return append(c, span{text, s}) }

func (c cell) width() (w int) {
	for _, s := range c {
		w += cols(s.text)
	}
	return w
}

// lineBuffer accumulates the lines of a frame. It escapes control characters (TOP2), and clips lines to its width (TOP1).
type lineBuffer struct {
	width        int // 0: as wide as its text
	colour, utf8 bool
	lines        []string
}

// add writes a line.
func (s *lineBuffer) add(spans ...span) { s.lines = append(s.lines, s.draw(spans)) }

// blank leaves a line empty.
func (s *lineBuffer) blank() { s.lines = append(s.lines, "") }

// draw renders spans as one line, without trailing spaces.
func (s *lineBuffer) draw(spans []span) string {
	var b strings.Builder
	left := s.width // the columns that remain
	if s.width == 0 {
		left = 1 << 20 // no limit
	}

	end := len(spans)
	for end > 0 && spans[end-1].isBlank() {
		end--
	}

	for i, x := range spans[:end] {
		if i == end-1 && x.style == plain {
			x.text = strings.TrimRight(x.text, " ")
		}
		text := s.clip(x.text, left)
		left -= cols(text)
		if text == "" {
			continue
		}
		if s.colour && x.style != plain {
			text = "\x1b[" + string(x.style) + "m" + text + "\x1b[0m"
		}
		b.WriteString(text)
	}
	return b.String()
}

// clip escapes a text and truncates it to a width. The last column of a truncated text shows a marker.
func (s *lineBuffer) clip(text string, width int) string {
	width = max(width, 0)
	// Skip the slow measuring for the two common kinds of text that fit: ASCII, and sparklines or bars.
	if simple(text) && len(text) <= width {
		return text
	}
	if n := bars(text); n >= 0 && n <= width && s.utf8 {
		return text
	}

	text = s.transliterate(strings.ReplaceAll(text, "\n", " "))
	out := cut(text, width)
	if width < 2 {
		return out // there is no space for a marker
	}
	if out == cut(text, width+2) {
		return out // nothing was cut off, not even a character that is two columns wide
	}

	sign := ">"
	if s.utf8 {
		sign = "…"
	}
	return cut(text, width-1) + sign
}

// cut returns the longest prefix that fits into a width.
func cut(text string, width int) string {
	out := tty.Clip(text, width)

	// An emoji that consists of several runes can be wider than Clip assumes.
	runes := []rune(out)
	for tty.Width(out) > width {
		runes = runes[:len(runes)-1]
		out = string(runes)
	}
	return out
}

// simple reports whether a text is printable ASCII, so that each byte takes one column. This is the common case.
func simple(text string) bool {
	for i := range len(text) {
		if text[i] < ' ' || text[i] > '~' {
			return false
		}
	}
	return true
}

// cols returns the display width of a text.
func cols(text string) int {
	if simple(text) {
		return len(text)
	}
	if n := bars(text); n >= 0 {
		return n
	}
	return tty.Width(text)
}

// bars returns the width of a text that consists of spaces and block characters, and -1 for any other text.
func bars(text string) (n int) {
	for _, r := range text {
		if r != ' ' && (r < '▀' || r > '▟') {
			return -1
		}
		n++
	}
	return n
}

// ascii replaces the non-ASCII characters that this package writes.
var ascii = strings.NewReplacer("↑↓", "up/down", "←→", "left/right", "µ", "u", "…", "...", "█", "#", "▓", "+", "▒", "-", "░", ".")

// transliterate converts a text to ASCII unless the terminal supports UTF-8.
func (s *lineBuffer) transliterate(text string) string {
	if s.utf8 {
		return text
	}
	return strings.Map(func(r rune) rune {
		if r > 0x7e {
			return '?'
		}
		return r
	}, ascii.Replace(text))
}

// wrapText wraps a text to a width.
func wrapText(text string, width int) []string {
	oneLine := strings.ReplaceAll(text, "\n", " ")
	folded := strings.TrimRight(tty.Fold(oneLine, width), "\n")
	return strings.Split(folded, "\n")
}
