package launcher

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"strconv"
	"syscall"

	"dmalloc/internal/sys/localhost"
	"dmalloc/message"
)

// The default ports of a cluster on one machine: node i listens on DefaultPort+i for messages and on DefaultHTTPPort+i for HTTP.
const (
	DefaultPort     = 7000
	DefaultHTTPPort = 8000

	portStep  = 100 // how far a range moves if one of its ports is taken
	portTries = 10  // how many ranges are tried
)

// usualPorts sets c.Port and c.HTTP to the default ports, if Config.DefaultPorts asks for that. The nodes need one range of
// ports for messages and one for HTTP. If a port is in use, usualPorts shifts both ranges together until all their ports are
// free, and notifies the user. If it finds no free ranges, it sets nothing, and each node picks free ports.
func (c *Config) usualPorts(nodes int) {
	if !c.DefaultPorts || c.Port != 0 || c.HTTP != "" {
		return
	}
	for _, h := range c.Hosts {
		if !h.Local() {
			return // the free ports of other hosts are unknown
		}
	}

	step := (nodes + portStep - 1) / portStep * portStep // nodes, rounded up to a multiple of portStep
	var taken int                                        // the first port that was found in use
	for try := range portTries {
		port := DefaultPort + try*step
		http := DefaultHTTPPort + try*step
		beyondLastPort := http+nodes > 65536
		reachesHTTPPorts := port < DefaultHTTPPort && port+nodes > DefaultHTTPPort
		if beyondLastPort || reachesHTTPPorts {
			break
		}

		busy := firstTaken(port, nodes)
		if busy == 0 {
			busy = firstTaken(http, nodes)
		}
		if busy == 0 {
			c.Port = port
			c.HTTP = net.JoinHostPort("127.0.0.1", strconv.Itoa(http))
			if taken != 0 {
				c.Notice(fmt.Sprintf("port %d is in use; using message ports from %d and HTTP ports from %d instead", taken, port, http))
			}
			return
		}
		taken = cmp.Or(taken, busy)
	}
	c.Notice(fmt.Sprintf("port %d and the alternative ranges are in use; using free ports instead (run `nodes` to list them)", taken))
}

// firstTaken returns the first port of a range that is in use on loopback, or 0 if all are free.
func firstTaken(first, count int) int {
	for port := first; port < first+count; port++ {
		// Check IPv6 too: a program that listens only on ::1 would receive requests that are sent to localhost.
		for _, host := range []string{"127.0.0.1", "::1"} {
			l, err := localhost.Listen(net.JoinHostPort(host, strconv.Itoa(port)))
			if err == nil {
				_ = l.Close()
				continue
			}
			// Any other error on ::1 is taken to mean that the machine has no IPv6.
			if errors.Is(err, syscall.EADDRINUSE) || host == "127.0.0.1" {
				return port
			}
		}
	}
	return 0
}

// portsNeeded returns the length of the port range for these nodes: the highest ID plus one.
func portsNeeded(ids []message.NodeID) int {
	maxPorts := 0
	for _, id := range ids {
		maxPorts = max(maxPorts, int(id)+1)
	}
	return maxPorts
}
