package web

import (
	"context"
	"io"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"dmalloc/certs"
	"dmalloc/internal/testing/slow"
	"dmalloc/message"
)

// http2Client returns a client with a connection of its own, whose streams buffer little.
func http2Client(t *testing.T, v virtualServer, dir string) *http.Client {
	with := loaded(t, dir, certs.Client).Client()
	with.NextProtos = protocols
	tr := &http.Transport{DialContext: v.host.DialContext, TLSClientConfig: with, ForceAttemptHTTP2: true,
		HTTP2: &http.HTTP2Config{MaxReceiveBufferPerStream: ProgressBytes}}
	t.Cleanup(tr.CloseIdleConnections)
	return &http.Client{Transport: tr, Timeout: time.Minute}
}

// getHTTP2 returns the status of a GET, and leaves its body unread until the test ends.
func getHTTP2(t *testing.T, hc *http.Client, url string) int {
	t.Helper()
	r, _ := http.NewRequestWithContext(t.Context(), http.MethodGet, url, nil)
	w, err := hc.Do(r)
	if err != nil || w.ProtoMajor != 2 {
		t.Fatalf("%+v, %v", w, err)
	}
	t.Cleanup(func() { _ = w.Body.Close() })
	return w.StatusCode
}

// WEB11: the stalled streams of one connection give way, and the connection survives.
func TestStalledHTTP2StreamsGiveWay(t *testing.T) {
	slow.Skip(t)
	synctest.Test(t, func(t *testing.T) {
		dir, v := securedVirtual(t, func(c *Config) {
			c.Limits = Limits{Open: 2, Stall: time.Hour}
			if _, err := c.Heap.(*stubHeap).Malloc(context.Background(), message.MaxData); err != nil {
				t.Fatal(err)
			}
		})
		hc, url := http2Client(t, v, dir), "https://"+v.address+"/v1/memory/0x500000002000"
		for range 6 {
			for refusals := 0; getHTTP2(t, hc, url) != http.StatusOK; refusals++ { // until one of the two has been blocked long enough
				if refusals == 500 {
					t.Fatal("the stalled streams keep their places")
				}
				time.Sleep(openGrace / 4)
			}
		}
	})
}

// WEB11: neither unfinished handshakes nor connections with streams use up the connections.
func TestHandshakesAndStreamsLeaveConnections(t *testing.T) {
	slow.Skip(t)
	synctest.Test(t, func(t *testing.T) {
		const limit = 4
		dir, v := securedVirtual(t, func(c *Config) { c.Limits.Connections = limit })
		for range limit {
			if status := getHTTP2(t, http2Client(t, v, dir), "https://"+v.address+"/v1/documents/n/d/watch"); status != http.StatusOK {
				t.Fatal(status)
			}
		}
		for range limit {
			c := v.dial(t)
			if _, err := io.Copy(c, strings.NewReader("\x16\x03\x01")); err != nil { // the start of a TLS record
				t.Fatal(err)
			}
		}
		if status := getHTTP2(t, http2Client(t, v, dir), "https://"+v.address+"/v1/nodes"); status != http.StatusOK {
			t.Error(status)
		}
	})
}
