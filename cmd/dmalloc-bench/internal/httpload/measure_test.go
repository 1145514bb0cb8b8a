package httpload

import (
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"dmalloc/cmd/dmalloc-bench/internal/peer"
	"dmalloc/internal/testing/slow"
)

// serve starts three servers with one handler, and returns a measurement of gets from them.
func serve(t *testing.T, handler http.HandlerFunc) Config {
	cfg := Config{API: Table, Work: Get, Connections: 8, Keys: 20, Size: 16, Dir: t.TempDir(), Length: time.Second}
	for range 3 {
		s := httptest.NewServer(handler)
		t.Cleanup(s.Close)
		cfg.Addresses = append(cfg.Addresses, s.Listener.Addr().String())
	}
	return cfg
}

// measure skips the test if wrk is not installed, and checks that no file is left (HTTPLOAD2).
func measure(t *testing.T, cfg Config) (float64, error) {
	t.Helper()
	rate, err := Measure(t.Context(), cfg)
	if _, missing := errors.AsType[*peer.Missing](err); missing {
		t.Skip(err)
	}
	if left, _ := os.ReadDir(cfg.Dir); len(left) > 0 {
		t.Errorf("files are left: %v", left)
	}
	return rate, err
}

// The load reaches every key, over the requested connections, and the table is removed afterwards.
func TestSpread(t *testing.T) {
	slow.Skip(t)
	t.Parallel()
	var mu sync.Mutex // guards what follows
	stored, read, connections := map[string][]byte{}, map[string]bool{}, map[string]string{}
	cfg := serve(t, func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		mu.Lock()
		defer mu.Unlock()
		switch r.Method {
		case http.MethodPut:
			stored[r.URL.Path] = body
		case http.MethodDelete:
			delete(stored, r.URL.Path)
		default:
			read[r.URL.Path], connections[r.Host+" "+r.RemoteAddr] = true, r.Host
			_, _ = w.Write(stored[r.URL.Path])
		}
	})
	if rate, err := measure(t, cfg); err != nil || rate <= 0 {
		t.Fatal(rate, err)
	}
	mu.Lock()
	defer mu.Unlock()
	shares := make([]int, len(cfg.Addresses))
	for _, server := range connections {
		shares[slices.Index(cfg.Addresses, server)]++
	}
	if !slices.Equal(shares, []int{3, 3, 2}) || len(read) != cfg.Keys || stored[tablePath] != nil {
		t.Errorf("connections per server: %v; keys read: %d; table: %q", shares, len(read), stored[tablePath])
	}
}

// One bad reply among many fails the measurement (HTTPLOAD1).
func TestOneBadReply(t *testing.T) {
	slow.Skip(t)
	t.Parallel()
	for want, fail := range map[string]func(http.ResponseWriter){
		"status 503: no leader": func(w http.ResponseWriter) { http.Error(w, "no leader", http.StatusServiceUnavailable) },
		"status 307":            func(w http.ResponseWriter) { http.Error(w, `"vvvvvvvvvvvvvvvv"`, http.StatusTemporaryRedirect) },
		"status 200: {}":        func(w http.ResponseWriter) { _, _ = io.WriteString(w, "{}") },
		"1 reading":             func(http.ResponseWriter) { panic(http.ErrAbortHandler) },
	} {
		t.Run(want, func(t *testing.T) {
			t.Parallel()
			var gets atomic.Int64
			_, err := measure(t, serve(t, func(w http.ResponseWriter, r *http.Request) {
				if r.Method == http.MethodGet && gets.Add(1) == 1 {
					fail(w)
					return
				}
				time.Sleep(time.Millisecond) // leaves the CPUs to other tests
				_, _ = io.WriteString(w, `"vvvvvvvvvvvvvvvv"`)
			}))
			if err == nil || !strings.Contains(err.Error(), want) {
				t.Errorf("got %v", err)
			}
		})
	}
}

// A repeated idempotency key would measure retries, which change nothing.
func TestKeyedPutsHaveNewKeys(t *testing.T) {
	slow.Skip(t)
	t.Parallel()
	var keys sync.Map
	var based atomic.Int64
	cfg := serve(t, func(w http.ResponseWriter, r *http.Request) {
		time.Sleep(time.Millisecond) // leaves the CPUs to other tests
		w.Header().Set("Idempotency-Basis", "issued")
		if r.Header.Get("Idempotency-Basis") != "issued" {
			return
		}
		based.Add(1)
		if _, repeated := keys.LoadOrStore(r.Header.Get("Idempotency-Key"), true); repeated {
			http.Error(w, "a repeated key", http.StatusConflict)
		}
	})
	cfg.Work = BasisPut
	cfg.Warmup = time.Second
	if _, err := measure(t, cfg); err != nil || based.Load() < 2 {
		t.Errorf("Measure = %v after %d puts with the basis, want many without an error", err, based.Load())
	}
}

func TestMissingPythonClient(t *testing.T) {
	t.Setenv("PATH", t.TempDir())
	_, err := MeasurePython(t.Context(), Config{})
	if _, missing := errors.AsType[*peer.Missing](err); !missing {
		t.Errorf("MeasurePython = %v, want a *peer.Missing", err)
	}
}

func TestMissingWrk(t *testing.T) {
	t.Setenv("PATH", t.TempDir())
	_, err := Measure(t.Context(), Config{})
	if _, missing := errors.AsType[*peer.Missing](err); !missing || !strings.Contains(err.Error(), "apt-get install wrk") {
		t.Errorf("got %v", err)
	}
}
