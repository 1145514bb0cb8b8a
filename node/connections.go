package node

import (
	"syscall"

	"dmalloc/internal/transport"
)

// clientConnections returns how many connections the node's clients may have. They must leave file descriptors for its peers and
// its data, also in a process that may open only a few thousand.
func clientConnections() int {
	var files syscall.Rlimit
	if err := syscall.Getrlimit(syscall.RLIMIT_NOFILE, &files); err != nil {
		return transport.MaxClientConnections
	}
	return int(min(files.Cur/2, transport.MaxClientConnections))
}
