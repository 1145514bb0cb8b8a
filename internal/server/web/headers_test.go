package web

import (
	"bufio"
	"fmt"
	"net"
	"net/http"
	"strings"
	"testing"
)

// WEB8: an unsupported header is refused, and nothing changes.
func TestHeadersAreNotIgnored(t *testing.T) {
	put, malloc := "PUT /v1/memory/"+first, "POST /v1/malloc"
	for _, row := range []struct {
		request, header string
		status          int
		says            string
	}{
		{put, `If-Match: "abc"`, 412, "has no ETag"},
		{put, "If-Match: *", 412, "If-Match"},
		{put, "If-None-Match: *", 412, "/cas"},
		{put, "If-Unmodified-Since: Fri, 18 Dec 2026 10:00:00 GMT", 412, "no ETag or modification date"},
		{put, "If-Modified-Since: Fri, 18 Dec 2026 10:00:00 GMT", 412, ""},
		{put, `If-Range: "abc"`, 412, ""},
		{malloc, "If-None-Match: *", 412, ""},
		{"DELETE /v1/allocations/" + first, `If-Match: "abc"`, 412, ""},
		{"POST /write", `If-Match: "abc"`, 412, ""},
		{"PUT /v1/jobs/m", "If-None-Match: *", 412, ""},
		{"POST /v1/nodes/0/kill", `If-Match: "abc"`, 412, ""},
		{"GET /v1/memory/" + first, `If-Match: "abc"`, 412, "cannot match"},
		{put, "Content-Encoding: gzip", 415, "omit the header"},
		{put, "Content-Encoding: identity, br", 415, ""},
		{"POST /write", "Content-Encoding: gzip", 415, ""},
		{put, "Content-Type: multipart/form-data; boundary=x", 415, "--data-binary"},
		{put, "Range: bytes=20-99", 400, "Content-Range"},
		{"PUT /v1/jobs/m", "Content-Range: bytes 0-1/2", 400, "does not accept a partial body"},
		{malloc, "X-HTTP-Method-Override: DELETE", 400, "DELETE"},
		{"POST /v1/nodes", "Idempotency-Key: k", 400, "no replicated log in which to store keys"},
		{"POST /v1/faults", "Idempotency-Key: k", 400, "no replicated log in which to store keys"},
		{"GET /v1/allocations", "", 400, "limit"}, // with a body
	} {
		s, h := newServer(t, nil)
		method, path, _ := strings.Cut(row.request, " ")
		headers := []string{row.header}
		body := `{"size":5}`
		if row.header == "" {
			headers = nil
		} else if method == "GET" {
			body = ""
		}
		w := ask(s, method, path, body, headers...)
		if _, text := refusal(t, w); w.Code != row.status || !strings.Contains(text, row.says) {
			t.Errorf("%s with %s: %d %q; want %d …%s…", row.request, row.header, w.Code, text, row.status, row.says)
		}
		if len(h.all) != 1 || len(h.writes)+len(h.registers)+len(h.modules) != 0 {
			t.Errorf("%s with %s changed something", row.request, row.header)
		}
	}
	// Headers without an effect are accepted.
	s, _ := newServer(t, nil)
	for _, header := range []string{"Content-Encoding: identity", "X-HTTP-Method-Override: PUT", "Content-Type: application/x-www-form-urlencoded", "Prefer: wait=5"} {
		if w := ask(s, "PUT", "/v1/memory/"+first, "hello", header); w.Code != 200 {
			t.Errorf("%s: %d %s", header, w.Code, w.Body)
		}
	}
	if w := ask(s, "GET", "/metrics", "x", `If-Match: "abc"`); w.Code != 200 {
		t.Errorf("metrics: %d %s", w.Code, w.Body)
	}
}

// Trailers arrive after the body and would be ignored, so a request that declares one is refused.
func TestTrailersAreRefused(t *testing.T) {
	_, h, address := listen(t, nil)
	c, err := net.Dial("tcp", address)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	fmt.Fprintf(c, "PUT /v1/memory/%s HTTP/1.1\r\nHost: localhost\r\nTransfer-Encoding: chunked\r\nTrailer: Idempotency-Key\r\n\r\n5\r\nhello\r\n0\r\nIdempotency-Key: k\r\n\r\n", first)
	a, err := http.ReadResponse(bufio.NewReader(c), nil)
	if err != nil {
		t.Fatal(err)
	}
	defer a.Body.Close()
	if a.StatusCode != 400 || len(h.writes) != 0 {
		t.Errorf("%d, %d writes", a.StatusCode, len(h.writes))
	}
}

func TestHeaderSizeLimit(t *testing.T) {
	t.Parallel()
	_, _, address := listen(t, nil)
	const request = "GET /healthz HTTP/1.1\r\nHost: localhost\r\nX: %s\r\n\r\n"
	for size, want := range map[int]string{maxHeader: " 200 ", maxHeader + 1: " 431 "} {
		if line := raw(t, address, fmt.Sprintf(request, strings.Repeat("x", size-len(request)+len("%s")))); !strings.Contains(line, want) {
			t.Errorf("%d bytes: %s", size, line)
		}
	}
}
