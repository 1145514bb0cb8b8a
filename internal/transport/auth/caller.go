package auth

import (
	"net"
	"os"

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
