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

// Console is where everything that is printed passes: results to out, everything else to err. It keeps
// the spinner, notices and trace, which come from other goroutines, from writing into each other's lines.
type Console struct {
	mu       sync.Mutex // guards what follows
	out      *bufio.Writer
	err      io.Writer
	spinning bool   // a spinner stands on the terminal's last line
	failure  error  // why out takes no more
	page     *pager // what a command prints goes there first; nil: to out

	written  bool // something has been written to out
	reserved bool // out is reserved for a snapshot file, so results go to err

	outTerm  bool
	errTerm  bool       // and lines can be drawn over
	Width    func() int // columns of the terminal, 0 where there is none
	errWidth func() int // those of err

	outColor atomic.Bool // of out. No lock: the line reader asks while it is being written to
	errColor atomic.Bool // of err
}

// newConsole prints to out and err, which may be a line reader's; the terminals behind them decide
// about colour and width.
func newConsole(out, err io.Writer, outTerminal, errTerminal any) *Console {
	c := &Console{out: bufio.NewWriterSize(out, 1<<16), err: err, outTerm: IsTerminal(outTerminal), errTerm: IsTerminal(errTerminal) && !IsDumbTerminal()}
	c.Width = func() int { return terminalWidth(outTerminal) }
	c.errWidth = func() int { return terminalWidth(errTerminal) }
	return c
}

// terminalWidth is how many columns a terminal has, 0 for anything else.
func terminalWidth(x any) int {
	width, _ := terminalSize(x)
	return width
}

// terminalSize is how many columns and rows a terminal has, 0 for anything else.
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

// setColor decides whether colour is used: on, off, or auto: a terminal, and NO_COLOR is not set.
func (c *Console) setColor(mode string) {
	allowed := os.Getenv("NO_COLOR") == "" && !IsDumbTerminal()
	c.outColor.Store(mode == "on" || mode == "auto" && c.outTerm && allowed)
	c.errColor.Store(mode == "on" || mode == "auto" && c.errTerm && allowed)
}

// Colors says whether results may carry colour.
func (c *Console) Colors() bool { return c.outColor.Load() }

// Write adds to the result of the command that runs.
func (c *Console) Write(p []byte) (int, error) {
	c.mu.Lock()
	if page := c.page; page != nil {
		c.mu.Unlock() // a pager takes more when its reader has read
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

// Flush makes the result visible, as far as it is not held back for a pager.
func (c *Console) Flush() {
	c.mu.Lock()
	if page := c.page; page != nil && page.in != nil {
		c.mu.Unlock()
		if page.in.Flush() != nil {
			page.left()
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

// Err is why results can no longer be printed, nil if they can.
func (c *Console) Err() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.failure
}

// Say prints a line about the command to err, after what is already in out. A terminal gets it broken between words.
func (c *Console) Say(colour, text string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if p := c.page; p != nil && p.in != nil {
		if len(p.deferred) < maxDeferred {
			p.deferred = append(p.deferred, func() { c.print(colour, text) })
		}
		return
	}
	c.release()
	c.print(colour, text)
}

// print does what say says. The lock is held.
func (c *Console) print(colour, text string) {
	c.clearSpinner()
	if c.outTerm {
		c.recordError(c.out.Flush()) // on a terminal the order of the two is seen
	}
	text = tty.Fold(format.Escape(text, true), c.errWidth())
	if c.errColor.Load() && colour != "" {
		text = colour + text + format.Reset
	}
	_, _ = io.WriteString(c.err, text+"\n") // nobody is left to be told
}

// spin shows progress on the last line of a terminal; the next thing printed takes its place. Of what does not fit on
// one line, a part could not be taken back.
func (c *Console) spin(text string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.page != nil && c.page.in != nil {
		return
	}
	if width := c.errWidth(); width > 0 {
		text = tty.Clip(text, width-1)
	}
	_, _ = io.WriteString(c.err, "\r\x1b[K"+format.Escape(text, false))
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
