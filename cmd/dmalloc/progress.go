package main

import (
	"fmt"
	"io"
	"os"
	"sync"

	tty "dmalloc/internal/core/terminal"
)

// progress shows a status line that is rewritten in place on a terminal. Elsewhere it prints nothing, because scripts want only results.
type progress struct {
	w     io.Writer
	tty   bool
	width int
	mu    sync.Mutex
	last  string // the line that is on the screen
	over  bool   // done has been called
}

func newProgress(f *os.File, quiet bool) *progress {
	width := columns(f)
	return &progress{w: f, tty: !quiet && width > 0, width: width}
}

// say replaces the status line.
func (p *progress) say(text string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.tty && !p.over && text != p.last {
		// Erase the line first. The text must not wrap, or the next call could not erase it.
		fmt.Fprintf(p.w, "\r\033[K%s", tty.Clip(text, p.width-1))
		p.last = text
	}
}

// done erases the status line, and ignores all later ones.
func (p *progress) done() {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.tty && !p.over && p.last != "" {
		fmt.Fprint(p.w, "\r\033[K")
	}
	p.over = true
}
