package web

import (
	"context"
	"net"

	"dmalloc/internal/sys/platform"
	"dmalloc/internal/sys/stall"
)

type connectionKey struct{}

// withConnection puts a connection into the context of its requests.
func withConnection(ctx context.Context, c net.Conn) context.Context {
	return context.WithValue(ctx, connectionKey{}, connectionOf(c))
}

// connectionIn returns the connection of a request, or nil if it did not come through Serve.
func connectionIn(ctx context.Context) *connection {
	c, _ := ctx.Value(connectionKey{}).(*connection)
	return c
}

// withCallerCheck lets work under ctx ask the kernel whether the caller has given up and closed its connection, and call cancel
// if so. net/http detects that too, but only later. When this process resumes after a pause, the work could run first.
func withCallerCheck(ctx context.Context, cancel context.CancelFunc) context.Context {
	if c := connectionIn(ctx); c != nil {
		if tcp, ok := c.Conn.(*net.TCPConn); ok {
			return stall.WithCallerCancel(ctx, cancel, func() bool { return isEstablished(tcp) })
		}
	}
	return ctx
}

func isEstablished(tcp *net.TCPConn) bool {
	raw, err := tcp.SyscallConn()
	if err != nil {
		return false
	}
	open := true
	err = raw.Control(func(fd uintptr) { open = !platform.PeerClosed(fd) })
	return err == nil && open
}
