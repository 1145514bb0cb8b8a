//go:build long

package e2e

import (
	"bufio"
	"context"
	"fmt"
	"net"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"dmalloc/client"
)

func needsMeasuring(t *testing.T) {
	if os.Getenv("DMALLOC_MEASURE") == "" {
		t.Skip("this is a benchmark without assertions; set DMALLOC_MEASURE=1 to run it")
	}
}

// Documents are edited through one node and watched at another: go test -tags long ./internal/e2e -run TestWatchSpeed -v, with DMALLOC_MEASURE=1. It reports the delay from an edit's acknowledgement to its event, what thousands of streams of one document cost, and what they cost its writers.
func TestWatchSpeed(t *testing.T) {
	needsMeasuring(t)
	l := start(t, "-n", "3")
	l.must("ns add todo")
	l.must(`doc add todo/a {"text":"milk"}`)
	nodes := l.must("nodes").Nodes
	writer := l.dial(0)

	// acked has when each rev was acknowledged; seen calls f with the rev of each event.
	var mu sync.Mutex
	acked := map[string]time.Time{}
	seen := map[string]time.Time{}
	stream := func(address string, f func(rev string, now time.Time)) (net.Conn, error) {
		c, err := net.Dial("tcp", address)
		if err != nil {
			return nil, err
		}
		_, _ = c.Write([]byte("GET /v1/documents/todo/a/watch HTTP/1.1\r\nHost: localhost\r\n\r\n"))
		go func() {
			in := bufio.NewReaderSize(c, 1024)
			for {
				line, err := in.ReadSlice('\n')
				if err == bufio.ErrBufferFull {
					continue
				}
				if err != nil {
					return
				}
				if rev, ok := strings.CutPrefix(string(line[:min(len(line), 40)]), "id: "); ok {
					f(strings.TrimSpace(rev), time.Now())
				}
			}
		}()
		return c, nil
	}
	write := func(rate int, length time.Duration) (took []time.Duration) {
		var wg sync.WaitGroup
		gate := make(chan struct{}, 64)
		tick := time.NewTicker(time.Second / time.Duration(rate))
		defer tick.Stop()
		for end := time.Now().Add(length); time.Now().Before(end); <-tick.C {
			gate <- struct{}{}
			wg.Go(func() {
				defer func() { <-gate }()
				begin := time.Now()
				e := client.DocumentEdit{Changes: []client.DocumentChange{{Kind: client.DocumentInsert, Entry: client.DocumentEntry{ID: "x", Sig: "s"}}, {Kind: client.DocumentModify, Entry: client.DocumentEntry{ID: "x", Sig: client.NewDocumentID()}}}}
				done, err := writer.EditDocument(context.Background(), "todo/a", &e, client.AnyVersion)
				now := time.Now()
				mu.Lock()
				defer mu.Unlock()
				if err == nil {
					acked[fmt.Sprint(done.Rev)] = now
					took = append(took, now.Sub(begin))
				}
			})
		}
		wg.Wait()
		return took
	}
	part := func(all []time.Duration, p float64) time.Duration {
		if len(all) == 0 {
			return 0
		}
		slices.Sort(all)
		return all[int(float64(len(all)-1)*p)].Round(time.Microsecond)
	}

	for _, node := range []int{1, 2} {
		c, err := stream(nodes[node].HTTP, func(rev string, now time.Time) {
			mu.Lock()
			defer mu.Unlock()
			seen[rev] = now
		})
		if err != nil {
			t.Fatal(err)
		}
		time.Sleep(500 * time.Millisecond)
		clear(acked)
		clear(seen)
		took := write(1000, 5*time.Second)
		time.Sleep(500 * time.Millisecond)
		mu.Lock()
		var late []time.Duration
		for rev, at := range acked {
			if now, ok := seen[rev]; ok {
				late = append(late, max(0, now.Sub(at)))
			}
		}
		t.Logf("node %d: %d edits in 5 s, p50 %v p99 %v; %d of them were events of their own, seen p50 %v p99 %v after the acknowledgement", node, len(took), part(took, .5), part(took, .99), len(late), part(late, .5), part(late, .99))
		mu.Unlock()
		_ = c.Close()
	}

	alone := write(200, 3*time.Second)
	memory := func() uint64 {
		all, err := writer.Nodes(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		return all[1].Memory
	}
	before := memory()
	const streams = 4000
	var count, last atomic.Int64
	var open []net.Conn
	for range streams {
		c, err := stream(nodes[1].HTTP, func(string, time.Time) { count.Add(1); last.Store(time.Now().UnixNano()) })
		if err != nil {
			t.Fatal(err)
		}
		open = append(open, c)
	}
	l.until("all streams have begun", func() bool { return count.Load() >= streams })
	time.Sleep(time.Second)
	after := memory()
	// cpu returns the CPU time of node 1, which is more reliable than wall time on a busy machine.
	cpu := func() time.Duration {
		nodes, err := writer.Nodes(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		b, _ := os.ReadFile(fmt.Sprintf("/proc/%d/stat", nodes[1].Pid))
		_, rest, _ := strings.Cut(string(b), ") ")
		ticks := 0
		for _, f := range strings.Fields(rest)[11:13] {
			n, _ := strconv.Atoi(f)
			ticks += n
		}
		return time.Duration(ticks) * 10 * time.Millisecond
	}
	const rounds = 20
	var all []time.Duration
	begun := cpu()
	for range rounds {
		count.Store(0)
		write(1000, time.Millisecond)
		begin := time.Now()
		l.until("all have heard", func() bool { return count.Load() >= streams })
		all = append(all, time.Duration(last.Load()-begin.UnixNano()))
		time.Sleep(100 * time.Millisecond)
	}
	t.Logf("%d streams of one document at node 1: the last is told p50 %v, at most %v after the acknowledgement; %v of the node's processor time and %d KiB each",
		streams, part(all, .5), part(all, 1), (cpu()-begun)/rounds/streams, (after-min(before, after))/streams>>10)
	crowd := write(200, 3*time.Second)
	t.Logf("200 edits/s: p50 %v p99 %v without them, p50 %v p99 %v with them", part(alone, .5), part(alone, .99), part(crowd, .5), part(crowd, .99))
	for _, c := range open {
		_ = c.Close()
	}
}
