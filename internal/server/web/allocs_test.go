package web

import (
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"dmalloc/internal/testing/allocs"
)

// countingWriter is a ResponseWriter that discards the body, and counts the write deadlines.
type countingWriter struct {
	header    http.Header
	status    int
	deadlines int
}

func (w *countingWriter) Header() http.Header             { return w.header }
func (w *countingWriter) WriteHeader(status int)          { w.status = status }
func (w *countingWriter) Write(p []byte) (int, error)     { return len(p), nil }
func (w *countingWriter) SetReadDeadline(time.Time) error { return nil }

func (w *countingWriter) SetWriteDeadline(time.Time) error {
	w.deadlines++
	return nil
}

// hotRequests returns a get and a put of a value. They count what this package allocates, without net/http's server or a cluster.
func hotRequests(t testing.TB) []allocs.Operation {
	s, _ := newServer(t, nil)
	request := func(method, value string) func() {
		body := strings.NewReader(value)
		r := httptest.NewRequest(method, "http://127.0.0.1:8000/v1/tables/t/key", io.NopCloser(body))
		r.ContentLength = int64(len(value))
		w := &countingWriter{header: http.Header{}}
		return func() {
			body.Reset(value)
			clear(w.header)
			s.ServeHTTP(w, r)
			if w.status != http.StatusOK {
				t.Fatalf("%s of a value has the status %d, want 200", method, w.status)
			}
		}
	}
	return []allocs.Operation{
		{Name: "get", MaxAllocs: 26, Do: request(http.MethodGet, "")},
		{Name: "put", MaxAllocs: 31, Do: request(http.MethodPut, `"value"`)},
	}
}

func TestAllocations(t *testing.T) { allocs.Test(t, hotRequests(t)...) }

func BenchmarkHot(b *testing.B) { allocs.Bench(b, hotRequests(b)...) }

func TestWriteDeadlineMovesOnlyWhenStale(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := &countingWriter{header: http.Header{}}
		a := newResponse(w, defaultStall)
		if err := WriteBody(a, http.StatusOK, "text/plain", []byte("at once")); err != nil || w.deadlines != 1 {
			t.Errorf("an immediate response has set %d deadlines (%v), want 1", w.deadlines, err)
		}

		time.Sleep(deadlinePrecision)
		if _, err := a.Write([]byte("later")); err != nil || w.deadlines != 2 {
			t.Errorf("after a later write, the response has set %d deadlines (%v), want 2", w.deadlines, err)
		}
	})
}
