//go:build !linux || portable

package auth

import "net"

// peerUser always reports an unknown user, because only Linux reveals who owns the other end of a TCP connection.
func peerUser(net.Conn) (uid uint32, known bool) { return 0, false }
