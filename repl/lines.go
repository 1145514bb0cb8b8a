package repl

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"strings"
)

// LineReader reads lines from a user at a terminal. Any goroutine may call SetPrompt and use the two writers. A single goroutine
// calls the other methods.
type LineReader interface {
	ReadLine() (string, error)           // io.EOF if the user exits; errInterrupted, with the partial line, on Ctrl-C
	Ask(question string) (string, error) // reads a line that is typed after the question appears, and is not added to the history
	SetPrompt(prompt string)
	Remember(line string) // adds a line to the history
	Stdout() io.Writer    // output through these writers does not disturb the prompt
	Stderr() io.Writer
	Close() error
}

// errInterrupted is Ctrl-C at the prompt.
var errInterrupted = errors.New("interrupted")

// fatalReadError is an error after which no further line can be read.
type fatalReadError struct{ error }

func (u fatalReadError) Unwrap() error { return u.error }

// lines reads the lines of a pipe, a file or a string, and returns each as soon as it is complete. It reads ahead by at most its
// buffer. The last line needs no newline, and \r\n counts as a newline.
type lines struct {
	r     *bufio.Reader
	count int // the lines read so far
}

func newLines(r io.Reader) *lines { return &lines{r: bufio.NewReaderSize(r, 1<<16)} }

// next returns a line without its newline. It returns io.EOF after the last line, and a fatalReadError if reading fails. Any other error
// means that it has skipped a line that is too long.
func (l *lines) next() (string, error) {
	l.count++
	var line []byte
	long := false
	for {
		part, err := l.r.ReadSlice('\n')
		if !long {
			line = append(line, part...)
		}
		if len(line) > maxLine+len("\r\n") {
			long = true // skip the rest of the line
			line = nil
		}

		switch {
		case errors.Is(err, bufio.ErrBufferFull): // the line continues beyond the buffer
			continue
		case err != nil && !errors.Is(err, io.EOF):
			return "", fatalReadError{fmt.Errorf("read commands: %w", err)}
		case long:
			return "", tooLong()
		case err != nil && len(line) == 0:
			return "", io.EOF
		}
		return strings.TrimSuffix(strings.TrimSuffix(string(line), "\n"), "\r"), nil
	}
}

// appendBuffered appends the complete lines that have been read already. It never waits for input.
func (l *lines) appendBuffered(all []string) []string {
	buffered, _ := l.r.Peek(l.r.Buffered())
	for range bytes.Count(buffered, []byte{'\n'}) {
		line, _ := l.next() // cannot fail: the line is in the buffer, which is smaller than maxLine
		all = append(all, line)
	}
	return all
}
