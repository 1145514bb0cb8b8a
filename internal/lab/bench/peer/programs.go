package peer

import (
	"context"
	"fmt"
	"net"
	"os/exec"
	"regexp"
	"slices"
	"strconv"
	"time"

	"dmalloc/internal/sys/platform"
)

// Works of unmodified programs, which time themselves.
const (
	RedisSets   = "redis-benchmark sets random keys, 50 connections × 16 in flight"
	RedisCounts = "redis-benchmark increments 16 keys, 3 connections"
	RedisForks  = "latest_fork_usec after BGSAVE, with values of 1000 bytes"
	PythonJSON  = "python3 encodes and decodes JSON, allocating all objects with malloc"
)

// Programs are these works.
var Programs = []string{RedisSets, RedisCounts, RedisForks, PythonJSON}

const pythonJSON = `
import json, time
began = time.perf_counter()
rows = [{"id": i, "name": f"row {i}", "tags": [i, str(i)]} for i in range(200000)]
for _ in range(3):
    assert json.loads(json.dumps(rows)) == rows
print(time.perf_counter() - began)
`

// RunProgram does one of Programs behind cfg.Before, and gives seconds or operations a second. size is what Redis holds when it
// forks, and length about how long redis-benchmark runs.
func RunProgram(ctx context.Context, work string, cfg Config, size uint64, length time.Duration) (float64, error) {
	if work == PythonJSON {
		if _, err := exec.LookPath("python3"); err != nil {
			return 0, &Missing{Peer: "Python", Program: "python3", Package: "python3"}
		}
		return figure(ctx, `(.+)`, slices.Concat(cfg.Before, []string{"env", "PYTHONMALLOC=malloc", "python3", "-c", pythonJSON})...)
	}
	s, err := Start(ctx, RedisVolatile, cfg)
	if err != nil {
		return 0, err
	}
	defer s.Close()
	host, port, _ := net.SplitHostPort(s.Addresses[0])
	rate := func(requests float64, words ...string) (float64, error) {
		return figure(ctx, `"[A-Z]+","([0-9.]+)"`, append([]string{"redis-benchmark", "-h", host, "-p", port, "--csv", "-n", fmt.Sprint(int(max(requests, 5000)))}, words...)...)
	}
	switch work {
	case RedisSets:
		return rate(500_000*length.Seconds(), "-t", "set", "-r", "1000000", "-d", "100", "-P", "16")
	case RedisCounts:
		return rate(50_000*length.Seconds(), "-t", "incr", "-r", "16", "-c", "3")
	}
	if _, err := rate(float64(size>>10), "-t", "set", "-r", "1000000000", "-d", "1000", "-P", "16"); err != nil {
		return 0, err
	}
	c, err := dialOneRedis(ctx, s.Addresses[0], 0)
	if err != nil {
		return 0, err
	}
	defer c.Close()
	if _, err := c.do(ctx, false, "BGSAVE"); err != nil {
		return 0, err
	}
	us, err := figure(ctx, `latest_fork_usec:(\d+)`, "redis-cli", "-h", host, "-p", port, "info", "stats")
	_, _ = c.do(ctx, false, "SHUTDOWN", "NOSAVE") // ends the child, too, and has no answer
	return us / 1e6, err
}

// figure runs a command, and finds a number in what it prints.
func figure(ctx context.Context, pattern string, words ...string) (float64, error) {
	cmd := exec.CommandContext(ctx, words[0], words[1:]...)
	cmd.SysProcAttr = platform.ChildAttr()
	out, err := cmd.CombinedOutput()
	found := regexp.MustCompile(pattern).FindSubmatch(out)
	if err != nil || found == nil {
		return 0, fmt.Errorf("%s produced no result (%v): %.500s", words[0], cmd.ProcessState, out)
	}
	return strconv.ParseFloat(string(found[1]), 64)
}
