package web

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"dmalloc/internal/testing/slow"
	"dmalloc/message"
)

// crowd is a server with the tokens "a" and "b" and its callers, in synctest's time.
type crowd struct {
	t     *testing.T
	s     *Server
	p     *pipes
	conns []net.Conn
	wg    sync.WaitGroup
}

// crowdLimits are an eighth of the defaults.
var crowdLimits = Limits{Open: 32, Connections: 128, Streams: 64, Transfers: 4}

const (
	largeAddress = "/v1/memory/" + first
	largeValue   = "/v1/tables/t/large"
	largeDoc     = "/v1/documents/n/large"
)

func withCrowd(t *testing.T, test func(c *crowd)) {
	synctest.Test(t, func(t *testing.T) {
		h := newStubHeap()
		if _, err := h.Malloc(t.Context(), 4*message.MaxData); err != nil {
			t.Fatal(err)
		}
		c := &crowd{t: t, p: &pipes{make(chan net.Conn), make(chan struct{})}}
		var err error
		if c.s, err = New(Config{Heap: h, Listener: c.p, Limits: crowdLimits, Tokens: [][]byte{digest("a"), digest("b")}}); err != nil {
			t.Fatal(err)
		}
		c.wg.Go(func() { _ = c.s.Serve() })
		test(c)
		for _, conn := range c.conns {
			_ = conn.Close()
		}
		_ = c.s.Close(context.Background())
		c.wg.Wait()
		for _, p := range []*pool{c.s.open, c.s.transfers, c.s.streams.slots, c.s.routes[slices.IndexFunc(c.s.routes, func(rt Route) bool { return rt.Name == "watchPicture" })].streamPool} {
			if p.inUse() != 0 {
				t.Errorf("%d of a pool of %d were not released", p.inUse(), p.limit)
			}
		}
		time.Sleep(time.Minute) // for the timers of net/http and the picture
	})
}

type addressed struct {
	net.Conn
	from byte
}

func (c addressed) RemoteAddr() net.Addr { return &net.TCPAddr{IP: net.IPv4(10, 0, 0, c.from)} }

// send opens a connection, and writes text to it without waiting for the server to read it.
func (c *crowd) send(from byte, text string) net.Conn {
	here, there := net.Pipe()
	c.p.dialed <- addressed{there, from}
	c.conns = append(c.conns, here)
	c.wg.Go(func() { _, _ = io.WriteString(here, text) })
	synctest.Wait()
	return here
}

func head(line, token string, length int) string {
	return fmt.Sprintf("%s HTTP/1.1\r\nHost: localhost\r\nAuthorization: Bearer %s\r\nContent-Length: %d\r\n\r\n", line, token, length)
}

// expect makes a request that must get a status within a time. Time is synctest's, so it does not depend on the machine.
func (c *crowd) expect(status int, within time.Duration, from byte, token, line, body string) {
	c.t.Helper()
	begin := time.Now()
	conn := c.send(from, head(line, token, len(body))+body)
	defer conn.Close()
	w, err := http.ReadResponse(bufio.NewReader(conn), nil)
	if err != nil {
		c.t.Fatalf("%s: %v", line, err)
	}
	if w.Header.Get("Content-Type") != EventStream {
		_, err = io.Copy(io.Discard, w.Body)
	}
	if took := time.Since(begin); w.StatusCode != status || err != nil || took > within {
		c.t.Errorf("%s with token %s from %d: %d after %v, %v; want %d within %v", line, token, from, w.StatusCode, took, err, status, within)
	}
}

// WEB11: uploads that send little are charged nothing, whatever length they declare.
func TestDeclaredLengthsCostNoMemory(t *testing.T) {
	for line, length := range map[string]int{
		"PUT /v1/tables/t/s": 5, "POST /v1/tables/t": 1 << 30, "PUT " + largeAddress: 4 * message.MaxData, "PUT /v1/documents/n/s": maxDocumentBody,
		"POST /v1/snapshots/file": 1 << 30, "POST /write": MaxEscapedBody, "POST /v1/watch": maxWatchList, "PUT /v1/jobs/m": message.MaxJobModule,
	} {
		withCrowd(t, func(c *crowd) {
			for range 16 {
				c.send(1, head(line, "a", length)+"1")
			}
			if n := c.s.transfers.inUse(); n != 0 || c.s.gate.open() != 16 {
				t.Errorf("%s: %d requests hold %d bytes", line, c.s.gate.open(), n)
			}
			c.expect(200, 0, 1, "a", "GET /v1/tables/t/k", "")
			c.expect(200, 0, 1, "a", "GET "+largeValue, "")
		})
	}
}

// WEB11: stalled requests leave room for another address or token at once, and soon give way to their own caller, which may be a proxy.
func TestStalledRequestsLeaveRoom(t *testing.T) {
	slow.Skip(t)
	part := strings.Repeat("x", 300<<10)
	for name, stalled := range map[string]string{
		"small uploads":        head("PUT /v1/tables/t/s", "a", 5) + "1",
		"large uploads":        head("PUT "+largeAddress, "a", message.MaxData) + part,
		"lists to watch":       head("POST /v1/watch", "a", 5) + "{",
		"readers of memory":    head("GET "+largeAddress, "a", 0),
		"readers of values":    head("GET "+largeValue, "a", 0),
		"readers of documents": head("GET "+largeDoc, "a", 0),
	} {
		t.Run(name, func(t *testing.T) {
			withCrowd(t, func(c *crowd) {
				for range 2 * crowdLimits.Connections {
					c.send(1, stalled)
				}
				if c.s.open.inUse() != c.s.open.limit || c.s.transfers.inUse() > c.s.transfers.limit+2*message.MaxData {
					t.Errorf("%d requests hold %d bytes", c.s.open.inUse(), c.s.transfers.inUse())
				}
				c.expect(200, connectionGrace*2, 2, "a", "GET "+largeValue, "")
				c.expect(200, connectionGrace*2, 1, "b", "PUT "+largeAddress, part)
				time.Sleep(openGrace)
				c.expect(200, connectionGrace*2, 1, "a", "GET /v1/tables/t/k", "")
			})
		})
	}
}

// A transfer that stalls loses its memory to one that waits, and is told why. One that makes progress keeps it.
func TestOnlySlowTransfersAreEvicted(t *testing.T) {
	withCrowd(t, func(c *crowd) {
		half := strings.Repeat("x", message.MaxData/2)
		var steady []net.Conn
		for range crowdLimits.Transfers - 1 {
			steady = append(steady, c.send(1, head("PUT "+largeAddress, "a", message.MaxData)+half))
		}
		stalled := c.send(1, head("PUT "+largeAddress, "a", message.MaxData)+half)
		expectStatus := func(conn net.Conn, want int) {
			if w, err := http.ReadResponse(bufio.NewReader(conn), nil); err != nil || w.StatusCode != want {
				t.Errorf("%+v, %v; want %d", w, err, want)
			}
		}
		var wg sync.WaitGroup
		for _, conn := range steady {
			wg.Go(func() {
				for range len(half) / ProgressBytes {
					time.Sleep(transferGrace / 2)
					_, _ = io.WriteString(conn, half[:ProgressBytes])
				}
				expectStatus(conn, http.StatusOK)
			})
		}
		wg.Go(func() { expectStatus(stalled, http.StatusServiceUnavailable) })
		c.expect(200, transferGrace*3/2, 1, "a", "GET "+largeAddress+"?size=1MiB", "")
		wg.Wait()
	})
}

// WEB11: callers without a token cannot keep connections, and do not cost a caller with a token its own.
func TestAnonymousCallersHoldNothing(t *testing.T) {
	slow.Skip(t)
	for name, text := range map[string]string{
		"silent":        "",
		"half a header": "GET /healthz HTTP/1.1\r\nHo",
		"slow reader":   head("GET /page/page.js", "", 0),
		"unsent body":   head("PUT /v1/tables/t/k", "wrong", 5),
		"idle":          head("GET /healthz", "", 0),
	} {
		t.Run(name, func(t *testing.T) {
			withCrowd(t, func(c *crowd) {
				kept := c.send(1, head("GET /v1/tables/t/k", "a", 0))
				answers := bufio.NewReader(kept)
				read := func() {
					w, err := http.ReadResponse(answers, nil)
					if err != nil || w.StatusCode != http.StatusOK {
						t.Fatalf("on the connection with a token: %+v, %v", w, err)
					}
					_, _ = io.Copy(io.Discard, w.Body)
				}
				read()
				for i := range 3 * crowdLimits.Connections {
					if conn := c.send(byte(i), text); name == "idle" {
						c.wg.Go(func() { _, _ = io.Copy(io.Discard, conn) })
					}
				}
				c.expect(200, connectionGrace*2, 1, "b", "GET "+largeValue, "")
				_, _ = io.WriteString(kept, head("GET /v1/tables/t/k", "a", 0))
				read()
			})
		})
	}
}

func TestOldestIdleConnectionIsClosed(t *testing.T) {
	withCrowd(t, func(c *crowd) {
		closed := make(chan int, crowdLimits.Connections)
		for i := range crowdLimits.Connections {
			conn := c.send(1, head("GET /v1/tables/t/k", "a", 0))
			c.wg.Go(func() {
				_, _ = io.Copy(io.Discard, conn)
				closed <- i
			})
			time.Sleep(time.Millisecond)
		}
		c.expect(200, 0, 1, "a", "GET /v1/tables/t/k", "")
		synctest.Wait()
		if n := len(closed); n != 1 || <-closed != 0 {
			t.Errorf("%d connections were closed; want only the first", n)
		}
	})
}

func TestStreamsLeaveRoom(t *testing.T) {
	for line, limit := range map[string]int{"GET /v1/documents/n/d/watch": crowdLimits.Streams, "GET /v1/picture/watch": maxViewers} {
		withCrowd(t, func(c *crowd) {
			for range limit {
				conn := c.send(1, head(line, "a", 0))
				c.wg.Go(func() { _, _ = io.Copy(io.Discard, conn) })
			}
			c.expect(503, 0, 1, "a", line, "")
			c.expect(200, 0, 2, "a", line, "")
			c.expect(200, 0, 1, "b", line, "")
		})
	}
}
