package integration_test

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"dmalloc/internal/sys/wait"
	"dmalloc/internal/testing/testcluster"
	"dmalloc/message"
)

// graphHas checks that a graph contains each text, or lacks it if it begins with "!".
func graphHas(t *testing.T, graph string, texts ...string) {
	t.Helper()
	for _, text := range texts {
		if word, lacks := strings.CutPrefix(text, "!"); strings.Contains(graph, word) == lacks {
			t.Fatalf("want %s in:\n%s", text, graph)
		}
	}
}

func TestGraphShowsTheHeap(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		a := testcluster.NewAPI(t, 1, testcluster.Companies(1), func(s *message.Settings) { s.WriteBack = true })
		const graph, malloc = "GET /v1/graph.dot", `POST /v1/malloc {"size":100}`
		graphHas(t, a.Do(t, graph), "no allocations", ">empty; largest free range")
		graphHas(t, a.Do(t, malloc, malloc, `POST /v1/malloc {"size":100,"name":"third"}`, "PUT /v1/memory/0x500000001000 hello", graph),
			`\"hello\"`, "named third", "3 blocks, 0 holes", "last: write 0x500000001000", "penwidth")
		graphHas(t, a.Do(t, "DELETE /v1/allocations/0x500000001070", graph),
			`id="free_0x500000001070"`, `!id="block_0x500000001070"`, "2 blocks, 1 hole", "last: free 0x500000001070")

		// A transaction is described by what it did.
		const transact = `POST /v1/transactions {"do":[%s]}`
		graphHas(t, a.Do(t, fmt.Sprintf(transact, `{"add":{"address":"0x500000001008","delta":1}}`), graph), "last: write 0x500000001008")
		graphHas(t, a.Do(t, malloc, fmt.Sprintf(transact, `{"free":{"address":"0x500000001070"}}`), graph), "last: free 0x500000001070")

		// The holder of a write-back lease may have newer bytes, and looking must not revoke the lease.
		graphHas(t, a.Do(t, `POST /v1/leases {"address":"0x500000001000","mode":"w","length_ms":5000}`, graph), "!hello", "(bytes unknown)")
		graphHas(t, a.Do(t, "GET /v1/leases"), "0x500000001000")

		a.Do(t, "DELETE /v1/allocations/0x500000001000", "DELETE /v1/allocations/third")
		got := a.Do(t, `PUT /v1/tables/notes {"keys":"text","type":"text"}`, `PUT /v1/tables/notes/a "text"`, graph)
		graphHas(t, got, "!empty", `id="tables_0x`, "in tables and documents", "last: a key changed")
	})
}

// A live graph shows a fault within 2 s of virtual time, also if the fault interrupts its reads.
func TestLiveGraphShowsAFaultUnderLoad(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := testcluster.New(t, 3, testcluster.Companies(1))
		h := c.Dial(2)
		block := testcluster.Must[message.Allocation](t)(h.Malloc(t.Context(), 100)).Address
		ctx, cancel := context.WithCancel(t.Context())
		var tasks sync.WaitGroup
		defer tasks.Wait()
		defer cancel()
		var graph atomic.Pointer[string]
		tasks.Go(func() {
			_ = h.WatchGraph(ctx, "allocations", func(dot string) error { graph.Store(&dot); return nil })
		})
		tasks.Go(func() {
			for ; ctx.Err() == nil; wait.Sleep(ctx, 50*time.Millisecond) {
				_, _ = h.FetchAdd(ctx, block, 1)
			}
		})
		time.Sleep(2 * time.Second)
		graphHas(t, *graph.Load(), "healthy", "block_"+block.String(), "!out of date")
		c.Kill(0, 1)
		time.Sleep(2 * time.Second)
		down := []string{"company 1: unavailable", "block_" + block.String(), "may be out of date"}
		graphHas(t, *graph.Load(), down...)
		graphHas(t, testcluster.Must[string](t)(h.Graph(ctx, "allocations")), down...)
		c.Restart(0)
		c.Wait("the graph shows that the company works", func() bool {
			return strings.Contains(*graph.Load(), "company 1: degraded") && !strings.Contains(*graph.Load(), "out of date")
		})
	})
}

// A company can change and then lose its majority between two pictures. The graph then shows the copy of a surviving replica.
func TestLiveGraphShowsASurvivorsNewerCopy(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := testcluster.New(t, 3, testcluster.Companies(1))
		h := c.Dial(2)
		ctx, cancel := context.WithCancel(t.Context())
		var tasks sync.WaitGroup
		defer tasks.Wait()
		defer cancel()
		graphs := make(chan string) // while nobody receives, the watcher reads nothing
		tasks.Go(func() {
			_ = h.WatchGraph(ctx, "allocations", func(dot string) error {
				for range 2 { // once to show the graph, and once to continue
					select {
					case graphs <- dot:
					case <-ctx.Done():
					}
				}
				return nil
			})
		})
		graphHas(t, <-graphs, "no allocations")

		block := testcluster.Must[message.Allocation](t)(h.Malloc(t.Context(), 100)).Address
		time.Sleep(2 * time.Second)
		c.Kill(0, 1)
		time.Sleep(2 * time.Second)

		var graph string
		for end := time.After(5 * time.Second); ; {
			select {
			case graph = <-graphs:
			case <-end:
				graphHas(t, graph, "company 1: unavailable", "may be out of date", "block_"+block.String(), "!no allocations")
				return
			}
		}
	})
}
