package transport

import (
	"bufio"
	"bytes"
	"fmt"
	"io"
	"net"
)

// requestHead is how many bytes of an HTTP request the message port reads. That is enough for any method and the two paths below.
const requestHead = len("OPTIONS /healthz ")

// answerHealthCheck answers an HTTP request if it is a health check (TRANSPORT16), and reports whether it was. seen holds the
// bytes of the request that the caller has already read. The caller may have discarded the method, because only the path
// matters.
func (t *Transport) answerHealthCheck(nc net.Conn, seen []byte) bool {
	// The start of the request line is enough to find the path, without its leading slash.
	request := io.MultiReader(bytes.NewReader(seen), nc)
	line, _ := bufio.NewReaderSize(request, requestHead).ReadSlice('\n')
	_, target, _ := bytes.Cut(line, []byte("/"))
	end := max(0, bytes.IndexAny(target, " ?")) // a path that does not end within those bytes counts as empty

	status := "200 OK"
	switch string(target[:end]) {
	case "healthz":
	// The node is running, which is all that this checks.
	case "readyz":
		if t.cfg.Ready == nil || !t.cfg.Ready() {
			status = "503 Service Unavailable"
		}
	default:
		return false
	}

	if _, err := fmt.Fprintf(nc, "HTTP/1.1 %s\r\nConnection: close\r\nContent-Length: 0\r\n\r\n", status); err == nil {
		drain(nc)
	}
	return true
}
