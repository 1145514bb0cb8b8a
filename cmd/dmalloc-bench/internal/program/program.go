package program

import (
	"bytes"
	"context"
	"fmt"
	"net"
	"os/exec"
	"regexp"
	"slices"
	"strconv"
	"time"

	"dmalloc/cmd/dmalloc-bench/internal/peer"
)

// Workloads of unmodified programs, which time themselves.
const (
	RedisSets   = "redis-benchmark sets random keys, 50 connections × 16 in flight"
	RedisCounts = "redis-benchmark increments 16 keys, 3 connections"
	RedisForks  = "latest_fork_usec after BGSAVE, with values of 1000 bytes"
	PythonJSON  = "python3 encodes and decodes JSON, allocating all objects with malloc"
)

// Workloads lists the workloads of Run.
var Workloads = []string{RedisSets, RedisCounts, RedisForks, PythonJSON}

const pythonJSON = `
import json, time
began = time.perf_counter()
rows = [{"id": i, "name": f"row {i}", "tags": [i, str(i)]} for i in range(200000)]
for _ in range(3):
    assert json.loads(json.dumps(rows)) == rows
print(time.perf_counter() - began)
`

// Launcher is the command `dmalloc run`, or nil to run programs without dmalloc.
type Launcher []string

// With returns the words that precede a program's command line.
func (l Launcher) With(options ...string) []string {
	if l == nil {
		return nil
	}
	return slices.Concat(l, options, []string{"--"})
}

// Run runs one of Workloads with the command prefix cfg.Before, and returns seconds or operations per second. size is the amount of data
// that Redis holds when it forks, and length is roughly how long redis-benchmark runs.
func Run(ctx context.Context, work string, cfg peer.Config, size uint64, length time.Duration) (float64, error) {
	if work == PythonJSON {
		if _, err := exec.LookPath("python3"); err != nil {
			return 0, &peer.Missing{Peer: "Python", Program: "python3", Package: "python3"}
		}
		command := slices.Concat(cfg.Before, []string{"env", "PYTHONMALLOC=malloc", "python3", "-c", pythonJSON})
		return runForNumber(ctx, `(.+)`, command...)
	}

	s, err := peer.Start(ctx, peer.RedisVolatile, cfg)
	if err != nil {
		return 0, err
	}
	defer s.Close()
	host, port, _ := net.SplitHostPort(s.Addresses[0])

	// rate runs redis-benchmark, and returns its requests per second.
	rate := func(requests float64, options ...string) (float64, error) {
		count := fmt.Sprint(int(max(requests, 5000)))
		command := []string{"redis-benchmark", "-h", host, "-p", port, "--csv", "-n", count}
		return runForNumber(ctx, `"[A-Z]+","([0-9.]+)"`, append(command, options...)...)
	}
	// The number of requests is a typical rate times the length. -r is the number of distinct keys, -d the size of a value, -P the
	// requests in flight on a connection, and -c the number of connections.
	switch work {
	case RedisSets:
		return rate(500_000*length.Seconds(), "-t", "set", "-r", "1000000", "-d", "100", "-P", "16")
	case RedisCounts:
		return rate(50_000*length.Seconds(), "-t", "incr", "-r", "16", "-c", "3")
	}

	// RedisForks: fill Redis, make it fork for a background save, and ask how long the fork took.
	values := float64(size >> 10) // of about 1 KiB each
	if _, err := rate(values, "-t", "set", "-r", "1000000000", "-d", "1000", "-P", "16"); err != nil {
		return 0, err
	}
	cli := []string{"redis-cli", "-h", host, "-p", port}
	out, err := peer.Command(ctx, append(cli, "bgsave")...).CombinedOutput()
	if err != nil || !bytes.Contains(out, []byte("started")) {
		return 0, fmt.Errorf("redis-cli could not start a background save: %.500s", out)
	}
	us, err := runForNumber(ctx, `latest_fork_usec:(\d+)`, append(cli, "info", "stats")...)
	_ = peer.Command(ctx, append(cli, "shutdown", "nosave")...).Run() // also ends the child process that is saving
	return us / 1e6, err
}

// runForNumber runs a command, and returns the number that the first group of pattern matches in its output.
func runForNumber(ctx context.Context, pattern string, words ...string) (float64, error) {
	cmd := peer.Command(ctx, words...)
	out, err := cmd.CombinedOutput()
	found := regexp.MustCompile(pattern).FindSubmatch(out)
	if err != nil || found == nil {
		return 0, fmt.Errorf("%s produced no result (%v): %.500s", words[0], cmd.ProcessState, out)
	}
	return strconv.ParseFloat(string(found[1]), 64)
}
