package web

import (
	"fmt"
	"net/http/httptest"
	"strings"
	"testing"
)

// A write with a Content-Range goes to that offset, with or without a Content-Length.
func TestContentRange(t *testing.T) {
	old := strings.Repeat("a", 100)
	for _, row := range []struct {
		at, value, body string
		status          int
		says            string // on success: the address that the response names
	}{
		{first, "bytes 20-24/100", "hello", 200, "0x500000001014"},
		{first, "bytes 20-24/*", "hello", 200, "0x500000001014"},
		{first, "Bytes 95-99/100", "hello", 200, "0x50000000105f"},
		{first, "bytes 0-4/5", "hello", 200, first},
		{"0x500000001010", "bytes 4-8/9", "hello", 200, "0x500000001014"},
		{first, "bytes 20-99/100", "hello", 400, "specifies 80 bytes, but the body has 5"},
		{first, "bytes 20-23/100", "hello", 400, "specifies 4 bytes"},
		{first, "bytes 96-100/101", "hello", 400, "extends past the end of the allocation"},
		{"0x500000001010", "bytes 80-84/*", "hello", 400, "extends past the end of the allocation"},
		{first, "bytes 18446744073709551611-18446744073709551615/*", "hello", 400, "extends past the end of the allocation"},
		{first, "bytes 0-18446744073709551615/*", "hello", 400, "bytes 20-99/100"},
		{first, "bytes 20-24/24", "hello", 400, "bytes 20-99/100"},
		{first, "bytes 24-20/100", "hello", 400, ""},
		{first, "bytes 20-24", "hello", 400, ""},
		{first, "bytes */100", "hello", 400, ""},
		{first, "bytes +20-24/100", "hello", 400, ""},
		{first, "bytes=20-24/100", "hello", 400, ""},
		{first, "lines 20-24/100", "hello", 400, ""},
		{first, "bytes 20-24/100, bytes 30-34/100", "hello", 400, ""},
	} {
		for _, known := range []bool{true, false} {
			s, h := newServer(t, nil)
			content := h.bytes[h.all[0].Address]
			copy(content, old)
			r := httptest.NewRequest("PUT", "http://127.0.0.1:8000/v1/memory/"+row.at, strings.NewReader(row.body))
			r.Header.Set("Content-Range", row.value)
			if !known {
				r.ContentLength = -1
			}
			w := httptest.NewRecorder()
			s.ServeHTTP(w, r)
			if w.Code != row.status || !strings.Contains(w.Body.String(), row.says) {
				t.Errorf("%s %s, length known: %v: %d %s; want %d …%s…", row.at, row.value, known, w.Code, w.Body, row.status, row.says)
			}
			want := old
			if row.status == 200 {
				var at int
				if _, err := fmt.Sscanf(row.says, "0x500000001%x", &at); err != nil {
					t.Fatal(err)
				}
				want = old[:at] + row.body + old[at+len(row.body):]
			}
			if string(content) != want {
				t.Errorf("%s %s, length known: %v: %q", row.at, row.value, known, content)
			}
		}
	}
}

// The same key with a different range is a different request.
func TestContentRangeIsPartOfTheRequest(t *testing.T) {
	s, h := newServer(t, nil)
	for _, value := range []string{"bytes 0-4/10", "bytes 5-9/10", "bytes 0-4/10"} {
		if w := ask(s, "PUT", "/v1/memory/"+first, "hello", "Idempotency-Key: k", "Content-Range: "+value); w.Code != 200 {
			t.Fatalf("%d %s", w.Code, w.Body)
		}
	}
	if len(h.ids) != 6 || h.ids[0] == h.ids[2] || h.ids[1] == h.ids[3] || h.ids[0] != h.ids[4] || h.ids[1] != h.ids[5] {
		t.Errorf("known as %v", h.ids)
	}
}

// A read with a Range returns that part of the full response.
func TestRange(t *testing.T) {
	s, h := newServer(t, nil)
	copy(h.bytes[h.all[0].Address], "0123456789")
	for _, row := range []struct {
		query, value string
		status       int
		part, want   string
	}{
		{"?size=10", "bytes=2-4", 206, "bytes 2-4/10", "234"},
		{"?size=10", "bytes=7-", 206, "bytes 7-9/10", "789"},
		{"?size=10", "bytes=7-99", 206, "bytes 7-9/10", "789"},
		{"?size=10", "bytes=0-18446744073709551615", 206, "bytes 0-9/10", "0123456789"},
		{"?size=10", "bytes=-2", 206, "bytes 8-9/10", "89"},
		{"?size=10", "bytes=-99", 206, "bytes 0-9/10", "0123456789"},
		{"", "bytes=0-1", 206, "bytes 0-1/100", "01"},
		{"?size=10", "bytes=0-1,4-5", 200, "", "0123456789"},
		{"?size=10", "lines=0-1", 200, "", "0123456789"},
		{"?size=10", "bytes=10-", 416, "bytes */10", ""},
		{"?size=10", "bytes=-0", 416, "bytes */10", ""},
		{"?size=10", "bytes=4-2", 416, "bytes */10", ""},
		{"?size=10", "bytes=x", 416, "bytes */10", ""},
		{"?size=101", "bytes=0-1", 400, "", ""},
	} {
		w := ask(s, "GET", "/v1/memory/"+first+row.query, "", "Range: "+row.value)
		if w.Code != row.status || w.Header().Get("Content-Range") != row.part || row.status < 400 && w.Body.String() != row.want {
			t.Errorf("%s %s: %d %s %q; want %d %s %q", row.query, row.value, w.Code, w.Header().Get("Content-Range"), w.Body, row.status, row.part, row.want)
		}
		if row.status >= 400 {
			refusal(t, w)
		}
	}
	if w := ask(s, "GET", "/v1/memory/"+first+"?size=10", "", "Range: bytes=2-4", `If-Range: "abc"`); w.Code != 200 || w.Body.Len() != 10 {
		t.Errorf("with If-Range: %d %q", w.Code, w.Body)
	}
	if w := ask(s, "HEAD", "/v1/memory/"+first+"?size=10", "", "Range: bytes=2-4"); w.Code != 200 || w.Header().Get("Accept-Ranges") != "bytes" {
		t.Errorf("HEAD: %d %v", w.Code, w.Header())
	}
}

// Every accepted range is within the resource.
func FuzzSpans(f *testing.F) {
	for _, s := range []string{"bytes 20-99/100", "bytes 0-0/*", "bytes=2-4", "bytes=-5", "bytes=3-", "bytes 0-18446744073709551615/*", "bytes=-18446744073709551615"} {
		f.Add(s, uint64(100))
	}
	f.Fuzz(func(t *testing.T, s string, size uint64) {
		if part, err := ParseContentRange(s); err == nil && (part.Length == 0 || part.Last() < part.First) {
			t.Errorf("Content-Range %q: %+v", s, part)
		}
		if part, whole, err := ParseRange(s, size); err == nil && !whole && (part.Length == 0 || part.Last() < part.First || part.Last() >= size) {
			t.Errorf("Range %q of %d: %+v", s, size, part)
		}
	})
}
