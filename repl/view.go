package repl

import (
	"bytes"
	"cmp"
	"io"
	"strings"
	"sync"

	tty "dmalloc/internal/core/terminal"
	"dmalloc/repl/internal/history"
)

// view draws the line that is being edited. Output that is written to it appears above that line.
type view struct {
	out  io.Writer
	size func() (width, height int)

	mu          sync.Mutex  // guards what follows
	screen      tty.Screen  // produces the escape sequences that replace the previous drawing of the line
	line        tty.Line    // the prompt, the text and the cursor
	editing     bool        // the line is on the screen; false while a command runs
	searchState string      // the state of readline's history search, to be shown below the line
	hint        func() bool // reports whether hints are shown
}

func newView(out io.Writer) *view {
	v := &view{out: out, hint: func() bool { return false }}
	v.size = func() (int, int) {
		width, height := terminalSize(out)
		if width > 0 {
			width = max(width, 20)
		}
		return width, height
	}
	return v
}

// above prints text between two copies of the line: the current one stays on the screen, and editing continues in a new one below
// the text. Tab lists its candidates in this way.
func (v *view) above(text string) {
	v.mu.Lock()
	defer v.mu.Unlock()
	all := append(v.screen.Leave(v.line, ""), text...)
	_, _ = v.out.Write(append(all, v.screen.Draw(v.shown())...))
}

// Write prints p. If a line is being edited, Write erases it first and draws it again afterwards, so p appears above it.
func (v *view) Write(p []byte) (int, error) {
	v.mu.Lock()
	defer v.mu.Unlock()
	if !v.editing {
		return v.out.Write(p)
	}
	all := append(v.screen.Erase(), p...)
	if !bytes.HasSuffix(p, []byte("\n")) {
		all = append(all, '\n')
	}
	if _, err := v.out.Write(append(all, v.screen.Draw(v.shown())...)); err != nil {
		return 0, err
	}
	return len(p), nil
}

// shown returns the line with its hint. The lock is held.
func (v *view) shown() tty.Line {
	l := v.line
	hintable := l.Below == "" && len(l.Text) > 0 && len(l.Text) <= history.MaxLength
	if v.hint() && hintable {
		_ = CatchPanic(func() error { // the line can be edited without a hint
			line := tty.String(l.Text)
			l.Hint = hintFor(cmp.Or(watchedLine(line), line))
			return nil
		})
	}
	return l
}

// draw shows the line as it is.
func (v *view) draw() {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.drawLocked()
}

func (v *view) drawLocked() {
	if v.editing {
		_, _ = v.out.Write(v.screen.Draw(v.shown())) // a closed terminal also ends the input
	}
}

// begin starts with an empty line.
func (v *view) begin() {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.screen.Width, v.screen.Height = v.size()
	v.line.Text = nil
	v.line.Pos = 0
	v.line.Below = ""
	v.editing = true
}

// edited stores the new line, and draws it if show is set. searching says that readline is in a history search.
func (v *view) edited(text []rune, pos int, searching, show bool) {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.line.Text = append([]rune(nil), text...) // readline reuses its buffer
	v.line.Pos = pos
	// Show the search state that readline has printed for this key. If it printed none, keep the old one until the search ends.
	if v.searchState != "" || !searching {
		v.line.Below = v.searchState
	}
	v.searchState = ""
	if show {
		v.drawLocked()
	}
}

// last returns the most recent line. The caller must not modify its text.
func (v *view) last() tty.Line {
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.line
}

// leave ends the editing of a line, with an end such as ^C.
func (v *view) leave(line, end string) {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.editing = false
	v.line.Text = tty.Runes([]byte(line))
	_, _ = v.out.Write(v.screen.Leave(v.line, end))
}

// echo shows a line as if it had been typed.
func (v *view) echo(line string) {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.line.Text = tty.Runes([]byte(line))
	_, _ = v.out.Write(v.screen.Leave(v.line, ""))
}

// erase ends the editing of a line and leaves nothing of it.
func (v *view) erase() {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.editing = false
	_, _ = v.out.Write(v.screen.Erase())
}

// clear empties the screen.
func (v *view) clear() {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.screen.Erase()                              // only so that screen forgets its drawing; the sequence below erases everything
	_, _ = io.WriteString(v.out, "\x1b[H\x1b[2J") // cursor to the top left, erase the screen
}

// prompt changes the prompt and returns the one before.
func (v *view) prompt(prompt string) string {
	v.mu.Lock()
	defer v.mu.Unlock()
	was := v.line.Prompt
	v.line.Prompt = prompt
	if was != prompt {
		v.drawLocked()
	}
	return was
}

func (v *view) hints(shown func() bool) {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.hint = shown
}

// resize redraws the line for a new terminal size.
func (v *view) resize() {
	v.mu.Lock()
	defer v.mu.Unlock()
	if v.editing {
		width, height := v.size()
		v.screen.Resize(width, height, v.line)
		v.drawLocked()
	}
}

// readlineOutput filters readline's own output. It keeps the bell and the state of a search; the view draws the rest.
type readlineOutput struct{ *view }

func (a readlineOutput) Write(p []byte) (int, error) {
	// During a search, readline erases the rest of the screen, and then prints its state up to an underlined cursor.
	_, afterErase, erased := strings.Cut(string(p), "\x1b[J")
	state, _, underlined := strings.Cut(afterErase, "\x1b[4m")

	a.mu.Lock()
	defer a.mu.Unlock()
	switch {
	case erased && underlined:
		_, word, _ := strings.Cut(state, "-i-search: ")
		a.searchState = "search: " + word
		if strings.HasPrefix(state, "failing ") {
			a.searchState = "not found: " + word
		}
	case string(p) == "\a":
		return a.out.Write(p)
	}
	return len(p), nil
}
