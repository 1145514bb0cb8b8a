package main

import (
	"fmt"
	"os"
	"sync/atomic"

	"golang.org/x/term"

	tty "dmalloc/internal/core/terminal"
	"dmalloc/repl"
)

// notices prints the launcher's asynchronous messages. Once a shell runs, they go through it, because only the shell knows what is on the
// terminal's last line.
type notices struct {
	say atomic.Pointer[func(string)]
}

// launcherNotices is global because a process has only one launcher.
var launcherNotices notices

// redirect sends all later messages to say.
func (n *notices) redirect(say func(string)) { n.say.Store(&say) }

// print prints a message through the function that redirect has set, or else to standard error.
func (n *notices) print(text string) {
	text = "dmalloc: " + text
	if say := n.say.Load(); say != nil {
		(*say)(text)
		return
	}
	tell("%s", text)
}

// tell prints a message to standard error, bypassing the shell. On a terminal, it wraps the message and overwrites any progress line.
func tell(format string, args ...any) {
	text := repl.Escape(fmt.Sprintf(format, args...)) + "\n"
	if width := columns(os.Stderr); width > 0 {
		text = "\r\x1b[K" + tty.Fold(text, width) // go to the start of the line, and erase it
	}
	fmt.Fprint(os.Stderr, text)
}

// columns returns the width of a terminal that supports rewriting a line, and 0 for any other file.
func columns(f *os.File) int {
	width, _, err := term.GetSize(int(f.Fd()))
	if err != nil || os.Getenv("TERM") == "dumb" {
		return 0
	}
	return width
}
