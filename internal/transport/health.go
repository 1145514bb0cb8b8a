package transport

import (
	"bufio"
	"bytes"
	"fmt"
	"io"
	"net"
)

// requestHead is how much of an HTTP request the message port reads.
const requestHead = len("OPTIONS /healthz ")

// answerHealthCheck answers an HTTP request if it is a health check (TRANSPORT16), and reports whether it was. seen is what has been
// read of the request. It may lack the method.
func (t *Transport) answerHealthCheck(nc net.Conn, seen []byte) bool {
	line, _ := bufio.NewReaderSize(io.MultiReader(bytes.NewReader(seen), nc), requestHead).ReadSlice('\n') // the start is enough
	_, target, _ := bytes.Cut(line, []byte("/"))
	target = target[:max(0, bytes.IndexAny(target, " ?"))]
	status := "200 OK"
	switch {
	case string(target) == "healthz":
	case string(target) != "readyz":
		return false
	case t.cfg.Ready == nil || !t.cfg.Ready():
		status = "503 Service Unavailable"
	}
	if _, err := fmt.Fprintf(nc, "HTTP/1.1 %s\r\nConnection: close\r\nContent-Length: 0\r\n\r\n", status); err == nil {
		drain(nc)
	}
	return true
}
