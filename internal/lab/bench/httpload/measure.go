package httpload

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"strings"
	"time"

	"dmalloc/internal/lab/bench"
	"dmalloc/internal/lab/bench/peer"
)

// The workloads.
const (
	Put = "HTTP put"
	Get = "HTTP get"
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
	Work        string   // Put or Get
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

	value := strings.Repeat("v", cfg.Size)
	var puts, gets []request
	for i := range cfg.Keys {
		key := fmt.Sprintf("%s%06d", keyPrefix, i)
		puts = append(puts, cfg.API.put(key, value))
		gets = append(gets, cfg.API.get(key))
	}
	measured, expected := puts, "" // the requests to measure, and a text that each reply must contain
	if cfg.Work == Get {
		measured, expected = gets, cfg.API.encode(value)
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

	// Store all keys before the measurement, and remove them after it.
	if err := cfg.sendAll(ctx, cfg.API.create); err != nil {
		return 0, err
	}
	defer func() { err = cmp.Or(err, cfg.sendAll(ctx, []request{cfg.API.remove})) }()
	if err := cfg.sendAll(ctx, puts); err != nil {
		return 0, err
	}

	if cfg.Warmup > 0 {
		if _, err := g.run(ctx, cfg.Addresses, cfg.Connections, cfg.Warmup); err != nil {
			return 0, err
		}
	}
	return g.run(ctx, cfg.Addresses, cfg.Connections, cfg.Length)
}

// sendAll sends each request once, with the concurrency of the measurement, and stops at the first failure.
func (cfg *Config) sendAll(ctx context.Context, requests []request) error {
	c := &http.Client{Transport: &http.Transport{MaxIdleConnsPerHost: cfg.Connections}, Timeout: replyLimit}
	defer c.CloseIdleConnections()
	return bench.ForEach(cfg.Connections, len(requests), func(i int) error {
		return send(ctx, c, cfg.Addresses[i%len(cfg.Addresses)], requests[i])
	})
}

func send(ctx context.Context, c *http.Client, address string, r request) error {
	req, err := http.NewRequestWithContext(ctx, r.method, "http://"+address+r.path, strings.NewReader(r.body))
	if err != nil {
		return err
	}
	req.Header.Set("Content-Type", "application/json")
	reply, err := c.Do(req)
	if err != nil {
		return err
	}

	body, err := io.ReadAll(reply.Body)
	if reply.StatusCode/100 != 2 {
		err = fmt.Errorf("%s %s returned %s: %.200s", r.method, req.URL, reply.Status, strings.TrimSpace(string(body)))
	}
	return errors.Join(err, reply.Body.Close())
}
