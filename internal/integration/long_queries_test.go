package integration_test

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"dmalloc/client"
	"dmalloc/internal/server/company/sqlview"
	"dmalloc/internal/testing/testcluster"
	"dmalloc/message"
	"dmalloc/repl"
)

// slowDocuments makes node 0 list count documents to its page table, each after a delay.
func slowDocuments(l *shellLauncher, count int, delay time.Duration) {
	(*testcluster.Field[*sqlview.Table](l.Nodes[0], "table")).Documents = func(yield func(sqlview.Document, error) bool) {
		for i := range count {
			if time.Sleep(delay); !yield(sqlview.Document{Name: fmt.Sprint(i)}, nil) {
				return
			}
		}
	}
}

// `sql` waits for as long as the page table makes progress, and no longer.
func TestSQLWaitsForProgress(t *testing.T) {
	shellTest(t, func(t *testing.T, l *shellLauncher) {
		const count = "sql select count(*) from documents"
		slowDocuments(l, 40, time.Second)
		if status, out, said := l.run(repl.Options{}, count); status != repl.ExitOK || !strings.Contains(out, "40") || !strings.Contains(said, "loading the page table") {
			t.Errorf("a slow query: status %d, printed %q, said %q", status, out, said)
		}
		slowDocuments(l, 40, 8*time.Second)
		if status, _, said := l.run(repl.Options{}, count); status != repl.ExitFailed || !strings.Contains(said, "timed out") {
			t.Errorf("a stalled query: status %d, said %q", status, said)
		}
		l.do("sql select 1") // the stalled query was canceled
	})
}

// TASKS2: a query ends when its client has gone, and a request without a token still gets only the result.
func TestAbandonedQueryEnds(t *testing.T) {
	shellTest(t, func(t *testing.T, l *shellLauncher) {
		slowDocuments(l, 1000, time.Second)
		m := message.New(message.SQL)
		m.Data, m.Token = []byte("select * from documents"), 7
		if a := testcluster.Must[*message.Message](t)(l.Heap().Ask(t.Context(), 0, m)); len(a.Data) > 0 || a.Text == "" {
			t.Errorf("the first reply is %v", a)
		}
		time.Sleep(10 * time.Second)
		m = message.New(message.SQL)
		m.Data = []byte("select 1")
		if a := testcluster.Must[*message.Message](t)(l.Heap().Ask(t.Context(), 0, m)); len(a.Data) == 0 {
			t.Errorf("the next query got %v", a)
		}
	})
}

// readCounter counts the calls that read memory.
type readCounter struct {
	*client.Heap
	calls int
}

func (h *readCounter) ReadAt(ctx context.Context, p []byte, a message.Addr) error {
	h.calls++
	return h.Heap.ReadAt(ctx, p, a)
}

func (h *readCounter) ReadBatch(ctx context.Context, reads []client.Range) error {
	h.calls++
	return h.Heap.ReadBatch(ctx, reads)
}

// `d net` reads each page of small allocations at once.
func TestDumpReadsInBatches(t *testing.T) {
	shellTest(t, func(t *testing.T, l *shellLauncher) {
		sizes := slices.Repeat([]uint64{16}, shellPage+500)
		sizes[700] = 1 << 20
		all := testcluster.Must[[]message.Addr](t)(l.conn.MallocBatch(t.Context(), sizes))
		var writes []client.Range
		for _, a := range all {
			writes = append(writes, client.Range{Address: a, Data: []byte(a.String() + "..")})
		}
		if err := l.conn.WriteBatch(t.Context(), writes); err != nil {
			t.Fatal(err)
		}
		h := &readCounter{Heap: l.conn.Heap}
		status, out, said := l.run(repl.Options{Heap: h, Output: "csv"}, "d net")
		if status != repl.ExitOK || h.calls != 3 {
			t.Fatalf("status %d after %d reads: %s", status, h.calls, said)
		}
		matches := 0
		for line := range strings.Lines(out) {
			if address, _, _ := strings.Cut(line, ","); strings.HasSuffix(line, ","+address+"..\n") {
				matches++
			}
		}
		if matches != len(all) {
			t.Errorf("%d of %d allocations have their own bytes", matches, len(all))
		}
	})
}
