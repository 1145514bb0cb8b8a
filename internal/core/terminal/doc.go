// Package terminal decodes the input of a terminal, and renders the line of a line editor.
//
//	bytes ─ Keys ─▶ Event: a key, or text          Line ─ Screen ─▶ bytes that draw it, with its cursor
//
// Terminals disagree about what a key sends. Home is ESC [ H in xterm, ESC O H in application mode, ESC [ 1 ~ on the Linux
// console and in tmux, and ESC [ 7 ~ in rxvt; Keys returns the same Event for all of them. They also disagree about the width of
// some characters, so Screen positions the cursor by reprinting the text before it instead of counting columns.
//
// In bracketed paste mode, a terminal sends one escape code before pasted text and another after it, so that a program can tell
// it from typing.
//
//	TERMINAL1  Pasted text is returned unchanged, whatever it contains, except that line endings become \n.
//	TERMINAL2  Text that arrives in one read is one Event, even without bracketed paste, so it takes linear time.
//	TERMINAL3  No input can block Keys: Flush releases any incomplete sequence that it is holding.
//	TERMINAL4  Only the prompt of a Line can send escape codes to the terminal.
//	TERMINAL5  A rendered line is never taller than the screen, and the next rendering replaces it.
//
// Next: package repl, which owns the terminal.
package terminal
