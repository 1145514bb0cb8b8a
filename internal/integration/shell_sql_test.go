package integration_test

import (
	"fmt"
	"slices"
	"testing"

	"dmalloc/client"
	"dmalloc/internal/testing/testcluster"
	"dmalloc/repl"
)

// A result that may lack the rows of other nodes' companies is a failure, unless the user has asked for one node's part.
func TestShellSQLFailsIfItIsIncomplete(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		l := newShellLauncher(t, 4, testcluster.Companies(4))
		companies := ok(l.conn.Companies(t.Context()))(t)[1:]
		elsewhere := companies[slices.IndexFunc(companies, func(c client.Company) bool { return !slices.Contains(c.Owners, 0) })].ID
		wantIncomplete := func(line string) {
			t.Helper()
			status, out, _ := l.run(repl.Options{Output: "json"}, line)
			wantText(t, line, out, `"code":"out_of_bounds"`, fmt.Sprintf(`"missing_companies":[%s]`, elsewhere), `"rows":[[`)
			if status != repl.ExitFailed {
				t.Errorf("%s: status %d", line, status)
			}
		}

		l.do("sql select count(*) from allocations") // an empty company has no such rows
		wantIncomplete("sql select count(*) from companies")

		for ok(l.conn.Malloc(t.Context(), 4<<20))(t).Blocks[0].Company != elsewhere {
		}
		wantIncomplete("sql select sum(size) from allocations")
		wantIncomplete(`sql select count(*) from main."EXTENTS"`)
		l.do("on 0 sql select sum(size) from allocations")
		l.do("sql select count(*) from nodes")
	})
}
