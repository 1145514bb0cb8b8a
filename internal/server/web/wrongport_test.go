package web

import (
	"context"
	"net"
	"strings"
	"testing"
	"testing/synctest"

	"dmalloc/certs"
	"dmalloc/client"
)

func TestGoClientAtTheHTTPSPort(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir, v := securedVirtual(t, func(*Config) {})
		dial := func(ctx context.Context, address string) (net.Conn, error) {
			return v.host.DialContext(ctx, "tcp", address)
		}
		for _, o := range []client.Options{{Dial: dial}, {Dial: dial, Certs: loaded(t, dir, certs.Client)}} {
			if _, err := client.DialWith(t.Context(), v.address, o); err == nil || !strings.Contains(err.Error(), "need its message port") {
				t.Error(err)
			}
		}
	})
}
