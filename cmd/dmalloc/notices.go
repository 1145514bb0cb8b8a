package main

import (
	"fmt"
	"os"
	"sync/atomic"

	"golang.org/x/term"

	tty "dmalloc/internal/core/terminal"
	"dmalloc/repl"
)

// notices print what the launcher says of its own accord: through the shell, once there is one, for the shell knows what
// stands on the terminal's last line.
type notices struct {
	say atomic.Pointer[func(string)]
}

// spoken are those of this process, which has one launcher.
var spoken notices

func (n *notices) print(text string) {
	text = "dmalloc: " + text
	if say := n.say.Load(); say != nil {
		(*say)(text)
		return
	}
	tell("%s", text)
}

// tell prints a line for people, without a shell. A terminal gets it broken between words, in the place of a progress that
// stands there.
func tell(format string, args ...any) {
	text := repl.Escape(fmt.Sprintf(format, args...)) + "\n"
	if width := columns(os.Stderr); width > 0 {
		text = "\r\x1b[K" + tty.Fold(text, width)
	}
	fmt.Fprint(os.Stderr, text)
}

// columns is the width of a terminal on which lines can be drawn over, 0 for anything else.
func columns(f *os.File) int {
	width, _, err := term.GetSize(int(f.Fd()))
	if err != nil || os.Getenv("TERM") == "dumb" {
		return 0
	}
	return width
}

func (n *notices) through(say func(string)) { n.say.Store(&say) }
