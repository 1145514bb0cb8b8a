package peer

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"net"
	"os/user"
	"sync"
	"time"

	"dmalloc/internal/server/company/owner/raw"
	"dmalloc/message"
)

// memcachedConn uses memcached's meta commands, one at a time: ms (set), mg (get) and md (delete).
type memcachedConn struct {
	*keys // makes up the addresses that Malloc returns; each is stored as a key
	net.Conn
	mu sync.Mutex // guards in
	in *bufio.Reader
}

func dialMemcached(ctx context.Context, o *Order, _ int) (Conn, error) {
	c, err := new(net.Dialer).DialContext(ctx, "tcp", o.Addresses[0])
	if err != nil {
		return nil, err
	}
	return &memcachedConn{keys: newKeys(), Conn: c, in: bufio.NewReader(c)}, nil
}

// do sends a command and reads the reply. If a value is expected, into receives it and must have its exact size.
// Otherwise into is nil.
func (c *memcachedConn) do(into []byte, format string, args ...any) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	_ = c.SetDeadline(time.Now().Add(redisTimeout)) // if this fails, so does the write
	if _, err := fmt.Fprintf(c, format, args...); err != nil {
		return err
	}

	line, err := c.in.ReadString('\n')
	if err != nil {
		return err
	}
	if into == nil && line == "HD\r\n" { // success without a value
		return nil
	}
	if line != fmt.Sprintf("VA %d\r\n", len(into)) { // a value of that size follows
		return message.Errorf(message.NotAllocated, "unexpected reply from memcached: %q", line)
	}
	if _, err := io.ReadFull(c.in, into); err != nil {
		return err
	}
	_, err = c.in.Discard(len("\r\n"))
	return err
}

func (c *memcachedConn) Malloc(ctx context.Context, size uint64) (message.Allocation, error) {
	a := c.take(size)
	_, err := c.WriteAt(ctx, make([]byte, size), a.Address)
	return a, err
}

func (c *memcachedConn) Free(_ context.Context, a message.Addr) error {
	return c.do(nil, "md %d\r\n", uint64(a))
}

func (c *memcachedConn) WriteAt(_ context.Context, p []byte, a message.Addr) (uint64, error) {
	return 0, c.do(nil, "ms %d %d\r\n%s\r\n", uint64(a), len(p), p)
}

func (c *memcachedConn) ReadAt(_ context.Context, p []byte, a message.Addr) error {
	return c.do(p, "mg %d v\r\n", uint64(a))
}

func launchMemcached(s *Server, _ Config) error {
	me, err := user.Current()
	if err != nil {
		return err
	}
	s.Addresses, err = raw.FreeAddresses(1)
	if err != nil {
		return err
	}
	host, port, _ := net.SplitHostPort(s.Addresses[0])
	return s.run("memcached", s.kind.program, "-l", host, "-p", port, "-u", me.Username) // as root, it does not start without -u
}
