package integration_test

import (
	"fmt"
	"strings"
	"testing"

	"dmalloc/internal/testing/slow"
	"dmalloc/internal/testing/testcluster"
)

// Tables with more keys than one chunk or one log entry holds are snapshotted twice, dropped, read from the snapshot and restored.
func TestSnapshotOfManyKeys(t *testing.T) {
	slow.Thorough(t)
	testcluster.Run(t, func(t *testing.T) {
		a := testcluster.NewAPI(t, 1)
		for _, table := range []struct {
			name         string
			keys, length int
		}{{"short", 10_000, 8}, {"long", 1500, 1000}} {
			path := "/v1/tables/" + table.name
			a.Do(t, "PUT "+path+` {"keys":"text","type":"text"}`)
			for first := 0; first < table.keys; first += 500 {
				var puts []string
				for i := range 500 {
					puts = append(puts, fmt.Sprintf(`{"put":{"table":%q,"key":"%0*d","value":"v%d"}}`, table.name, table.length, first+i, i))
				}
				a.Do(t, `POST /v1/transactions {"do":[`+strings.Join(puts, ",")+`]}`)
			}
			a.Do(t, "POST /v1/snapshots {}", fmt.Sprintf(`PUT %s/%0*d "changed"`, path, table.length, 77), fmt.Sprintf("DELETE %s/%0*d", path, table.length, 1234))
			export := "GET /v1/export/" + table.name
			want := a.Do(t, "POST /v1/snapshots {}", export)
			if lines := strings.Count(want, "\n"); lines != table.keys { // one key less, and the header
				t.Fatalf("table %s exports %d lines", table.name, lines)
			}
			if a.Do(t, "DELETE "+path, export+"?snapshot=last") != want {
				t.Errorf("table %s differs in the snapshot", table.name)
			}
			if a.Do(t, "POST /v1/snapshots/last/restore {}", export) != want {
				t.Errorf("table %s differs after the restore", table.name)
			}
		}
	})
}
