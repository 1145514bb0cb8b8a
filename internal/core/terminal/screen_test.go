package terminal

import (
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/mattn/go-runewidth"
	"pgregory.net/rapid"
)

// emulator is a minimal terminal. Like real ones, it wraps a full row only when the next character arrives.
type emulator struct {
	t             rapid.TB
	width, height int
	cells         [][]string
	row, col      int
}

func newEmulator(t rapid.TB, width, height int) *emulator {
	e := &emulator{t: t, width: width, height: height}
	for range height {
		e.cells = append(e.cells, make([]string, width))
	}
	return e
}

func (e *emulator) down() {
	if e.row++; e.row == e.height {
		e.cells = append(e.cells[1:], make([]string, e.width))
		e.row--
	}
}

var sequences = regexp.MustCompile(`^\x1b\[([0-9]*)([A-Za-z])`)

func (e *emulator) print(p []byte) {
	for s := string(p); s != ""; {
		if m := sequences.FindStringSubmatch(s); m != nil {
			s = s[len(m[0]):]
			n, _ := strconv.Atoi(m[1])
			switch m[2] {
			case "A":
				if e.row -= n; e.row < 0 {
					e.t.Fatalf("the cursor left the screen by %d rows", -e.row)
				}
			case "D":
				e.col = min(e.col, e.width-1) - n
			case "J":
				for c := min(e.col, e.width-1); c < e.width; c++ {
					e.cells[e.row][c] = ""
				}
				for r := e.row + 1; r < e.height; r++ {
					clear(e.cells[r])
				}
			case "m":
			default:
				e.t.Fatalf("%q", m[0])
			}
			continue
		}
		r := []rune(s)[0]
		s = s[len(string(r)):]
		switch w := runewidth.RuneWidth(r); {
		case r == '\r':
			e.col = 0
		case r == '\n':
			e.down()
		case r < ' ' || r == 0x7f:
			e.t.Fatalf("%q reached the terminal", r)
		case w == 0: // combines with the previous character
			if e.col > 0 {
				e.cells[e.row][min(e.col, e.width)-1] += string(r)
			}
		default:
			if e.col+w > e.width {
				e.down()
				e.col = 0
			}
			e.cells[e.row][e.col] = string(r)
			for i := 1; i < w; i++ {
				e.cells[e.row][e.col+i] = "+"
			}
			e.col += w
		}
	}
}

func (e *emulator) text() string {
	var b strings.Builder
	for _, cells := range e.cells {
		b.WriteString(strings.TrimRight(joined(cells), " ") + "\n")
	}
	return strings.TrimRight(b.String(), "\n")
}

func joined(cells []string) (row string) {
	for _, c := range cells {
		if c == "" {
			c = " "
		}
		row += c
	}
	return row
}

// Whatever was drawn before, the whole line is visible, and the cursor is where printing only the text before it would leave it
// (TERMINAL5).
func TestScreen(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		width, height := rapid.IntRange(20, 30).Draw(t, "width"), rapid.IntRange(6, 12).Draw(t, "height")
		s := Screen{Width: width, Height: height}
		real := newEmulator(t, width, height)
		real.print([]byte("before\r\n"))
		text := rapid.SliceOfN(rapid.SampledFrom([]rune("ab cdé世界\u0301😀\t\x01\u200b")), 0, 3*width)
		for range 4 {
			l := Line{Prompt: "\x1b[32mn0\x1b[0m> ", Text: text.Draw(t, "text")}
			l.Pos = rapid.IntRange(0, len(l.Text)).Draw(t, "pos")
			for Inside(l.Text, l.Pos) {
				l.Pos--
			}
			l.Hint = rapid.SampledFrom([]string{"", "SIZE"}).Draw(t, "hint")
			l.Below = rapid.SampledFrom([]string{"", "search"}).Draw(t, "below")
			real.print(s.Draw(l))
			row, col := real.row, real.col

			whole, part := newEmulator(t, width, 100), newEmulator(t, width, 100)
			fresh := Screen{Width: width, Height: 100}
			whole.print(fresh.Draw(Line{Prompt: l.Prompt, Text: l.Text, Pos: len(l.Text)}))
			fresh = Screen{Width: width, Height: 100}
			part.print(fresh.Draw(Line{Prompt: l.Prompt, Text: l.Text[:l.Pos], Pos: l.Pos}))
			if l.Pos < len(l.Text) { // a wide character may not fit after the cursor
				if _, w := measure(l.Text, l.Pos, part.col, width); part.col+w > width {
					part.row, part.col = part.row+1, 0
				}
			}
			if col != part.col {
				t.Fatalf("the cursor is in column %d, not %d, of\n%s", col, part.col, real.text())
			}
			if at, want := joined(real.cells[row][:col]), joined(part.cells[part.row][:col]); at != want {
				t.Fatalf("the cursor is behind %q, not %q, in\n%s", at, want, real.text())
			}
			if rows := strings.Count(whole.text(), "\n"); rows < height-2 && l.Below == "" && l.Hint == "" {
				if got := real.text(); got != "before\n"+whole.text() {
					t.Fatalf("shown:\n%s\nwanted:\nbefore\n%s", got, whole.text())
				}
			}
		}
	})
}

func TestFitHint(t *testing.T) {
	for columns, want := range map[int]string{-1: "", 1: "", 2: "ID", 7: "ID", 8: "ID | all", 12: "ID | all | -"} {
		if got := fitHint("ID | all | -", columns); got != want {
			t.Errorf("%d columns: got %q, want %q", columns, got, want)
		}
	}
}
