//go:build !linux || portable

package auth

import "net"

// SameUser reports false: only Linux tells who owns the other end of a TCP connection.
func SameUser(net.Conn) bool { return false }
