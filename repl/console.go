package repl

import (
	"bufio"
	"io"
	"os"
	"sync"
	"sync/atomic"

	"golang.org/x/term"

	tty "dmalloc/internal/core/terminal"
	"dmalloc/repl/internal/format"
)

// Console serializes all output: results go to out, and everything else to err. It keeps the spinner, notices and the trace, which
// come from other goroutines, from mixing within a line.
type Console struct {
	outer *Console // that of the command for which this one collects output, and which shows the progress (Shell.RunNested); or nil

	mu       sync.Mutex // guards what follows
	out      *bufio.Writer
	err      io.Writer
	spinning bool   // a spinner is on the terminal's last line
	failure  error  // the first error in writing to out
	page     *pager // takes the command's output in place of out; nil if there is no paging. page.in is set while its program runs

	written  bool // something has been written to out
	reserved bool // out is reserved for a file, such as a snapshot or an export, so results go to err (binary_output.go)

	outIsTerminal bool
	errIsTerminal bool       // err is a terminal that can redraw a line
	Width         func() int // columns of the terminal, or 0 if out is not one
	errWidth      func() int // the same for err

	outColor atomic.Bool // atomic, because the line reader reads it during a write
	errColor atomic.Bool // the same for err
}

// newConsole returns a console that prints to out and err. In an interactive shell those are the line editor's writers, which are
// not files. outTerminal and errTerminal are the streams behind them, and determine color and width. They may be nil.
func newConsole(out, err io.Writer, outTerminal, errTerminal any) *Console {
	c := &Console{
		out:           bufio.NewWriterSize(out, 1<<16),
		err:           err,
		outIsTerminal: IsTerminal(outTerminal),
		errIsTerminal: IsTerminal(errTerminal) && !IsDumbTerminal(),
	}
	c.Width = func() int { return terminalWidth(outTerminal) }
	c.errWidth = func() int { return terminalWidth(errTerminal) }
	return c
}

// terminalWidth returns the columns of a terminal, or 0 if x is not one.
func terminalWidth(x any) int {
	width, _ := terminalSize(x)
	return width
}

// terminalSize returns the columns and rows of a terminal, or zeros if x is not one.
func terminalSize(x any) (width, height int) {
	f, ok := x.(interface{ Fd() uintptr })
	if !ok {
		return 0, 0
	}
	width, height, err := term.GetSize(int(f.Fd()))
	if err != nil {
		return 0, 0
	}
	return width, height
}

// setColor sets the color mode: on, off or auto. auto uses color on a terminal unless NO_COLOR is set.
func (c *Console) setColor(mode string) {
	allowed := os.Getenv("NO_COLOR") == "" && !IsDumbTerminal()
	auto := mode == "auto" && allowed
	c.outColor.Store(mode == "on" || (auto && c.outIsTerminal))
	c.errColor.Store(mode == "on" || (auto && c.errIsTerminal))
}

// Colors reports whether results may contain color.
func (c *Console) Colors() bool { return c.outColor.Load() }

// Write appends to the output of the running command.
func (c *Console) Write(p []byte) (int, error) {
	c.mu.Lock()
	if page := c.page; page != nil {
		c.mu.Unlock() // the write blocks until the pager reads
		return page.write(c, p)
	}
	defer c.mu.Unlock()
	if c.reserved {
		c.clearSpinner()
		return c.err.Write(p)
	}
	return c.writeOut(p)
}

// writeOut writes to out. The lock is held.
func (c *Console) writeOut(p []byte) (int, error) {
	c.clearSpinner()
	c.written = c.written || len(p) > 0
	n, err := c.out.Write(p)
	c.recordError(err)
	return n, err
}

// Flush writes the buffered output, except what is held back for a pager.
func (c *Console) Flush() {
	c.mu.Lock()
	if page := c.page; page != nil && page.in != nil {
		c.mu.Unlock()
		if err := page.in.Flush(); err != nil {
			page.onQuit()
		}
		return
	}
	defer c.mu.Unlock()
	if c.out.Buffered() > 0 {
		c.clearSpinner()
		c.recordError(c.out.Flush())
	}
}

func (c *Console) recordError(err error) {
	if err != nil && c.failure == nil {
		c.failure = err
	}
}

// Err returns the error that keeps results from being printed, or nil.
func (c *Console) Err() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.failure
}

// Say prints a message to standard error, after the results so far. On a terminal, it wraps the message between words.
func (c *Console) Say(colour, text string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if p := c.page; p != nil && p.in != nil { // a pager or a full-screen view has the terminal, so the message must wait
		if len(p.deferred) < maxDeferred {
			p.deferred = append(p.deferred, func() { c.print(colour, text) })
		}
		return
	}
	c.printBuffered()
	c.print(colour, text)
}

// print implements Say. The lock is held.
func (c *Console) print(colour, text string) {
	c.clearSpinner()
	if c.outIsTerminal {
		c.recordError(c.out.Flush()) // both streams appear on the same screen, so order matters
	}
	text = tty.Fold(format.Escape(text, true), c.errWidth())
	if c.errColor.Load() && colour != "" {
		text = colour + text + format.Reset
	}
	_, _ = io.WriteString(c.err, text+"\n") // there is nowhere to report a failure
}

// spin shows progress on the last line of a terminal until the next output replaces it. It clips the text, because a line that has
// wrapped cannot be erased.
func (c *Console) spin(text string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.page != nil && c.page.in != nil { // a pager or a full-screen view has the terminal
		return
	}
	if width := c.errWidth(); width > 0 {
		text = tty.Clip(text, width-1)
	}
	_, _ = io.WriteString(c.err, "\r\x1b[K"+format.Escape(text, false)) // returns to the first column, and erases the line
	c.spinning = true
}

// stopSpinner removes the spinner.
func (c *Console) stopSpinner() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.clearSpinner()
}

func (c *Console) clearSpinner() {
	if c.spinning {
		_, _ = io.WriteString(c.err, "\r\x1b[K")
		c.spinning = false
	}
}
