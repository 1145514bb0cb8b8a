package peer

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"time"

	"dmalloc/internal/server/company/owner/raw"
	"dmalloc/message"
)

const (
	redisTimeout  = 10 * time.Second // reply timeout if the context has no deadline
	redisWait     = "5000"           // ms that WAIT waits for replicas
	redisMaxReply = 64 << 20         // the largest reply that is accepted, in bytes
)

// redisConn has one operation in flight at a time, because Redis replies in order and WAIT blocks all later commands.
type redisConn struct {
	*keys        // makes up the addresses that Malloc returns; each is stored as a key
	replicas int // number of replicas that a write waits for
	net.Conn
	mu  sync.Mutex // guards what follows
	in  *bufio.Reader
	out []byte
}

// dialRedis connects to the master, whichever connection of the order this is, so it ignores the connection's index. Writes wait
// for all replicas if the peer is Redis, and for none if it is RedisVolatile.
func dialRedis(ctx context.Context, o *Order, _ int) (Conn, error) {
	replicas := 0
	if o.Peer == Redis {
		replicas = o.Replicas - 1
	}
	c, err := new(net.Dialer).DialContext(ctx, "tcp", o.Addresses[0])
	if err != nil {
		return nil, err
	}
	return &redisConn{keys: newKeys(), Conn: c, in: bufio.NewReader(c), replicas: replicas}, nil
}

// appendCommand appends a command in the Redis protocol (RESP).
func appendCommand(b []byte, words ...string) []byte {
	b = fmt.Appendf(b, "*%d\r\n", len(words))
	for _, w := range words {
		b = append(b, '$')
		b = strconv.AppendInt(b, int64(len(w)), 10)
		b = append(b, "\r\n"...)
		b = append(b, w...)
		b = append(b, "\r\n"...)
	}
	return b
}

// answer is a Redis reply: a string, a null or an integer.
type answer struct {
	text   []byte
	number int64
	absent bool
}

// answer reads one reply. It returns a *message.Error if Redis refused the command, or sent a reply that is not supported.
func (c *redisConn) answer() (a answer, err error) {
	line, err := c.in.ReadSlice('\n')
	if err != nil {
		return a, err
	}
	if len(line) < 3 || line[len(line)-2] != '\r' {
		return a, message.Errorf(message.Unsupported, "unexpected reply from Redis: %q", line)
	}

	kind, rest := line[0], string(line[1:len(line)-2])
	switch kind {
	case '+': // simple string
		return answer{text: []byte(rest)}, nil
	case '-': // error
		return a, message.Errorf(message.Unavailable, "Redis: %s", rest)
	}

	// n is the value of an integer, or the length of a bulk string.
	n, err := strconv.ParseInt(rest, 10, 64)
	isInteger := kind == ':'
	isBulkString := kind == '$' && n <= redisMaxReply
	supported := isInteger || isBulkString
	switch {
	case err != nil || !supported:
		return a, message.Errorf(message.Unsupported, "unexpected reply from Redis: %q", line)
	case isInteger:
		return answer{number: n}, nil
	case n < 0:
		return answer{absent: true}, nil
	}
	a.text = make([]byte, n+2) // including the final CRLF
	_, err = io.ReadFull(c.in, a.text)
	a.text = a.text[:n]
	return a, err
}

// do sends a command and reads the reply. write says whether the command changes data. If there are replicas, such a command is
// followed in the same packet by WAIT, which returns when the replicas have received it.
func (c *redisConn) do(ctx context.Context, write bool, words ...string) (answer, error) {
	c.mu.Lock()
	defer c.mu.Unlock()

	until, ok := ctx.Deadline()
	if !ok {
		until = time.Now().Add(redisTimeout)
	}
	if err := c.SetDeadline(until); err != nil {
		return answer{}, err
	}

	c.out = appendCommand(c.out[:0], words...)
	wait := write && c.replicas > 0
	if wait {
		c.out = appendCommand(c.out, "WAIT", strconv.Itoa(c.replicas), redisWait)
	}
	if _, err := c.Write(c.out); err != nil {
		return answer{}, err
	}

	a, err := c.answer()
	if !wait {
		return a, err
	}
	// Read the reply to WAIT even if Redis has refused the command, or it would be taken for the reply to the next one.
	var refused *message.Error
	if err != nil && !errors.As(err, &refused) {
		return a, err // the connection is broken
	}

	acked, waitErr := c.answer()
	if waitErr == nil && int(acked.number) < c.replicas {
		waitErr = message.Errorf(message.Timeout, "only %d of %d Redis replicas acknowledged a write", acked.number, c.replicas)
	}
	return a, errors.Join(err, waitErr)
}

// Malloc emulates an allocation: it makes up an address, and stores size zero bytes under the key for that address. The methods
// below delete, set and get that key.
func (c *redisConn) Malloc(ctx context.Context, size uint64) (message.Allocation, error) {
	a := c.take(size)
	_, err := c.WriteAt(ctx, make([]byte, size), a.Address)
	return a, err
}

func (c *redisConn) Free(ctx context.Context, a message.Addr) error {
	_, err := c.do(ctx, true, "DEL", string(key(a)))
	return err
}

func (c *redisConn) WriteAt(ctx context.Context, p []byte, a message.Addr) (uint64, error) {
	_, err := c.do(ctx, true, "SET", string(key(a)), string(p))
	return 0, err
}

func (c *redisConn) ReadAt(ctx context.Context, p []byte, a message.Addr) error {
	got, err := c.do(ctx, false, "GET", string(key(a)))
	if err != nil {
		return err
	}
	if got.absent || len(got.text) != len(p) {
		return message.Errorf(message.NotAllocated, "Redis returned %d bytes for %s; expected %d", len(got.text), a, len(p))
	}
	copy(p, got.text)
	return nil
}

// launchRedis starts a master and its replicas, all of which sync each write.
func launchRedis(s *Server, cfg Config) error {
	return launchRedisAs(s, cfg.Replicas, "--appendonly", "yes", "--appendfsync", "always", "--repl-diskless-sync-delay", "0")
}

// launchVolatile starts one process without persistence.
func launchVolatile(s *Server, _ Config) error { return launchRedisAs(s, 1, "--appendonly", "no") }

// launchRedisAs starts count servers with the given options. The first is the master, and the others replicate it.
func launchRedisAs(s *Server, count int, options ...string) error {
	ports, err := raw.FreeAddresses(count)
	if err != nil {
		return err
	}
	for i, a := range ports {
		dir := filepath.Join(s.dir, fmt.Sprint(i))
		if err := os.Mkdir(dir, 0o700); err != nil {
			return err
		}
		host, port, _ := net.SplitHostPort(a)
		args := append([]string{"--bind", host, "--port", port, "--dir", dir, "--save", "", "--daemonize", "no"}, options...)
		if i > 0 {
			_, master, _ := net.SplitHostPort(ports[0])
			args = append(args, "--replicaof", host, master)
		}
		if err := s.run(fmt.Sprintf("Redis %d", i), s.kind.program, args...); err != nil {
			return err
		}
	}
	s.Addresses = ports
	return nil
}

// readyRedis waits for a write that all replicas have.
func readyRedis(ctx context.Context, s *Server) error {
	conn, err := dialRedis(ctx, &Order{Peer: Redis, Addresses: s.Addresses, Replicas: len(s.Addresses)}, 0)
	if err != nil {
		return err
	}
	defer conn.Close()

	c := conn.(*redisConn)
	info, err := c.do(ctx, false, "INFO", "replication")
	if err != nil {
		return err
	}
	if online := strings.Count(string(info.text), "state=online"); online < c.replicas {
		return message.Errorf(message.Unavailable, "only %d of %d Redis replicas are online", online, c.replicas)
	}
	_, err = c.do(ctx, true, "SET", "ready", "yes")
	return err
}
