//go:build long

package repl

import (
	"bytes"
	"context"
	"runtime"
	"strings"
	"testing"

	"dmalloc/client"
	"dmalloc/internal/core/observe/health"
	"dmalloc/message"
	"dmalloc/repl/internal/stub"
)

// fragmentedCluster has a million allocations of 16 bytes, each after a hole. Node 0 is dead.
type fragmentedCluster struct {
	*stub.Cluster
	pages      int
	first, max uint64 // the live heap of this process at the second page, and at its largest
}

const (
	fragments      = 1_000_000
	fragmentStride = 32
)

func (f *fragmentedCluster) StatusForListing(context.Context) (health.Report, error) {
	return health.Report{Nodes: []health.Node{{ID: 0, State: "dead"}}}, nil
}

func (f *fragmentedCluster) DetailedTable(_ context.Context, from message.Addr, limit int) (page []client.DetailedAllocation, _ error) {
	if f.pages%100 == 1 {
		f.measure()
	}
	f.pages++

	base := message.CompanyID(1).Base() + message.PageSize + 16
	start := (max(from, base) - base + fragmentStride - 1) / fragmentStride
	for i := start; i < fragments && len(page) < limit; i++ {
		var a client.DetailedAllocation
		a.Address = base + i*fragmentStride
		a.Size = 16
		a.State = message.Allocated
		a.Blocks = []message.Block{{Address: a.Address, Size: 16, Company: 1, Nodes: []message.NodeID{0, 1, 2}}}
		a.HoleBefore = 16
		page = append(page, a)
	}
	return page, nil
}

func (f *fragmentedCluster) measure() {
	var m runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&m)
	if f.first == 0 {
		f.first = m.HeapAlloc
	}
	f.max = max(f.max, m.HeapAlloc)
}

// lineCounter counts the lines that are written to it.
type lineCounter int

func (c *lineCounter) Write(p []byte) (int, error) {
	*c += lineCounter(bytes.Count(p, []byte("\n")))
	return len(p), nil
}

// REPL6.
func TestTerminalTableOfAMillionAllocations(t *testing.T) {
	cluster := &fragmentedCluster{Cluster: stub.New()}
	var lines lineCounter
	var said bytes.Buffer
	o, err := Options{Heap: cluster, Out: &lines, Err: &said}.WithDefaults()
	if err != nil {
		t.Fatal(err)
	}
	s := newShell(o, newConsole(&lines, &said, nil, nil))
	s.Console.outIsTerminal = true
	s.Console.Width = func() int { return 80 }
	s.runLine(t.Context(), "t")

	if want := lineCounter(1 + 2*fragments); s.failed || lines != want || !strings.Contains(said.String(), "1000000 holes") {
		t.Errorf("`t` prints %d lines, want %d with a million holes; it says: %s", lines, want, &said)
	}
	if grown := cluster.max - cluster.first; grown > 4<<20 {
		t.Errorf("the shell's memory grows by %d bytes while it lists, want at most 4 MiB", grown)
	}
}
