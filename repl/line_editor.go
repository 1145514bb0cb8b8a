package repl

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"sync"

	tty "dmalloc/internal/core/terminal"
)

// lineEditor is a LineReader with the other terminal operations that an interactive shell needs.
type lineEditor interface {
	LineReader
	hints(shown func() bool) // shows the expected arguments in gray while shown is true
	interrupted()            // called when Ctrl-C arrives as a signal
	discard()                // drops the pasted lines and the type-ahead; only for the goroutine that reads lines
	takeDiscarded() []string // returns the lines that Ask, interrupted and discard have dropped since the last call
	lend() (back func())     // gives the terminal to another program until back is called
}

// newLineEditor returns an editor for the terminal of o.In and o.Out, which must be files.
func newLineEditor(ctx context.Context, o Options, names *nameCache, past []string) (lineEditor, error) {
	file, ok := o.In.(*os.File)
	if !ok {
		return nil, errors.New("line editing requires a terminal")
	}
	in, err := newInput(ctx, file)
	if err != nil {
		return nil, err
	}

	if IsDumbTerminal() {
		return newDumbTerminal(in, o), nil
	}
	t, err := newTerminal(ctx, o, file, in, names, past)
	if err != nil {
		return nil, errors.Join(err, in.Close())
	}
	return t, nil
}

// maxCanonicalLine is the length at which the kernel's line discipline silently truncates a line.
const maxCanonicalLine = 4095

// IsDumbTerminal reports whether the terminal lacks escape sequences.
func IsDumbTerminal() bool { return os.Getenv("TERM") == "dumb" }

// dumbTerminal is the lineEditor for a terminal without escape sequences. The kernel edits the line.
type dumbTerminal struct {
	in       *input
	lines    *lines
	out, err io.Writer
	dropped  []string // lines that were discarded, until takeDiscarded

	mu     sync.Mutex // guards prompt
	prompt string
}

func newDumbTerminal(in *input, o Options) *dumbTerminal {
	return &dumbTerminal{in: in, lines: newLines(in), out: o.Out, err: o.Err}
}

func (p *dumbTerminal) ReadLine() (string, error) {
	p.mu.Lock()
	prompt := p.prompt
	p.mu.Unlock()
	return p.read(prompt)
}

func (p *dumbTerminal) Ask(question string) (string, error) {
	p.discard()
	return p.read(question)
}

func (p *dumbTerminal) read(prompt string) (string, error) {
	p.in.ClearInterrupt()
	if _, err := io.WriteString(p.out, prompt); err != nil {
		return "", err
	}

	line, err := p.lines.next()
	if err == nil && len(line) == maxCanonicalLine {
		fmt.Fprintf(p.err, "error: the terminal truncated the line at %d bytes, so it was not run; write large data from a file\n", maxCanonicalLine)
		return "", nil // an empty line, so that the shell continues
	}
	if errors.Is(err, errInterrupted) || errors.Is(err, io.EOF) {
		fmt.Fprintln(p.out)
	}
	if errors.Is(err, errInterrupted) {
		return "", errInterrupted // without the fatalReadError that lines.next has wrapped around it
	}
	return line, err
}

// discard drops the type-ahead. It turns canonical (line by line) mode off meanwhile, because the kernel would hold back an unfinished
// line.
func (p *dumbTerminal) discard() {
	m, err := newModes(p.in.file, p.out)
	if err != nil {
		return // the terminal is closed, which also ends the input
	}
	_ = m.set(m.raw())
	defer func() { _ = m.set(m.original) }()

	p.dropped = append(p.dropped, tty.Lines(p.in.Drain())...)
}

func (p *dumbTerminal) takeDiscarded() []string {
	lines := p.dropped
	p.dropped = nil
	return lines
}

func (p *dumbTerminal) SetPrompt(prompt string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.prompt = prompt
}

func (p *dumbTerminal) Remember(string)   {}
func (p *dumbTerminal) hints(func() bool) {}
func (p *dumbTerminal) lend() func()      { return func() {} }
func (p *dumbTerminal) interrupted()      { p.in.Interrupt() }
func (p *dumbTerminal) Stdout() io.Writer { return p.out }
func (p *dumbTerminal) Stderr() io.Writer { return p.err }
func (p *dumbTerminal) Close() error      { return p.in.Close() }
