package keyed_test

import (
	"context"
	"strings"
	"testing"

	"dmalloc/client"
	"dmalloc/repl"
	"dmalloc/repl/internal/shelltest"
	"dmalloc/repl/internal/stub"
)

// endless has a table and a namespace that never end. Each page has two rows.
type endless struct {
	*stub.Cluster
	bytes []byte // of each key's value
}

func (e endless) TableScan(_ context.Context, _ string, q client.TableQuery) ([]client.TableRow, string, error) {
	row := client.TableRow{Key: "row", Bytes: e.bytes}
	return []client.TableRow{row, row}[:min(2, q.Limit)], "more", nil
}

func (e endless) Documents(_ context.Context, _, _ string, limit int) ([]client.DocumentRow, string, error) {
	return []client.DocumentRow{{ID: "row"}, {ID: "row"}}[:min(2, limit)], "more", nil
}

func TestListingsReadSeveralPages(t *testing.T) {
	for _, command := range []string{"kv ls t a 5", "doc ls n a 5"} {
		status, out, said := shelltest.Run(t, endless{Cluster: stub.New()}, repl.Options{Commands: []string{command}})
		if status != repl.ExitOK || strings.Count(out, "row") != 5 {
			t.Errorf("%s: status %d:\n%s%s", command, status, out, said)
		}
	}
}

// REPL6: a listing that would take too much memory stops, but not with status 0.
func TestListingFailsAtItsMemoryLimit(t *testing.T) {
	cluster := endless{Cluster: stub.New(), bytes: make([]byte, 1<<20)}
	status, _, said := shelltest.Run(t, cluster, repl.Options{Commands: []string{"kv ls t a 1000"}})
	if status != repl.ExitFailed || !strings.Contains(said, "only 256 of 1000 rows") {
		t.Errorf("status %d: %s", status, said)
	}
}
