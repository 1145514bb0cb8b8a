package matrix

import (
	"math/rand/v2"
	"net"
	"strings"

	"dmalloc/client"
	"dmalloc/internal/testing/testcluster"
)

// dialBalancer connects a client that reaches the nodes only through a port forward or a load balancer. It draws the kind of
// balancer at random. urls returns the HTTP addresses of the running nodes.
func dialBalancer(c *testcluster.Cluster, dice *rand.Rand, o client.Options, urls func() []string) *client.Conn {
	b := testcluster.Balancer{Sticky: oneOf(dice, true, false), Silent: oneOf(dice, true, false)}
	return dialThrough(c, b, o, urls)
}

// dialThrough connects a client to a balancer in front of the running nodes.
func dialThrough(c *testcluster.Cluster, b testcluster.Balancer, o client.Options, urls func() []string) *client.Conn {
	b.Hosts = func() (hosts []string) {
		for _, url := range urls() {
			host, _, _ := net.SplitHostPort(strings.TrimPrefix(url, "http://"))
			hosts = append(hosts, host)
		}
		return hosts
	}
	return c.DialWith(testcluster.BalancerAddress, b.Hide(o)) // Hide makes all other addresses unreachable
}
