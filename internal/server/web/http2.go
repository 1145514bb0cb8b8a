package web

import (
	"crypto/tls"
	"slices"
	"sync/atomic"
)

// protocols are those of HTTP over TLS. With HTTP/2 a browser has all its streams in one connection, and of others it opens six at most.
var protocols = []string{"h2", "http/1.1"}

// withProtocols offers them in handshakes. What c chooses for a handshake stays the same value as long as c chooses the same, so that
// clients can resume their sessions.
func withProtocols(c *tls.Config) *tls.Config {
	offer := func(c *tls.Config) *tls.Config {
		c = c.Clone()
		c.NextProtos = slices.Clone(protocols)
		return c
	}
	type chosen struct{ of, is *tls.Config }
	var last atomic.Pointer[chosen]
	out := offer(c)
	if choose := c.GetConfigForClient; choose != nil {
		out.GetConfigForClient = func(h *tls.ClientHelloInfo) (*tls.Config, error) {
			got, err := choose(h)
			if got == nil || err != nil {
				return nil, err
			}
			x := last.Load()
			if x == nil || x.of != got {
				x = &chosen{got, offer(got)}
				last.Store(x)
			}
			return x.is, nil
		}
	}
	return out
}
