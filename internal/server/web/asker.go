package web

import (
	"context"
	"net"

	"golang.org/x/sys/unix"

	"dmalloc/internal/gap"
)

// caller is the address of a connection's other side, by which the connection is found again through whatever wraps it.
type caller struct {
	net.Addr
	tcp  *net.TCPConn
	slot *slot // nil: it has none
}

type callerConn struct {
	*net.TCPConn
	slot *slot
}

func (c callerConn) RemoteAddr() net.Addr { return caller{c.TCPConn.RemoteAddr(), c.TCPConn, c.slot} }

func (c callerConn) Close() error {
	defer c.slot.give()
	return c.TCPConn.Close()
}

type callerKey struct{}

// known puts the caller into the context of a connection's requests.
func known(ctx context.Context, c net.Conn) context.Context {
	if x, ok := c.RemoteAddr().(caller); ok {
		return context.WithValue(ctx, callerKey{}, x)
	}
	return ctx
}

// waited is for what is done for the caller: who gives up closes the connection. net/http notices that, too, but later, when this
// process was stopped and goes on.
func waited(ctx context.Context) (context.Context, context.CancelFunc) {
	x, ok := ctx.Value(callerKey{}).(caller)
	if !ok {
		return ctx, func() {}
	}
	return gap.For(ctx, x.waits)
}

// established is the state of a connection that neither side has closed: TCP_ESTABLISHED of Linux.
const established = 1

func (x caller) waits() bool {
	raw, err := x.tcp.SyscallConn()
	if err != nil {
		return false
	}
	open := true
	err = raw.Control(func(fd uintptr) {
		if info, err := unix.GetsockoptTCPInfo(int(fd), unix.IPPROTO_TCP, unix.TCP_INFO); err == nil {
			open = info.State == established
		}
	})
	return err == nil && open
}
