package plain

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"sync"
)

const step = 1 << 20 // bytes at a time

// stream hides everything but reading and writing, so that bytes are copied as programs do and not by the kernel alone.
type stream struct{ io.ReadWriter }

// Copy does what dd conv=fsync does, for several copies of a file at once.
// The copies stay in dir: deleting them is no part of the work.
func Copy(ctx context.Context, file, dir string, copies int) error {
	failures := make([]error, copies)
	var wg sync.WaitGroup
	for i := range failures {
		wg.Go(func() { failures[i] = copyOnce(ctx, file, filepath.Join(dir, fmt.Sprint(i))) })
	}
	wg.Wait()
	return errors.Join(failures...)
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

// Sender gives a file to everyone who connects, once each, until it is closed.
type Sender struct {
	listener net.Listener
	file     string
	wg       sync.WaitGroup
}

// Send starts one.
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
			s.give(c) // one after the other: nothing else is measured meanwhile
		}
	})
	return s, nil
}

func (s *Sender) give(c net.Conn) {
	defer c.Close()
	f, err := os.Open(s.file)
	if err != nil {
		return // the receiver says that nothing came
	}
	defer f.Close()
	_, _ = io.CopyBuffer(stream{c}, stream{f}, make([]byte, step))
}

// Address is where to connect.
func (s *Sender) Address() string { return s.listener.Addr().String() }

// Close ends it, and waits for a receiver that is being served.
func (s *Sender) Close() {
	_ = s.listener.Close()
	s.wg.Wait()
}
