package web

import (
	"crypto/tls"
	"slices"
	"sync/atomic"

	"dmalloc/internal/transport"
)

// protocols are offered with ALPN. With HTTP/2, a browser multiplexes all its streams over one connection. With HTTP/1.1, it opens at
// most six connections. The message protocol is accepted only to tell its clients the right port.
var protocols = []string{"h2", transport.Protocol, "http/1.1"}

// withProtocols returns a copy of a TLS configuration that offers protocols. If c chooses a configuration for each client, that
// one must be copied too. The copy is reused for as long as the choice stays the same, so that clients can resume their sessions.
func withProtocols(c *tls.Config) *tls.Config {
	offer := func(c *tls.Config) *tls.Config {
		c = c.Clone()
		c.NextProtos = slices.Clone(protocols)
		return c
	}

	type cachedCopy struct{ original, withProtocols *tls.Config }
	var last atomic.Pointer[cachedCopy]
	out := offer(c)
	if choose := c.GetConfigForClient; choose != nil {
		out.GetConfigForClient = func(h *tls.ClientHelloInfo) (*tls.Config, error) {
			got, err := choose(h)
			if got == nil || err != nil {
				return nil, err
			}
			cached := last.Load()
			if cached == nil || cached.original != got {
				cached = &cachedCopy{got, offer(got)}
				last.Store(cached)
			}
			return cached.withProtocols, nil
		}
	}
	return out
}
