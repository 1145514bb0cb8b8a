package auth

import (
	"net"
	"os"
	"sync"

	"dmalloc/message"
)

// SameUser reports whether the other end of a TCP connection is a socket on this machine that belongs to this
// process's Unix user. A dialer must call it after the listener has spoken, because a socket has no owner before accept.
func SameUser(c net.Conn) bool { return LocalCaller(c) == message.AdminCaller }

// LocalCaller identifies the peer of a TCP connection by its Unix user, for a cluster without credentials. It returns AnyCaller if
// the peer is on another machine, or if the kernel cannot tell (AUTH3).
func LocalCaller(c net.Conn) message.Caller {
	uid, known := peerUser(c)
	switch {
	case !known:
		return message.AnyCaller
	case int(uid) == os.Geteuid():
		return message.AdminCaller
	}
	return message.UnixCaller(uid)
}

// CheckOwner returns nil if a result of LocalCaller is this process's Unix user or root, and otherwise the refusal (AUTH5).
func CheckOwner(peer message.Caller) error {
	switch peer {
	case message.AdminCaller, message.UnixCaller(0):
		return nil
	case message.AnyCaller:
		return ErrUnknownUser
	}
	return ErrOtherUser
}

// IdentifiesUsers reports whether LocalCaller works here. It does not on macOS, in a sandbox without sock_diag, or for a user who
// is not mapped into the process's user namespace.
func IdentifiesUsers() bool { return identifiesUsers() }

// identifiesUsers tries it out on a connection of this process to itself.
var identifiesUsers = sync.OnceValue(func() bool {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		l, err = net.Listen("tcp", "[::1]:0")
	}
	if err != nil {
		return false
	}
	defer l.Close()

	dialed, err := net.Dial("tcp", l.Addr().String())
	if err != nil {
		return false
	}
	defer dialed.Close()
	return SameUser(reversed{dialed}) // asks for the owner of the dialed socket itself, so nothing has to be accepted
})

// reversed is a connection as its peer sees it.
type reversed struct{ net.Conn }

func (r reversed) LocalAddr() net.Addr  { return r.Conn.RemoteAddr() }
func (r reversed) RemoteAddr() net.Addr { return r.Conn.LocalAddr() }
