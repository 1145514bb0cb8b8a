package repl

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"dmalloc/internal/sys/platform"
)

// input reads a file such as standard input and can be stopped while it waits, by the end of a context or
// by Close, without a goroutine that stays behind in a read.
type input struct {
	file  *os.File
	wake  *os.File // read end of a pipe: readable, for good, once stop has closed the other
	poke  *os.File // the other: a byte means an interrupt
	stop  func()
	done  func() bool // takes back the context's call of stop
	close sync.Once
}

// errNoInput means that nothing came in time.
var errNoInput = errors.New("no input before the deadline")

// newInput wraps a file. The file itself stays open.
func newInput(ctx context.Context, f *os.File) (*input, error) {
	r, w, err := os.Pipe()
	if err != nil {
		return nil, fmt.Errorf("prepare to read commands: %w", err)
	}
	in := &input{file: f, wake: r, poke: w, stop: sync.OnceFunc(func() { _ = w.Close() })}
	in.done = context.AfterFunc(ctx, in.stop)
	return in, nil
}

// Read waits for bytes; io.EOF once it is stopped.
func (i *input) Read(p []byte) (int, error) { return i.ReadFor(p, 0) }

// ReadFor waits so long for bytes, for ever if it is 0. errNothing: none came.
func (i *input) ReadFor(p []byte, patience time.Duration) (int, error) {
	if patience <= 0 {
		patience = platform.Forever
	}
	for {
		ready, err := platform.Readable(patience, int(i.wake.Fd()), int(i.file.Fd()))
		switch {
		case err == unix.EINTR:
		case err != nil:
			return 0, fmt.Errorf("wait for input: %w", err)
		case ready < 0:
			return 0, errNoInput
		case ready == 0:
			if n, _ := i.wake.Read(make([]byte, 1)); n > 0 {
				return 0, errInterrupted
			}
			return 0, io.EOF
		default:
			return i.file.Read(p)
		}
	}
}

// Ready says whether Read would return at once.
func (i *input) Ready() bool {
	ready, _ := platform.Readable(0, int(i.file.Fd()))
	return ready == 0
}

// Interrupt ends the Read that waits, or the next one. Any goroutine may call it.
func (i *input) Interrupt() { _, _ = i.poke.Write([]byte{0}) } // once it is stopped, nobody reads

// ClearInterrupt forgets an interrupt that was meant for something else.
func (i *input) ClearInterrupt() {
	if ready, _ := platform.Readable(0, int(i.wake.Fd())); ready == 0 {
		_, _ = i.wake.Read(make([]byte, 1<<10))
	}
}

// Stop ends Read, now and for good. Any goroutine may call it.
func (i *input) Stop() { i.stop() }

// Close stops it and frees what it holds. Nobody may be in Read any more.
func (i *input) Close() error {
	i.close.Do(func() {
		i.done()
		i.stop()
		_ = i.wake.Close()
	})
	return nil
}
