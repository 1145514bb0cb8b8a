package repl

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"sync"
)

// seat is where a person sits: a LineReader, and what a shell needs of it beside lines.
type seat interface {
	LineReader
	hints(shown func() bool) // may show, in grey, what can still be typed
	interrupted()            // Ctrl-C came as a signal
	lend() (back func())     // gives the terminal to another program for a while
}

// newSeat is for the terminal of o.In and o.Out, which are files.
func newSeat(ctx context.Context, o Options, live *live, past []string) (seat, error) {
	file, ok := o.In.(*os.File)
	if !ok {
		return nil, errors.New("line editing requires a terminal")
	}
	in, err := newInput(ctx, file)
	if err != nil {
		return nil, err
	}
	if IsDumbTerminal() {
		return newBare(in, o), nil
	}
	t, err := newTerminal(ctx, o, file, in, live, past)
	if err != nil {
		return nil, errors.Join(err, in.Close())
	}
	return t, nil
}

// systemLine is how much of a line the system's own editing keeps. It does not say so.
const systemLine = 4095

// IsDumbTerminal says whether the terminal knows no escape codes.
func IsDumbTerminal() bool { return os.Getenv("TERM") == "dumb" }

// bare is the seat at a terminal that knows no escape codes: the system edits the line, and nothing is drawn.
type bare struct {
	in       *input
	lines    *lines
	out, err io.Writer

	mu     sync.Mutex // guards prompt
	prompt string
}

func newBare(in *input, o Options) *bare {
	return &bare{in: in, lines: newLines(in), out: o.Out, err: o.Err}
}

func (p *bare) ReadLine() (string, error) {
	p.mu.Lock()
	prompt := p.prompt
	p.mu.Unlock()
	return p.Ask(prompt)
}

func (p *bare) Ask(question string) (string, error) {
	p.in.Calm()
	if _, err := io.WriteString(p.out, question); err != nil {
		return "", err
	}
	line, err := p.lines.next()
	if err == nil && len(line) == systemLine {
		fmt.Fprintf(p.err, "error: the terminal truncated the line at %d bytes, so it was not run; write large data from a file\n", systemLine)
		return "", nil
	}
	if errors.Is(err, errInterrupted) || errors.Is(err, io.EOF) {
		fmt.Fprintln(p.out)
	}
	if errors.Is(err, errInterrupted) {
		return "", errInterrupted
	}
	return line, err
}

func (p *bare) SetPrompt(prompt string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.prompt = prompt
}

func (p *bare) Remember(string)   {}
func (p *bare) hints(func() bool) {}
func (p *bare) lend() func()      { return func() {} }
func (p *bare) interrupted()      { p.in.Interrupt() }
func (p *bare) Stdout() io.Writer { return p.out }
func (p *bare) Stderr() io.Writer { return p.err }
func (p *bare) Close() error      { return p.in.Close() }
