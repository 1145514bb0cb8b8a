//go:build !linux || portable

package auth

import "net"

// peerUser knows no user: only Linux tells who owns the other end of a TCP connection.
func peerUser(net.Conn) (uid uint32, known bool) { return 0, false }
