package httpload

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"strings"
	"time"

	"dmalloc/cmd/dmalloc-bench/internal/peer"
	"dmalloc/internal/lab/bench"
)

// The workloads.
const (
	Put = "HTTP put"
	Get = "HTTP get"

	KeyedPut = "HTTP put with an idempotency key" // a new one in each request
	BasisPut = "HTTP put with an idempotency key and a basis"

	PythonPut = "put from Python" // for MeasurePython
)

// Keys is the number of distinct keys in a comparison.
const Keys = 10_000

const (
	program    = "wrk"
	replyLimit = 20 * time.Second
)

// Config describes one measurement.
type Config struct {
	API         API
	Work        string   // one of the workloads
	Addresses   []string // of the HTTP servers, which share the connections evenly
	Connections int      // each with one request in flight
	Keys        int      // number of keys that exist at the start; each request picks one at random
	Size        int      // bytes of each value
	Dir         string   // for temporary files

	Warmup, Length time.Duration // rounded up to whole seconds
}

// Measure returns the number of replies per second. If wrk is not installed, the error is a *peer.Missing.
func Measure(ctx context.Context, cfg Config) (perSecond float64, err error) {
	if _, err := exec.LookPath(program); err != nil {
		return 0, &peer.Missing{Peer: program, Program: program, Package: program}
	}

	var measured []request
	for _, key := range cfg.keys() {
		if cfg.Work == Get {
			measured = append(measured, cfg.API.get(key))
		} else {
			measured = append(measured, cfg.API.put(key, cfg.value()))
		}
	}
	expected := "" // a text that each reply must contain
	if cfg.Work == Get {
		expected = cfg.API.encode(cfg.value())
	}

	dir, err := os.MkdirTemp(cfg.Dir, "wrk-")
	if err != nil {
		return 0, err
	}
	defer os.RemoveAll(dir)
	g, err := newGenerator(dir, measured, expected)
	if err != nil {
		return 0, err
	}
	g.keyed = cfg.Work == KeyedPut || cfg.Work == BasisPut

	err = cfg.withKeys(ctx, func() (err error) {
		if cfg.Work == BasisPut {
			if g.basis, err = fetchBasis(ctx, cfg.Addresses[0], measured[0]); err != nil {
				return err
			}
		}
		if cfg.Warmup > 0 {
			if _, err := g.run(ctx, cfg.Addresses, cfg.Connections, cfg.Warmup); err != nil {
				return err
			}
		}
		perSecond, err = g.run(ctx, cfg.Addresses, cfg.Connections, cfg.Length)
		return err
	})
	return perSecond, err
}

func (cfg *Config) value() string { return strings.Repeat("v", cfg.Size) }

func (cfg *Config) keys() (all []string) {
	for i := range cfg.Keys {
		all = append(all, fmt.Sprintf("%s%06d", keyPrefix, i))
	}
	return all
}

// withKeys stores all keys, calls measure, and removes the keys.
func (cfg *Config) withKeys(ctx context.Context, measure func() error) (err error) {
	if err := cfg.sendAll(ctx, cfg.API.create); err != nil {
		return err
	}
	defer func() { err = cmp.Or(err, cfg.sendAll(ctx, []request{cfg.API.remove})) }()

	var puts []request
	for _, key := range cfg.keys() {
		puts = append(puts, cfg.API.put(key, cfg.value()))
	}
	if err := cfg.sendAll(ctx, puts); err != nil {
		return err
	}
	return measure()
}

// fetchBasis sends a put to a node of dmalloc, and returns the Idempotency-Basis of its table.
func fetchBasis(ctx context.Context, address string, put request) (string, error) {
	c := &http.Client{Transport: &http.Transport{DisableKeepAlives: true}, Timeout: replyLimit}
	header := http.Header{"Idempotency-Key": {rand.Text()}, "Idempotency-Age": {"0"}, "Idempotency-Basis": {"none"}}
	reply, err := send(ctx, c, address, put, header)
	basis := reply.Get("Idempotency-Basis")
	if err == nil && basis == "" {
		err = fmt.Errorf("%s has issued no Idempotency-Basis", address)
	}
	return basis, err
}

// sendAll sends each request once, with the concurrency of the measurement, and stops at the first failure.
func (cfg *Config) sendAll(ctx context.Context, requests []request) error {
	c := &http.Client{Transport: &http.Transport{MaxIdleConnsPerHost: cfg.Connections}, Timeout: replyLimit}
	defer c.CloseIdleConnections()
	return bench.ForEach(cfg.Connections, len(requests), func(i int) error {
		_, err := send(ctx, c, cfg.Addresses[i%len(cfg.Addresses)], requests[i], http.Header{})
		return err
	})
}

// send returns the header of a successful reply.
func send(ctx context.Context, c *http.Client, address string, r request, header http.Header) (http.Header, error) {
	req, err := http.NewRequestWithContext(ctx, r.method, "http://"+address+r.path, strings.NewReader(r.body))
	if err != nil {
		return nil, err
	}
	req.Header = header
	req.Header.Set("Content-Type", "application/json")
	reply, err := c.Do(req)
	if err != nil {
		return nil, err
	}

	body, err := io.ReadAll(reply.Body)
	if reply.StatusCode/100 != 2 {
		err = fmt.Errorf("%s %s returned %s: %.200s", r.method, req.URL, reply.Status, strings.TrimSpace(string(body)))
	}
	return reply.Header, errors.Join(err, reply.Body.Close())
}
