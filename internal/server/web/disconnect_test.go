package web

import (
	"context"
	"crypto/tls"
	"net"
	"testing"

	"dmalloc/internal/sys/stall"
)

// A closed connection is detected through any wrapper, without a goroutine that reads from it.
func TestCallerWaits(t *testing.T) {
	inner, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	for name, l := range map[string]net.Listener{
		"plain": newLimitListener(inner, 10, nil),
		"TLS":   tls.NewListener(newLimitListener(inner, 10, nil), &tls.Config{GetCertificate: func(*tls.ClientHelloInfo) (*tls.Certificate, error) { return nil, nil }}),
	} {
		t.Run(name, func(t *testing.T) {
			client, err := net.Dial("tcp", inner.Addr().String())
			if err != nil {
				t.Fatal(err)
			}
			c, err := l.Accept()
			if err != nil {
				t.Fatal(err)
			}
			defer c.Close()
			ctx, stop := context.WithCancel(withConnection(t.Context(), c))
			ctx = withCallerCheck(ctx, stop)
			defer stop()
			if _, err := client.Write([]byte("a request")); err != nil {
				t.Fatal(err)
			}
			if !stall.CallerWaiting(ctx) {
				t.Error("the caller waits")
			}
			if err := client.Close(); err != nil {
				t.Fatal(err)
			}
			for stall.CallerWaiting(ctx) { // the kernel has not delivered the FIN yet
			}
			if ctx.Err() == nil {
				t.Error("the context goes on")
			}
		})
	}
	if err := inner.Close(); err != nil {
		t.Fatal(err)
	}
}
