package web

import (
	"crypto/tls"
	"io"
	"net"
	"net/http"
	"net/netip"
	"sync"
	"time"

	"dmalloc/internal/transport"
	"dmalloc/internal/transport/auth"
	"dmalloc/message"
)

// connection is an accepted connection, with the state that limitListener needs to choose one to close. The methods that requests call
// accept a nil connection.
type connection struct {
	net.Conn
	listener *limitListener
	address  netip.Addr // the peer's network; see networkOf
	unwatch  func()     // ends the watch for a dead peer
	begun    bool       // Read has returned data

	identifying sync.Once
	user        message.Caller // see localCaller

	mu          sync.Mutex  // guards the fields below
	token       *credential // of its last admitted request; nil if it has had none
	since       time.Time   // when it was accepted, or when its last admitted request ended
	protections int         // requests in progress that keep it open
	streams     int         // streams that it carries; while there are any, it does not count towards the listener's limit
	idle        bool        // net/http has sent every response, and waits for another request
	closed      bool
}

// connectionOf finds the connection under what net/http has accepted, or returns nil.
func connectionOf(c net.Conn) *connection {
	if secure, ok := c.(*tls.Conn); ok {
		c = secure.NetConn()
	}
	conn, _ := c.(*connection)
	return conn
}

// localCaller identifies the peer by its Unix user. It asks the kernel once for each connection.
func (c *connection) localCaller() message.Caller {
	if c == nil {
		return message.AnyCaller
	}
	c.identifying.Do(func() { c.user = auth.LocalCaller(c.Conn) })
	return c.user
}

// networkOf returns an IPv4 address, or the /64 prefix of an IPv6 address, because one host can use all addresses in that prefix.
func networkOf(a net.Addr) netip.Addr {
	tcp, ok := a.(*net.TCPAddr)
	if !ok {
		return netip.Addr{}
	}
	ip := tcp.AddrPort().Addr().Unmap()
	if ip.Is6() {
		return netip.PrefixFrom(ip, 64).Masked().Addr()
	}
	return ip
}

// trackIdle is the ConnState hook of net/http.
func trackIdle(c net.Conn, state http.ConnState) {
	if conn := connectionOf(c); conn != nil {
		conn.mu.Lock()
		defer conn.mu.Unlock()
		conn.idle = state == http.StateIdle
	}
}

// Read refuses a client that speaks the message protocol on the HTTP port. net/http would wait for the end of its first line.
func (c *connection) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	if !c.begun && n > 0 {
		c.begun = true
		if transport.LooksLikeHello(p[:n]) {
			transport.RefuseHello(c.Conn, c.listener.messages) // tells the client the right port
			return 0, io.EOF
		}
	}
	return n, err
}

func (c *connection) Close() error {
	c.listener.update(c, func() { c.closed = true }) // runs the function under c.mu, and stops counting the connection
	c.unwatch()
	return c.Conn.Close()
}

// CloseWrite lets net/http deliver a refusal before it closes a connection with unread data.
func (c *connection) CloseWrite() error {
	if half, ok := c.Conn.(interface{ CloseWrite() error }); ok {
		return half.CloseWrite()
	}
	return nil
}

// state returns the connection's last caller, the time since which it has been unused, and whether the listener may close it.
func (c *connection) state(now time.Time) (who identity, since time.Time, evictable bool) {
	c.mu.Lock()
	defer c.mu.Unlock()

	// A connection without a request in progress may be closed at once if it has served an admitted request and is idle. Any
	// other gets connectionGrace, to finish a handshake, a header or the end of a response.
	betweenRequests := c.idle && c.token != nil
	pastGrace := now.Sub(c.since) >= connectionGrace
	evictable = c.protections == 0 && (betweenRequests || pastGrace)
	return identity{c.token, c.address}, c.since, evictable
}

// evict closes the connection, unless a request has protected it meanwhile.
func (c *connection) evict() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.protections > 0 {
		return false
	}
	c.closed = true
	_ = c.Conn.Close() // its goroutine in net/http notices, and ends
	return true
}

// protect keeps the connection from being evicted until unprotect. It reports false if the connection is already closed.
func (c *connection) protect(token *credential) bool {
	if c == nil {
		return true
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closed {
		return false
	}
	c.protections++
	c.token = token
	return true
}

func (c *connection) unprotect() {
	if c == nil {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.protections--
	c.since = time.Now()
}

// addStreams changes the number of streams that the connection carries.
func (c *connection) addStreams(n int) {
	if c != nil {
		c.listener.update(c, func() { c.streams += n })
	}
}
