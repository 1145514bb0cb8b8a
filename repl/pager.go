package repl

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"io"

	tty "dmalloc/internal/core/terminal"
)

// maxDeferred is how many messages can wait for a pager to exit.
const maxDeferred = 1000

// pager sends a command's output to a program such as less. (It is unrelated to the pagers of documents.) It buffers the output until
// that exceeds the screen, so that a short result starts no program.
// The command's goroutine owns it, except for what the console's lock guards.
type pager struct {
	start  func() (io.WriteCloser, func(), error) // starts the program; returns its input and a wait function
	onQuit func()                                 // called if the user quits before the end of the output
	width  int
	rows   int // of the screen, less one for the prompt

	buffered     []byte // the output so far, until the program runs
	bufferedRows int    // the rows that it would take on the screen

	in       *bufio.Writer // the program's input; nil until the program runs
	closer   io.Closer     // closes that input
	wait     func()
	deferred []func() // messages that wait for the pager; guarded by the console's lock
}

// paged sends output through a pager until end is called. It does nothing in a script, or if paging is off. If the user quits the
// pager early, it calls cancel to stop the command.
func (s *Shell) paged(ctx context.Context, cancel context.CancelCauseFunc) (end func()) {
	if s.interrupts == nil || !s.paging || IsDumbTerminal() {
		return func() {}
	}
	width, height := terminalSize(s.Options.Out)
	if height <= 0 {
		return func() {}
	}

	p := &pager{
		start:  func() (io.WriteCloser, func(), error) { return s.startPager(ctx) },
		onQuit: func() { cancel(errCanceled) },
		width:  max(width, 1),
		rows:   height - 1,
	}
	s.Console.mu.Lock()
	defer s.Console.mu.Unlock()
	s.Console.page = p
	return s.Console.endPage
}

// write takes a part of the output. It starts the program when the output no longer fits the screen.
func (p *pager) write(c *Console, b []byte) (int, error) {
	if p.in != nil {
		if _, err := p.in.Write(b); err != nil { // the program has exited
			p.onQuit()
		}
		return len(b), nil
	}

	for line := range bytes.Lines(b) {
		columns := tty.Width(string(bytes.TrimSuffix(line, []byte("\n"))))
		p.bufferedRows += max(1, (columns+p.width-1)/p.width) // a long line wraps, and an empty one takes a row too
	}
	p.buffered = append(p.buffered, b...)
	if p.bufferedRows > p.rows {
		p.startProgram(c)
	}
	return len(b), nil
}

// startProgram starts the pager program and sends it the buffered output. If there is none, it prints the output directly.
func (p *pager) startProgram(c *Console) {
	c.stopSpinner()
	in, wait, err := p.start()
	if err != nil {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.printBuffered()
		c.page = nil
		return
	}

	c.mu.Lock()
	p.in = bufio.NewWriterSize(in, 1<<16)
	p.closer = in
	p.wait = wait
	c.mu.Unlock()

	buffered := p.buffered
	p.buffered = nil
	_, err = p.in.Write(buffered)
	if err == nil {
		err = p.in.Flush()
	}
	if err != nil {
		p.onQuit()
	}
}

// printBuffered prints the output that was held back for a pager. The lock is held.
func (c *Console) printBuffered() {
	p := c.page
	if p == nil || len(p.buffered) == 0 {
		return
	}
	c.clearSpinner()
	_, err := c.out.Write(p.buffered)
	c.recordError(err)
	p.buffered = nil
	p.bufferedRows = 0
}

// StopPaging prints the buffered output, and disables paging for the rest of the command.
func (c *Console) StopPaging() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.printBuffered()
	c.page = nil
	c.recordError(c.out.Flush())
}

// takeScreen gives a command exclusive use of the terminal. It installs a pager that seems to be running, but writes straight to the
// terminal. Messages and the spinner are thus held back until endPage, as they are for a real one.
func (c *Console) takeScreen() {
	c.StopPaging()
	c.mu.Lock()
	defer c.mu.Unlock()
	c.page = &pager{
		in:     bufio.NewWriterSize(flushingWriter{c.out}, 1<<16),
		closer: io.NopCloser(nil),
		wait:   func() {},
		onQuit: func() {},
	}
}

// flushingWriter flushes after every write.
type flushingWriter struct{ out *bufio.Writer }

func (w flushingWriter) Write(p []byte) (int, error) {
	n, err := w.out.Write(p)
	return n, errors.Join(err, w.out.Flush())
}

// endPage waits for the pager to exit, and prints the deferred messages.
func (c *Console) endPage() {
	c.mu.Lock()
	p := c.page
	if p == nil || p.in == nil {
		defer c.mu.Unlock()
		c.printBuffered()
		c.page = nil
		c.recordError(c.out.Flush())
		return
	}
	c.mu.Unlock()

	_ = p.in.Flush() // an error means that the user has already left it
	_ = p.closer.Close()
	p.wait()

	c.mu.Lock()
	defer c.mu.Unlock()
	c.page = nil
	for _, say := range p.deferred {
		say()
	}
}
