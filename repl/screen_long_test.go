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

// rowCounter counts the rows of the table that is written to it, and keeps only the other lines: the header and the notes.
type rowCounter struct {
	rows       int
	otherLines bytes.Buffer
	unfinished []byte
}

func (c *rowCounter) Write(p []byte) (int, error) {
	text := append(c.unfinished, p...)
	c.unfinished = nil
	for line := range bytes.Lines(text) {
		switch {
		case !bytes.HasSuffix(line, []byte("\n")):
			c.unfinished = line
		case bytes.HasPrefix(line, []byte("0x")):
			c.rows++
		default:
			c.otherLines.Write(line)
		}
	}
	return len(p), nil
}

// REPL6.
func TestTerminalTableOfAMillionAllocations(t *testing.T) {
	cluster := &fragmentedCluster{Cluster: stub.New()}
	var screen rowCounter
	var said bytes.Buffer
	o, err := Options{Heap: cluster, Out: &screen, Err: &said}.WithDefaults()
	if err != nil {
		t.Fatal(err)
	}
	s := newShell(o, newConsole(&screen, &said, nil, nil))
	s.Console.outIsTerminal = true
	s.Console.Width = func() int { return 80 }
	s.runLine(t.Context(), "t")

	if s.failed || screen.rows != 2*fragments {
		t.Errorf("`t` prints %d rows, want %d; it says: %s", screen.rows, 2*fragments, &said)
	}
	if notes := screen.otherLines.String(); !strings.Contains(notes, "1000000 holes") {
		t.Errorf("`t` prints %q around its rows, want a total with a million holes", notes)
	}
	if grown := cluster.max - cluster.first; grown > 4<<20 {
		t.Errorf("the shell's memory grows by %d bytes while it lists, want at most 4 MiB", grown)
	}
}
