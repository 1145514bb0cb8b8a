package integration_test

import (
	"io"
	"net"
	"net/http"
	"strings"
	"testing"

	"dmalloc/client"
	"dmalloc/internal/testing/testcluster"
	"dmalloc/internal/transport"
)

func TestEachPortNamesTheOther(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := testcluster.NewAPI(t, 1)
		n := c.Nodes[0].Status()
		_, messages, _ := net.SplitHostPort(n.Address)
		_, pages, _ := net.SplitHostPort(n.HTTP)
		if _, err := client.DialWith(t.Context(), n.HTTP, c.Options()); err == nil {
			t.Error("the HTTP port accepted a Go client")
		} else if port, _ := transport.MessagePortIn(err); port != messages {
			t.Errorf("dial the HTTP port: %v", err)
		}
		r, _ := http.NewRequestWithContext(t.Context(), http.MethodGet, "http://"+n.Address, nil)
		w, err := c.HTTPClient().Do(r)
		if err != nil {
			t.Fatal(err)
		}
		defer w.Body.Close()
		if body, _ := io.ReadAll(w.Body); !strings.Contains(string(body), "HTTP port, which is "+pages) {
			t.Errorf("GET from the message port: %s", body)
		}
	})
}
