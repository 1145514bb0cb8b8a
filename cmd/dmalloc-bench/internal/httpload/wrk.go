package httpload

import (
	"context"
	"crypto/rand"
	_ "embed"
	"errors"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"time"

	"dmalloc/cmd/dmalloc-bench/internal/peer"
)

//go:embed load.lua
var script []byte

// generator runs wrk with one set of requests.
type generator struct {
	script   string // path of load.lua
	requests string // path of the file that lists the requests
	expected string // text that the body of each reply must contain
	keyed    bool   // each request gets a new idempotency key
	basis    string // the Idempotency-Basis of keyed requests, or ""
}

// newGenerator writes the files that wrk reads into dir.
func newGenerator(dir string, requests []request, expected string) (*generator, error) {
	var lines strings.Builder
	for _, r := range requests {
		fmt.Fprintf(&lines, "%s\t%s\t%s\n", r.method, r.path, r.body)
	}
	g := &generator{
		script:   filepath.Join(dir, "load.lua"),
		requests: filepath.Join(dir, "requests"),
		expected: expected,
	}
	scriptErr := os.WriteFile(g.script, script, 0o600)
	requestsErr := os.WriteFile(g.requests, []byte(lines.String()), 0o600)
	return g, errors.Join(scriptErr, requestsErr)
}

// run loads all servers at once, and returns their total replies per second. It starts one wrk process per server instead of one
// thread per server, because wrk gives each thread the same number of connections, and 64 connections do not divide
// by 3 servers.
func (g *generator) run(
	ctx context.Context, addresses []string, connections int, length time.Duration,
) (total float64, err error) {
	addresses = addresses[:min(len(addresses), connections)]
	rates := make([]float64, len(addresses))
	failures := make([]error, len(addresses))
	var all sync.WaitGroup
	for i, address := range addresses {
		share := (connections + len(addresses) - 1 - i) / len(addresses) // the first servers get the remainder
		all.Go(func() { rates[i], failures[i] = g.runOne(ctx, address, share, i, length) })
	}
	all.Wait()

	for i, rate := range rates {
		if failures[i] != nil {
			return 0, fmt.Errorf("run wrk against %s: %w", addresses[i], failures[i])
		}
		total += rate
	}
	return total, nil
}

// resultLine matches the output of the function done in load.lua: seven counters, and a description of the first bad reply.
var resultLine = regexp.MustCompile(`(?m)^result ((?:\d+ ){7})(.*)$`)

// runOne runs one wrk process against one server, and returns its replies per second.
func (g *generator) runOne(ctx context.Context, address string, connections, seed int, length time.Duration) (float64, error) {
	seconds := int(math.Ceil(length.Seconds())) // wrk accepts no fractions
	keyStart := ""                              // of the idempotency keys; it differs in each process, so that no request counts as a retry
	if g.keyed {
		keyStart = rand.Text()
	}
	cmd := peer.Command(ctx, program,
		"--threads", "1",
		"--connections", strconv.Itoa(connections),
		"--duration", strconv.Itoa(seconds),
		"--timeout", strconv.Itoa(int(replyLimit.Seconds())),
		"--script", g.script,
		"http://"+address,
		"--", g.requests, strconv.Itoa(seed), g.expected, keyStart, g.basis)
	out, err := cmd.CombinedOutput()
	found := resultLine.FindStringSubmatch(string(out))
	if err != nil || found == nil {
		return 0, fmt.Errorf("no result (%v): %.500s", errors.Join(context.Cause(ctx), err), strings.TrimSpace(string(out)))
	}

	var replies, microseconds, connect, read, write, timeout, bad int
	if _, err := fmt.Sscan(found[1], &replies, &microseconds, &connect, &read, &write, &timeout, &bad); err != nil {
		return 0, err
	}
	switch {
	case bad > 0:
		return 0, fmt.Errorf("%d of %d replies were errors or lacked the value; the first had %s", bad, replies, found[2])
	case connect+read+write+timeout > 0:
		return 0, fmt.Errorf("socket errors: %d connecting, %d reading, %d writing and %d timeouts", connect, read, write, timeout)
	case replies == 0:
		return 0, fmt.Errorf("no reply within %d s", seconds)
	}
	return float64(replies) / (float64(microseconds) / 1e6), nil
}
