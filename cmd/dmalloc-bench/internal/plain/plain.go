package plain

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"sync"

	"dmalloc/internal/lab/bench"
)

const step = 1 << 20 // size of the copy buffer

// stream hides all methods but Read and Write, so that io.Copy goes through user space instead of using sendfile or splice.
type stream struct{ io.ReadWriter }

// Copy makes several copies of a file in parallel, each as dd conv=fsync would. It leaves them in dir, so that deletion is not timed.
func Copy(ctx context.Context, file, dir string, copies int) error {
	return bench.ForEach(copies, copies, func(i int) error {
		return copyOnce(ctx, file, filepath.Join(dir, fmt.Sprint(i)))
	})
}

func copyOnce(ctx context.Context, from, to string) error {
	out, err := os.Create(to)
	if err != nil {
		return err
	}
	defer out.Close()
	if err := cmp.Or(writeFile(out, from), ctx.Err()); err != nil {
		return err
	}
	return out.Sync()
}

// Receive reads size bytes from Send into a file, or discards them if file is empty.
func Receive(ctx context.Context, address, file string, size uint64) error {
	var d net.Dialer
	c, err := d.DialContext(ctx, "tcp", address)
	if err != nil {
		return err
	}
	defer c.Close()
	cancelClose := context.AfterFunc(ctx, func() { _ = c.Close() })
	defer cancelClose()

	to := io.Writer(io.Discard)
	if file != "" {
		f, err := os.Create(file)
		if err != nil {
			return err
		}
		defer f.Close()
		to = f
	}

	// The wrapper hides ReadFrom, which would bypass the buffer.
	n, err := io.CopyBuffer(struct{ io.Writer }{to}, stream{c}, make([]byte, step))
	if err == nil && uint64(n) != size {
		err = fmt.Errorf("received %d of %d bytes", n, size)
	}
	return err
}

// Send listens on a loopback port, and sends a file to each client that connects. stop waits for a transfer in progress.
func Send(file string) (address string, stop func(), err error) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return "", nil, err
	}

	var wg sync.WaitGroup
	wg.Go(func() {
		for { // sequentially, since only one transfer is measured at a time
			c, err := l.Accept()
			if err != nil {
				return
			}
			_ = writeFile(c, file) // the receiver reports missing data
			_ = c.Close()
		}
	})
	stop = func() {
		_ = l.Close()
		wg.Wait()
	}
	return l.Addr().String(), stop, nil
}

// writeFile copies the contents of a file to a writer.
func writeFile(to io.ReadWriter, file string) error {
	f, err := os.Open(file)
	if err != nil {
		return err
	}
	defer f.Close()
	_, err = io.CopyBuffer(stream{to}, stream{f}, make([]byte, step))
	return err
}
