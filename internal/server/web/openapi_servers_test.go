package web

import (
	"context"
	"encoding/json"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

func TestDescriptionServers(t *testing.T) {
	const public = "https://a.example https://b.example:8443 https://b.example:9443"
	local := context.WithValue(t.Context(), http.LocalAddrContextKey, &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1), Port: 9})
	for _, row := range []struct{ scheme, host, public, want string }{
		{"http", "localhost:8001", "", "http://localhost:8001"},
		{"http", "[::1]:8001", "", "http://[::1]:8001"},
		{"https", "heap.example", "", "https://heap.example"},
		{"http", "", "", "http://127.0.0.1:9"},
		{"http", "localhost:{port}", "", "http://127.0.0.1:9"},
		{"https", `localhost:1'+"x`, "", "https://127.0.0.1:9"},
		{"http", "[::1%$(x)]:1", "", "http://127.0.0.1:9"},
		{"http", "127.0.0.1:8000", public, public},
		{"http", "B.example", public, "https://b.example:8443 https://b.example:9443 https://a.example"},
		{"http", "b.example:9443", public, "https://b.example:9443 https://b.example:8443 https://a.example"},
	} {
		s, _ := newServer(t, func(c *Config) { c.PublicURLs = strings.Fields(row.public) })
		r, w := httptest.NewRequestWithContext(local, "GET", row.scheme+"://localhost/openapi.json", nil), httptest.NewRecorder()
		r.Host = row.host
		r.Header.Set("X-Forwarded-Host", "other.example")
		r.Header.Set("X-Forwarded-Proto", "https")
		s.ServeHTTP(w, r)
		var description struct{ Servers []struct{ URL string } }
		if err := json.Unmarshal(w.Body.Bytes(), &description); err != nil {
			t.Fatal(err)
		}
		var got []string
		for _, server := range description.Servers {
			got = append(got, server.URL)
		}
		if strings.Join(got, " ") != row.want {
			t.Errorf("%+v: status %d, servers %v", row, w.Code, got)
		}
	}
}
