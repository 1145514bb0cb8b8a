package testcluster

import (
	"context"
	"net"
	"strconv"
	"sync/atomic"
	"syscall"

	"dmalloc/client"
)

// BalancerAddress is where the clients of a Balancer connect. Every node's certificate is valid for it.
const BalancerAddress = "localhost:9000"

// Balancer is a TCP load balancer, as seen by clients that reach nothing else.
type Balancer struct {
	Hosts  func() []string // of its nodes, in the order in which it tries them
	Sticky bool            // like a port forward, it always begins with the first host; otherwise it takes turns
	Silent bool            // other addresses time out; otherwise they refuse
}

// Hide returns options with which a client can connect only to BalancerAddress.
func (b Balancer) Hide(o client.Options) client.Options {
	dial := o.Dial
	var turn atomic.Int32
	o.Dial = func(ctx context.Context, address string) (net.Conn, error) {
		if address != BalancerAddress {
			if b.Silent {
				<-ctx.Done()
			}
			return nil, syscall.EHOSTUNREACH
		}

		hosts := b.Hosts()
		first := 0
		if !b.Sticky {
			first = int(turn.Add(1))
		}
		for i := range hosts {
			host := hosts[(first+i)%len(hosts)]
			c, err := dial(ctx, net.JoinHostPort(host, strconv.Itoa(nodePort)))
			if err == nil {
				return c, nil
			}
		}
		return nil, syscall.ECONNREFUSED
	}
	return o
}
