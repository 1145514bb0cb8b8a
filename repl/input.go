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

	tty "dmalloc/internal/core/terminal"
	"dmalloc/internal/sys/platform"
)

// input reads a file such as standard input. The end of a context, or Close, cancels a blocked read without leaking a goroutine.
//
// A read waits on both the file and a pipe (the self-pipe trick). Interrupt writes a byte to the pipe, which cancels one read. Stop
// closes the pipe, which ends all reads.
type input struct {
	file       *os.File
	wakeReader *os.File // stays readable once stop has closed wakeWriter
	wakeWriter *os.File
	stop       func()      // closes wakeWriter; it may be called repeatedly
	unregister func() bool // unregisters stop from the context
	close      sync.Once
}

// errNoInput means that a read timed out.
var errNoInput = errors.New("no input before the deadline")

// newInput wraps a file. The file itself stays open.
func newInput(ctx context.Context, f *os.File) (*input, error) {
	r, w, err := os.Pipe()
	if err != nil {
		return nil, fmt.Errorf("prepare to read commands: %w", err)
	}

	in := &input{
		file:       f,
		wakeReader: r,
		wakeWriter: w,
		stop:       sync.OnceFunc(func() { _ = w.Close() }),
	}
	in.unregister = context.AfterFunc(ctx, in.stop)
	return in, nil
}

// Read blocks until there is input. It returns io.EOF after Stop.
func (i *input) Read(p []byte) (int, error) { return i.ReadFor(p, 0) }

// ReadFor is Read with a timeout, after which it returns errNoInput. A timeout of 0 means none.
func (i *input) ReadFor(p []byte, timeout time.Duration) (int, error) {
	if timeout <= 0 {
		timeout = platform.Forever
	}
	for {
		// ready is the index of the first readable descriptor: 0 for the pipe, 1 for the file, or -1 after the timeout.
		ready, err := platform.Readable(timeout, int(i.wakeReader.Fd()), int(i.file.Fd()))
		switch {
		case err == unix.EINTR:
			continue
		case err != nil:
			return 0, fmt.Errorf("wait for input: %w", err)
		case ready < 0:
			return 0, errNoInput
		case ready == 0:
			if n, _ := i.wakeReader.Read(make([]byte, 1)); n > 0 {
				return 0, errInterrupted
			}
			return 0, io.EOF
		default:
			return i.file.Read(p)
		}
	}
}

// drainPause is the silence that ends Drain. A terminal queues only a few KiB, so a long paste arrives in parts.
const drainPause = 100 * time.Millisecond

// Drain reads until the input pauses, and returns what it has read. It gives up after the longest possible paste.
func (i *input) Drain() (drained []byte) {
	buf := make([]byte, readAtOnce)
	for len(drained) <= tty.MaxPaste {
		n, err := i.ReadFor(buf, drainPause)
		if err != nil || n == 0 {
			break // if the error persists, the next Read reports it
		}
		drained = append(drained, buf[:n]...)
	}
	return drained
}

// Ready reports whether Read would return immediately.
func (i *input) Ready() bool {
	ready, _ := platform.Readable(0, int(i.file.Fd()))
	return ready == 0 // the index of the file; -1 if it is not readable
}

// Interrupt cancels the blocked Read, or the next one. Any goroutine may call it.
func (i *input) Interrupt() {
	_, _ = i.wakeWriter.Write([]byte{0}) // fails only after Stop, when there is no Read to cancel
}

// ClearInterrupt discards pending interrupts.
func (i *input) ClearInterrupt() {
	if ready, _ := platform.Readable(0, int(i.wakeReader.Fd())); ready == 0 {
		_, _ = i.wakeReader.Read(make([]byte, 1<<10))
	}
}

// Stop ends the current Read and all later ones. Any goroutine may call it.
func (i *input) Stop() { i.stop() }

// Close stops the input and releases its pipe. No Read may be in progress.
func (i *input) Close() error {
	i.close.Do(func() {
		i.unregister()
		i.stop()
		_ = i.wakeReader.Close()
	})
	return nil
}
