package cluster

import (
	"errors"
	"fmt"
	"net"
	"strconv"
	"syscall"

	"dmalloc/internal/sys/localhost"
	"dmalloc/message"
)

// Where a person finds the nodes of a cluster on one machine: node i takes messages on UsualPort+i and HTTP on
// UsualHTTP+i.
const (
	UsualPort = 7000
	UsualHTTP = 8000

	portStep  = 100 // how far a range moves if one of its ports is taken
	portTries = 10
)

// usualPorts has the nodes listen where a person expects them. Both ranges move together, as a whole, until every port
// in them is free; then the user is told. Where too many are taken, each node finds free ports.
func (c *Config) usualPorts(nodes int) {
	if !c.UsualPorts || c.Port != 0 || c.HTTP != "" {
		return
	}
	for _, h := range c.Hosts {
		if !h.Local() {
			return // which ports are free there is not known here
		}
	}
	step := (nodes + portStep - 1) / portStep * portStep
	var taken int
	for try := range portTries {
		port, http := UsualPort+try*step, UsualHTTP+try*step
		if http+nodes > 65536 || port < UsualHTTP && port+nodes > UsualHTTP {
			break
		}
		busy := firstTaken(port, nodes)
		if busy == 0 {
			busy = firstTaken(http, nodes)
		}
		if busy == 0 {
			c.Port, c.HTTP = port, net.JoinHostPort("127.0.0.1", strconv.Itoa(http))
			if taken != 0 {
				c.Notice(fmt.Sprintf("port %d is in use; using message ports from %d and HTTP ports from %d instead", taken, port, http))
			}
			return
		}
		if taken == 0 {
			taken = busy
		}
	}
	c.Notice(fmt.Sprintf("port %d and the alternative ranges are in use; using free ports instead (run `nodes` to list them)", taken))
}

// firstTaken is the first of some ports on loopback that another program listens on; 0 if there is none.
func firstTaken(first, count int) int {
	for port := first; port < first+count; port++ {
		// A program that has localhost only for IPv6 would get the requests for this cluster's node, too.
		for _, host := range []string{"127.0.0.1", "::1"} {
			l, err := localhost.Listen(net.JoinHostPort(host, strconv.Itoa(port)))
			if err == nil {
				_ = l.Close()
			} else if errors.Is(err, syscall.EADDRINUSE) || host == "127.0.0.1" {
				return port
			}
		}
	}
	return 0
}

// highest is how many ports from the first one on a range must have for these nodes.
func portsNeeded(ids []message.NodeID) int {
	most := 0
	for _, id := range ids {
		most = max(most, int(id)+1)
	}
	return most
}
