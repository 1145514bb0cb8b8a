package repl

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"io"
	"os"
	"os/exec"
	"strings"
	"syscall"
)

// defaultPager is for those who have not chosen one in PAGER. LESS has its options: leave at once what fits on a screen,
// show colours, and leave the text on the screen.
const (
	defaultPager       = "less"
	defaultLessOptions = "LESS=FRX"
	maxDeferred        = 1000 // lines that wait until a pager ends
)

// pager gets what a command prints, once that is longer than the screen. Until then it is held back, so that a short
// answer needs no program. The goroutine of the command owns it, but for what the console's lock guards.
type pager struct {
	start func() (io.WriteCloser, func(), error) // the program: its input, and what waits for its end
	left  func()                                 // called if the program was left before the end
	width int
	rows  int // of the screen, less one for the prompt

	held []byte
	used int // rows of held

	in       *bufio.Writer // nil: the program does not run
	closing  io.Closer
	wait     func()
	deferred []func() // what was said meanwhile; the console's lock guards it
}

// paged has the console send what is printed from here on through a pager, until end is called. It does nothing in a
// script, and where no pager is wanted.
func (s *Shell) paged(ctx context.Context, cancel context.CancelCauseFunc) (end func()) {
	words := pagerWords()
	if s.interrupts == nil || !s.paging || len(words) == 0 || IsDumbTerminal() {
		return func() {}
	}
	width, height := terminalSize(s.Options.Out)
	if height <= 0 {
		return func() {}
	}
	p := &pager{width: max(width, 1), rows: height - 1, left: func() { cancel(errCanceled) }}
	p.start = func() (io.WriteCloser, func(), error) { return s.startPager(ctx, words) }
	s.Console.mu.Lock()
	defer s.Console.mu.Unlock()
	s.Console.page = p
	return s.Console.endPage
}

// pagerWords is the program with its arguments. PAGER without a value means none.
func pagerWords() []string {
	chosen, ok := os.LookupEnv("PAGER")
	if !ok {
		chosen = defaultPager
	}
	return strings.Fields(chosen)
}

// startPager runs the program on the shell's terminal. Ctrl-C is a key of it, and ends neither the shell nor the cluster.
func (s *Shell) startPager(ctx context.Context, words []string) (io.WriteCloser, func(), error) {
	if _, err := exec.LookPath(words[0]); err != nil {
		return nil, nil, err
	}
	cmd := exec.CommandContext(ctx, words[0], words[1:]...)
	cmd.Cancel = func() error { return cmd.Process.Signal(syscall.SIGTERM) } // so that it gives the terminal back
	cmd.Stdout, cmd.Stderr = s.Options.Out, s.Options.Err
	cmd.Env = os.Environ()
	if _, ok := os.LookupEnv("LESS"); !ok {
		cmd.Env = append(cmd.Env, defaultLessOptions)
	}
	in, err := cmd.StdinPipe()
	if err != nil {
		return nil, nil, err
	}
	back := s.lend()
	if err := cmd.Start(); err != nil {
		back()
		return nil, nil, err
	}
	return in, func() { _ = cmd.Wait(); back() }, nil
}

// write takes a part of the output.
func (p *pager) write(c *Console, b []byte) (int, error) {
	if p.in != nil {
		if _, err := p.in.Write(b); err != nil {
			p.left()
		}
		return len(b), nil
	}
	for line := range bytes.Lines(b) {
		p.used += max(1, (len(line)+p.width-2)/p.width)
	}
	p.held = append(p.held, b...)
	if p.used <= p.rows {
		return len(b), nil
	}
	c.stopSpinner()
	in, wait, err := p.start()
	if err != nil { // no such program: it is printed as it is
		c.mu.Lock()
		defer c.mu.Unlock()
		c.release()
		c.page = nil
		return len(b), nil
	}
	c.mu.Lock()
	p.in, p.closing, p.wait = bufio.NewWriterSize(in, 1<<16), in, wait
	c.mu.Unlock()
	held := p.held
	p.held = nil
	if _, err := p.in.Write(held); err != nil || p.in.Flush() != nil {
		p.left()
	}
	return len(b), nil
}

// release prints what is held back. The lock is held.
func (c *Console) release() {
	p := c.page
	if p == nil || len(p.held) == 0 {
		return
	}
	c.clearSpinner()
	_, err := c.out.Write(p.held)
	c.recordError(err)
	p.held, p.used = nil, 0
}

// StopPaging prints at once what is held back, and the rest as it comes, for a command that draws on the screen itself.
func (c *Console) StopPaging() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.release()
	c.page = nil
	c.recordError(c.out.Flush())
}

// takeScreen lets a command draw on the terminal by itself: what others say waits until endPage, as with a pager.
func (c *Console) takeScreen() {
	c.StopPaging()
	c.mu.Lock()
	defer c.mu.Unlock()
	c.page = &pager{in: bufio.NewWriterSize(flushingWriter{c.out}, 1<<16), closing: io.NopCloser(nil), wait: func() {}, left: func() {}}
}

// flushingWriter keeps nothing back.
type flushingWriter struct{ out *bufio.Writer }

func (w flushingWriter) Write(p []byte) (int, error) {
	n, err := w.out.Write(p)
	return n, errors.Join(err, w.out.Flush())
}

// endPage waits until the pager is left, and prints what was said meanwhile.
func (c *Console) endPage() {
	c.mu.Lock()
	p := c.page
	if p == nil || p.in == nil {
		defer c.mu.Unlock()
		c.release()
		c.page = nil
		c.recordError(c.out.Flush())
		return
	}
	c.mu.Unlock()
	_ = p.in.Flush() // an error means that it was left already
	_ = p.closing.Close()
	p.wait()
	c.mu.Lock()
	defer c.mu.Unlock()
	c.page = nil
	for _, say := range p.deferred {
		say()
	}
}
