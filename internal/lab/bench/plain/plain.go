package plain

import (
	"context"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"sync"

	"dmalloc/internal/lab/bench"
)

const step = 1 << 20 // bytes at a time

// stream hides all methods but Read and Write, so that io.Copy goes through user space instead of using sendfile or splice.
type stream struct{ io.ReadWriter }

// Copy makes several copies of a file in parallel, each as dd conv=fsync would. It leaves them in dir, so that deletion is not timed.
func Copy(ctx context.Context, file, dir string, copies int) error {
	return bench.ForEach(copies, copies, func(i int) error { return copyOnce(ctx, file, filepath.Join(dir, fmt.Sprint(i))) })
}

func copyOnce(ctx context.Context, from, to string) error {
	in, err := os.Open(from)
	if err != nil {
		return err
	}
	defer in.Close()
	out, err := os.Create(to)
	if err != nil {
		return err
	}
	defer out.Close()
	if _, err := io.CopyBuffer(stream{out}, stream{in}, make([]byte, step)); err != nil {
		return err
	}
	if err := ctx.Err(); err != nil {
		return err
	}
	return out.Sync()
}

// Receive reads size bytes from a Sender into a file, or discards them if file is empty.
func Receive(ctx context.Context, address, file string, size uint64) error {
	var d net.Dialer
	c, err := d.DialContext(ctx, "tcp", address)
	if err != nil {
		return err
	}
	defer c.Close()
	defer context.AfterFunc(ctx, func() { _ = c.Close() })()
	to := io.Writer(io.Discard)
	if file != "" {
		f, err := os.Create(file)
		if err != nil {
			return err
		}
		defer f.Close()
		to = f
	}
	n, err := io.CopyBuffer(struct{ io.Writer }{to}, stream{c}, make([]byte, step))
	if err == nil && uint64(n) != size {
		err = fmt.Errorf("received %d of %d bytes", n, size)
	}
	return err
}

// Sender sends a file once to each client that connects, until it is closed.
type Sender struct {
	listener net.Listener
	file     string
	wg       sync.WaitGroup
}

// Send starts a Sender on a loopback port.
func Send(file string) (*Sender, error) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return nil, err
	}
	s := &Sender{listener: l, file: file}
	s.wg.Go(func() {
		for {
			c, err := l.Accept()
			if err != nil {
				return
			}
			s.give(c) // sequentially, since only one transfer is measured at a time
		}
	})
	return s, nil
}

func (s *Sender) give(c net.Conn) {
	defer c.Close()
	f, err := os.Open(s.file)
	if err != nil {
		return // the receiver reports the missing data
	}
	defer f.Close()
	_, _ = io.CopyBuffer(stream{c}, stream{f}, make([]byte, step))
}

// Address returns the address that the Sender listens on.
func (s *Sender) Address() string { return s.listener.Addr().String() }

// Close stops the Sender, and waits for a transfer in progress.
func (s *Sender) Close() {
	_ = s.listener.Close()
	s.wg.Wait()
}
