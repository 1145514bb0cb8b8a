package ranks

import (
	"bytes"
	"io"
	"os"
	"sync"
	"time"

	"golang.org/x/sys/unix"
	"golang.org/x/term"

	"dmalloc/internal/sys/platform"
)

const (
	// maxLine is the longest line that is buffered. A longer one is written in pieces, while the other ranks wait.
	maxLine = 64 << 10
	// maxStall limits how long they wait for the next piece, because the line's rank may itself be waiting for one of them.
	maxStall = 2 * time.Second
	// promptDelay is how long an unfinished line waits for its end, before it is shown as a prompt or a progress bar.
	promptDelay = 250 * time.Millisecond
	// fullBuffer is the least that a program writes when it flushes a full buffer. Such a write can end anywhere in a line, so the
	// unfinished line is not treated as a prompt.
	fullBuffer = 4096
)

// output merges the output of several ranks into one writer, so that two ranks never share a line (RANKS4). Each source buffers
// its text up to the end of a line. There are two exceptions: a very long line is written in pieces while its source keeps the
// output locked, and an unfinished line that looks like a prompt is written after a short delay.
type output struct {
	w      io.Writer
	failed func(error) // called for the first write error; later output is discarded

	mu     sync.Mutex // held from the first piece of a line to the last
	open   *source    // the source whose line is unfinished, or nil
	broken bool       // a write has failed
}

// source is one stream of one rank.
type source struct {
	to      *output
	pending []byte // the start of a line
	locked  bool   // it holds to.mu
}

// forward writes a stream's chunks until the stream ends or the channel is closed. It calls taken for each chunk.
func (o *output) forward(chunks <-chan []byte, taken func()) {
	s := &source{to: o}
	defer s.unlock()
	var prompt <-chan time.Time // fires when the pending text is to be shown although its line is unfinished

	for {
		var stalled <-chan time.Time
		if s.locked {
			stalled = time.After(maxStall)
		}

		select {
		case <-stalled: // the rest of a long line is late, so let the other ranks write
			s.unlock()
		case <-prompt:
			s.write(s.pending)
			s.unlock()
			s.pending = s.pending[:0]
			prompt = nil
		case data := <-chunks:
			if len(data) == 0 { // the stream has ended
				s.write(s.pending)
				return
			}
			taken()
			s.add(data)

			mayBePrompt := len(s.pending) > 0 && len(data) < fullBuffer
			beganNewLine := len(s.pending) < len(data) // the pending text began in this chunk, so its delay starts now
			if !mayBePrompt {
				prompt = nil
			} else if prompt == nil || beganNewLine {
				prompt = time.After(promptDelay)
			}
		}
	}
}

// add writes the complete lines in data, and buffers the rest. A line that is too long to buffer is written in pieces.
func (s *source) add(data []byte) {
	if n := bytes.LastIndexByte(data, '\n') + 1; n > 0 {
		s.write(append(s.pending, data[:n]...))
		s.unlock()
		s.pending = s.pending[:0]
		data = data[n:]
	}

	s.pending = append(s.pending, data...)
	// If s still has the lock, the start of this long line has been written, and other ranks wait for the rest.
	if s.locked || len(s.pending) > maxLine {
		s.write(s.pending)
		s.pending = s.pending[:0]
	}
}

// write writes data to the output, and keeps the output locked until unlock is called.
func (s *source) write(data []byte) {
	if len(data) == 0 {
		return
	}

	o := s.to
	if !s.locked {
		o.mu.Lock()
		s.locked = true
	}

	if o.open != s {
		o.endLine() // another source's line must end first (RANKS4); a lone source's output stays unchanged
	}
	o.write(data)
	o.open = s
	if data[len(data)-1] == '\n' {
		o.open = nil
	}
}

// unlock lets other sources write to the output.
func (s *source) unlock() {
	if s.locked {
		s.locked = false
		s.to.mu.Unlock()
	}
}

// endLine ends an unfinished line. o.mu is held.
func (o *output) endLine() {
	if o.open != nil {
		o.write([]byte{'\n'})
	}
}

// write writes to the underlying writer, unless an earlier write has failed.
func (o *output) write(data []byte) {
	if o.broken {
		return
	}
	if _, err := o.w.Write(data); err != nil {
		o.broken = true
		o.failed(err)
	}
}

// input reads the launcher's standard input. The launcher cannot know when rank 0 wants input, so it reads ahead. It must
// therefore not read from a terminal while the keys are meant for another program; see terminalBusy.
type input struct{}

func (input) Read(b []byte) (int, error) {
	for term.IsTerminal(stdin) {
		_, err := platform.Readable(platform.Forever, stdin) // waits for input, without consuming it
		if err != unix.EINTR && !terminalBusy() {            // after EINTR, there may be no input yet
			break
		}
		time.Sleep(100 * time.Millisecond)
	}
	return os.Stdin.Read(b)
}

// terminalBusy reports whether the job is in the background, where a read would stop it, or is piped into a program that reads single
// keys, such as less.
func terminalBusy() bool {
	foreground, err := unix.IoctlGetInt(stdin, unix.TIOCGPGRP)
	if err == nil && foreground != unix.Getpgrp() {
		return true
	}

	mode, err := platform.TerminalMode(stdin)
	readsSingleKeys := err == nil && mode.Lflag&unix.ICANON == 0
	return readsSingleKeys && !term.IsTerminal(stdout)
}
