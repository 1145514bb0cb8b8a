package terminal

import (
	"fmt"
	"strings"
	"unicode/utf8"

	"github.com/mattn/go-runewidth"
)

// Line is a line that is being edited, with its prompt and hints.
type Line struct {
	Prompt string // may contain color codes
	Text   []rune // invalid UTF-8 is represented as by Byte
	Pos    int    // the cursor is before this rune
	Hint   string // gray, after the text. Of its alternatives, separated by " | ", only the leading ones that fit are shown
	Below  string // on a row of its own
}

// Screen renders a Line in place of its previous rendering. Each rendering erases the last one, breaks the text into rows
// (arrange), prints the rows around the cursor, and moves back to the cursor. Screen remembers only the cursor's row, from which
// the next rendering finds the top of this one.
type Screen struct {
	Width, Height int // of the terminal, in columns and rows; 0 if unknown
	row           int // the cursor's row, relative to the first rendered row
}

const (
	defaultWidth  = 80
	defaultHeight = 24
	invalid       = 0xdc00 // the rune for the invalid byte b is invalid+b: a surrogate, which valid text never contains
)

// Byte returns the rune that represents a byte of invalid UTF-8.
func Byte(b byte) rune { return invalid + rune(b) }

// Runes decodes text, and preserves invalid UTF-8 with Byte.
func Runes(text []byte) []rune {
	out := make([]rune, 0, len(text))
	for len(text) > 0 {
		r, n := utf8.DecodeRune(text)
		if r == utf8.RuneError && n == 1 {
			r = Byte(text[0])
		}
		out = append(out, r)
		text = text[n:]
	}
	return out
}

// String is the inverse of Runes.
func String(text []rune) string {
	var b strings.Builder
	b.Grow(len(text))
	for _, r := range text {
		if r >= invalid && r <= invalid+0xff {
			b.WriteByte(byte(r - invalid))
		} else {
			b.WriteRune(r)
		}
	}
	return b.String()
}

// Draw returns the output that replaces the previous rendering with l.
func (s *Screen) Draw(l Line) []byte { return s.draw(l, true) } // true: with a cursor and hints

// Leave renders the line for the last time, with a suffix such as ^C, and moves to the next row.
func (s *Screen) Leave(l Line, end string) []byte {
	l.Text = append(append([]rune{}, l.Text...), []rune(end)...)
	l.Pos = len(l.Text)
	l.Hint = ""
	l.Below = ""
	drawn := append(s.draw(l, false), "\r\n"...) // false: without a cursor
	s.row = 0
	return drawn
}

// Erase removes the drawing, and leaves the cursor where it began.
func (s *Screen) Erase() []byte {
	up := cursorUp(s.row)
	s.row = 0
	return []byte("\r" + up + "\x1b[J") // ESC [ J erases to the end of the screen
}

// Resize records a new screen size. The terminal has rewrapped the rendering of l, so Resize also computes the cursor's new row.
func (s *Screen) Resize(width, height int, l Line) {
	s.Width = width
	s.Height = height
	s.row = min(s.arrange(l, true).cursorRow, s.maxRows(l)-1)
}

func cursorUp(rows int) string {
	if rows <= 0 {
		return ""
	}
	return fmt.Sprintf("\x1b[%dA", rows)
}

func (s *Screen) width() int {
	if s.Width <= 0 {
		return defaultWidth
	}
	return s.Width
}

// maxRows returns the number of rows available for the text.
func (s *Screen) maxRows(l Line) int {
	height := s.Height
	if height <= 0 {
		height = defaultHeight
	}
	if l.Below != "" {
		height--
	}
	return max(1, height-1) // keep the previous output visible
}

// layout is a line broken into rows.
type layout struct {
	from      []int // for each row, the index in Line.Text of its first rune
	cursorRow int   // an index into from
	cursorCol int
	end       int // columns used in the last row
}

// arrange breaks a line into rows. If cursor is set, the cursor needs a cell of its own, even after a full row.
func (s *Screen) arrange(l Line, cursor bool) layout {
	width := s.width()
	out := layout{from: []int{0}}
	col := Width(l.Prompt)
	for i := 0; i < len(l.Text); {
		end, w := measure(l.Text, i, col, width) // the character is the runes [i, end), and takes w columns
		if col+w > width {                       // start a new row, and measure again, because a tab's width depends on its column
			out.from = append(out.from, i)
			col = 0
			end, w = measure(l.Text, i, col, width)
		}
		if i <= l.Pos { // the last character for which this holds is the one under the cursor
			out.cursorRow = len(out.from) - 1
			out.cursorCol = min(col, width-1)
		}
		col += w
		if l.Text[i] == '\n' {
			out.from = append(out.from, end)
			col = 0
		}
		i = end
	}

	// The loop has placed a cursor that is inside the text. Place one that is at its end.
	if l.Pos >= len(l.Text) {
		if col >= width && cursor {
			out.from = append(out.from, len(l.Text))
			col = 0
		}
		out.cursorRow = len(out.from) - 1
		out.cursorCol = col
	}
	out.end = col
	return out
}

// draw renders the rows around the cursor that fit on the screen. If cursor is false, this is the last rendering of the line, so
// it neither shows hints nor positions the cursor.
func (s *Screen) draw(l Line, cursor bool) []byte {
	width := s.width()
	if Width(l.Prompt) >= width { // the layout assumes that the prompt fits into the first row
		l.Prompt = "> "
	}

	b := s.Erase()
	rows := s.arrange(l, cursor)

	// Choose the rows to show, with the cursor as close to their middle as possible.
	height := s.maxRows(l)
	first := max(0, min(rows.cursorRow-height/2, len(rows.from)-height))
	last := min(first+height, len(rows.from)) - 1
	for r := first; r <= last; r++ {
		to := len(l.Text)
		if r+1 < len(rows.from) {
			to = rows.from[r+1]
		}
		// arrange adds an empty row for a cursor that follows a full row.
		onlyForCursor := r > first && rows.from[r] == len(l.Text) && l.Text[len(l.Text)-1] != '\n'
		if onlyForCursor {
			b = append(b, " \r"...) // a terminal wraps a full row only when the next character is printed
			break
		}
		b = s.printRow(b, l, r, rows.from[r], to, r < last)
	}

	if !cursor {
		return b
	}

	s.row = rows.cursorRow - first
	rowsBelowCursor := last - rows.cursorRow
	if l.Below != "" {
		b = append(b, "\r\n"...)
		b = append(b, Clip(l.Below, width-1)...)
		rowsBelowCursor++
	} else if rows.cursorRow == last && l.Pos == len(l.Text) {
		// The cursor is already in place. Print the hint in gray, and move back over it.
		hint := fitHint(l.Hint, width-rows.end-1)
		if n := runewidth.StringWidth(hint); n > 0 {
			b = append(b, "\x1b[90m"+hint+"\x1b[0m"...)
			b = append(b, fmt.Sprintf("\x1b[%dD", n)...)
		}
		return b
	}

	// Position the cursor by printing its row again, up to it.
	b = append(b, "\r"+cursorUp(rowsBelowCursor)...)
	return s.printRow(b, l, rows.cursorRow, rows.from[rows.cursorRow], l.Pos, false)
}

// printRow prints the runes [from, to) as row r. If more is set, another row follows, and the cursor moves to it, either at once
// or with the next character.
func (s *Screen) printRow(b []byte, l Line, r, from, to int, more bool) []byte {
	width := s.width()
	col := 0
	if r == 0 {
		b = append(b, l.Prompt...)
		col = Width(l.Prompt)
	}
	for i := from; i < to; {
		end, w := measure(l.Text, i, col, width)
		if l.Text[i] == '\n' {
			if more {
				b = append(b, "\r\n"...)
			}
			return b
		}
		b = show(b, l.Text[i:end], w) // escapes an unprintable character
		col += w
		i = end
	}

	// The next row begins with an escaped character, such as ^A or \x80, that did not fit into this one. Fill this row with spaces,
	// or the terminal would break that character in two.
	if more && to < len(l.Text) && col < width && !isPrintable(l.Text[to]) {
		b = append(b, strings.Repeat(" ", width-col)...)
	}
	return b
}

// fitHint drops alternatives from the end of a hint until it fits into the given number of columns.
func fitHint(hint string, columns int) string {
	for hint != "" && runewidth.StringWidth(hint) > columns {
		hint = hint[:max(0, strings.LastIndex(hint, " | "))]
	}
	return hint
}
