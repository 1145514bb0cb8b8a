package transport

import (
	"encoding/binary"
	"fmt"
	"net"
	"slices"
	"strings"

	"dmalloc/message"
)

// A node has a message port and an HTTP port. Each tells the other's clients, in their own protocol, which port they need.

// Protocol is the name that a dialer offers with ALPN. The message port ignores it; the HTTP port recognizes the dialer by it.
const Protocol = "dmalloc"

// shellLookup is what a shell sends after it was refused for lack of certificates. Released shells take any HTTP response to it
// for proof of an HTTP port, and would report that instead.
const shellLookup = "GET /v1/nodes "

var errHTTP = malformed("not the dmalloc protocol")

// looksLikeHTTP reports whether head begins an HTTP request.
func looksLikeHTTP(head []byte) bool {
	return slices.Contains([]string{"GET ", "HEAD", "POST", "PUT ", "PATC", "DELE", "OPTI"}, string(head[:lengthSize]))
}

// LooksLikeHello reports whether the first bytes of a connection begin a hello.
func LooksLikeHello(head []byte) bool {
	return len(head) >= lengthSize && binary.LittleEndian.Uint32(head) == uint32(helloLength)
}

// RefuseHello answers a dialer that has reached a node's HTTP port. messages is the node's other listener, or nil.
func RefuseHello(nc net.Conn, messages net.Listener) {
	refuse(nc, refusalFrame(message.NoNode, message.Errorf(message.InvalidArgument,
		"this is the node's HTTP port; Go clients, shells and other nodes need its message port%s", portOf(messages))))
}

// MessagePortIn returns the port that [RefuseHello] has named, if that is why a dial failed.
func MessagePortIn(err error) (port string, ok bool) {
	_, port, ok = strings.Cut(err.Error(), "message port, which is ")
	return port, ok
}

// refuseHTTP answers an HTTP client. The status makes one that has a list of nodes try the next.
func (t *Transport) refuseHTTP(nc net.Conn) {
	text := "this is the node's message port; Python, curl and browsers need its HTTP port" + portOf(t.cfg.HTTP)
	body := fmt.Sprintf(`{"error":{"code":"unavailable","message":%q}}`+"\n", text)
	const head = "HTTP/1.1 421 Misdirected Request\r\nContent-Type: application/json\r\nConnection: close\r\n"
	if _, err := fmt.Fprintf(nc, head+"Content-Length: %d\r\n\r\n%s", len(body), body); err == nil {
		drain(nc)
	}
}

func portOf(l net.Listener) string {
	if l == nil {
		return ""
	}
	_, port, _ := net.SplitHostPort(l.Addr().String()) // a listener's address has a port
	return ", which is " + port
}
