package transport

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"net"
	"slices"
	"strings"

	"dmalloc/message"
)

// A node has a message port and an HTTP port. If a client connects to the wrong one, that port names the right one, in the client's
// own protocol.

// Protocol is the name that a dialer offers with ALPN. The message port ignores it; the HTTP port recognizes the dialer by it.
const Protocol = "dmalloc"

// shellLookup begins the HTTP request with which a shell tries a port after it has failed to connect there. It must not get an
// HTTP response: the shell would conclude that this is an HTTP port, and report that instead of why it was refused.
const shellLookup = "GET /v1/nodes "

// errHTTP is the error of readHello for an HTTP request.
var errHTTP = malformed("not the dmalloc protocol")

// looksLikeHTTP reports whether head begins an HTTP request.
func looksLikeHTTP(head []byte) bool {
	methods := []string{"GET ", "HEAD", "POST", "PUT ", "PATC", "DELE", "OPTI"} // the first four bytes of each
	return slices.Contains(methods, string(head[:lengthSize]))
}

// LooksLikeHello reports whether the first bytes of a connection begin a hello.
func LooksLikeHello(head []byte) bool {
	return len(head) >= lengthSize && binary.LittleEndian.Uint32(head) == uint32(helloLength)
}

// RefuseHello answers a dialer that has reached a node's HTTP port. messages is the node's other listener, or nil.
func RefuseHello(nc net.Conn, messages net.Listener) {
	why := message.Errorf(message.InvalidArgument,
		"this is the node's HTTP port; Go clients, shells and other nodes need its message port%s", portOf(messages))
	refuse(nc, refusalFrame(message.NoNode, why))
}

// MessagePortIn returns the port that [RefuseHello] has named, if that is why a dial failed.
func MessagePortIn(err error) (port string, ok bool) {
	_, port, ok = strings.Cut(err.Error(), "message port, which is ")
	return port, ok
}

// answerHTTP answers an HTTP request on a message port without TLS. readHello has consumed its first bytes.
func (t *Transport) answerHTTP(nc net.Conn) {
	rest := make([]byte, 512) // a shell sends its whole request at once, and that is shorter
	n, _ := nc.Read(rest)
	rest = rest[:n]
	if t.answerHealthCheck(nc, rest) {
		return
	}

	t.count(hellosRefused)
	fromGo := bytes.Contains(rest, []byte("User-Agent: Go-http-client"))
	isShellLookup := fromGo && bytes.HasPrefix(rest, []byte(shellLookup[lengthSize:]))
	if !isShellLookup {
		t.refuseHTTP(nc)
	}
}

// refuseHTTP answers an HTTP client that has reached the message port. The status 421 makes a client with a list of nodes try the
// next one.
func (t *Transport) refuseHTTP(nc net.Conn) {
	text := "this is the node's message port; Python, curl and browsers need its HTTP port" + portOf(t.cfg.HTTP)
	body := fmt.Sprintf(`{"error":{"code":"unavailable","message":%q}}`+"\n", text)
	const head = "HTTP/1.1 421 Misdirected Request\r\nContent-Type: application/json\r\nConnection: close\r\n"
	if _, err := fmt.Fprintf(nc, head+"Content-Length: %d\r\n\r\n%s", len(body), body); err == nil {
		drain(nc)
	}
}

// portOf returns the end of a sentence that names the port of l, or "" if l is nil.
func portOf(l net.Listener) string {
	if l == nil {
		return ""
	}
	_, port, _ := net.SplitHostPort(l.Addr().String()) // a listener's address has a port
	return ", which is " + port
}
