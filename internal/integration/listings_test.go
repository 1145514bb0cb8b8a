package integration_test

import (
	"context"
	"fmt"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"dmalloc/client"
	"dmalloc/internal/server/web"
	"dmalloc/internal/testing/slow"
	"dmalloc/internal/testing/testcluster"
	"dmalloc/message"
	"dmalloc/repl"
)

// withListings runs a test on five nodes, where company C is on nodes C-1 to C+1. Each has one allocation, named bC, and some keys.
func withListings(t *testing.T, test func(*testing.T, *shellLauncher)) {
	slow.Skip(t)
	testcluster.Run(t, func(t *testing.T) {
		l := newShellLauncher(t, 5, testcluster.Companies(5), testcluster.ReplaceAfter(time.Hour))
		l.do(strings.Repeat("m 64k;", 5) + "kv table t text any; ns add todo")
		for c := message.CompanyID(1); c <= 5; c++ {
			l.do(fmt.Sprintf("t company %s; name _ b%[1]s", c))
		}
		for i := range 20 {
			l.do(fmt.Sprintf("kv put t k%d 1", i), fmt.Sprintf(`doc add todo/d%d {"_id":"x"}`, i))
		}
		test(t, l)
	})
}

// wantTexts checks that got contains each text, or lacks it if it begins with "!".
func wantTexts(t *testing.T, what, got string, texts ...string) {
	t.Helper()
	for _, text := range texts {
		if part, absent := strings.CutPrefix(text, "!"); strings.Contains(got, part) == absent {
			t.Errorf("%s: want %s in %.1500s", what, text, got)
		}
	}
}

// lists checks the exit status and the output of a line, which must not take as long as a timeout.
func (l *shellLauncher) lists(t *testing.T, output, line string, status int, texts ...string) {
	t.Helper()
	begin := time.Now()
	got, out, said := l.run(repl.Options{Output: output}, line)
	if got != status || time.Since(begin) > 3*time.Second {
		t.Errorf("%s: status %d after %v of virtual time: %s", line, got, time.Since(begin), said)
	}
	wantTexts(t, line, out+said, texts...)
}

// LISTING1, LISTING2.
func TestListingsDuringAnOutage(t *testing.T) {
	slow.Thorough(t)
	withListings(t, func(t *testing.T, l *shellLauncher) {
		const missing, code = `"missing_companies":[1,5]`, `"code":"unavailable"`
		for _, fault := range [][2]string{{"pause 0; pause 1", "resume 0; resume 1"}, {"partition 0|1|2,3,4", "heal"}, {"kill 0 1", ""}} {
			l.do(fault[0] + "; sleep 3s")
			l.lists(t, "json", "t", 1, code, missing, `"b2"`, `"b4"`)
			l.lists(t, "table", "t", 1, "3 allocations", "the total is unknown", "companies 1 and 5 are unavailable", "!leases")
			l.lists(t, "json", "t company 3", 0, `"b3"`, "!missing")
			l.lists(t, "json", "t node 3", 0, `"b2"`, `"b4"`)
			l.lists(t, "json", "t node 4", 1, missing) // company 5 cannot tell whether it has blocks for company 1
			l.lists(t, "json", "t b4 1", 0, `"b4"`)
			l.lists(t, "json", "d net", 1, code, missing, `"data"`)
			l.lists(t, "json", "kv ls t", 1, code, missing, `"key":"k`)
			l.lists(t, "table", "kv ls t --prefix z", 1, "incomplete", "!no keys")
			l.lists(t, "json", "kv count t", 1, code, `!"count":`)
			l.lists(t, "json", "doc ls", 1, code, missing, "todo/d")
			l.lists(t, "json", "leases", 1, code, missing)
			l.lists(t, "json", "maps", 1, code, missing)
			l.lists(t, "json", "locks", 1, code, `!"locks":`)
			l.lists(t, "json", "name ls", 0, `"b1"`, `"stale_companies":[1,5]`)
			l.lists(t, "json", "companies", 0, `"stale_companies":[1,5]`)
			l.lists(t, "json", "who "+shellFirst, 1, `"state":"unknown"`, `"owners":[0,1,2]`)
			if fault[1] != "" { // the listing waits for the elections
				l.lists(t, "json", fault[1]+"; t", 0, `"b1"`, `"b5"`)
			}
		}
		l.lists(t, "json", "sql select 1", 0, `"stale_companies":[1]`)
		for _, line := range []string{"stats", "memory", "hot", "doc who todo/d1"} {
			l.lists(t, "json", line, 0, `"missing_nodes":[0,1]`)
		}
		l.lists(t, "json", "stats 2", 0, "!missing_nodes")
		_, out, _ := l.run(repl.Options{Output: "json"}, "begin; kv ls t")
		wantTexts(t, "a scan in a transaction", out, code, `!"keys"`)

		s := testcluster.Must[*web.Server](t)(web.New(web.Config{Heap: web.Client{Heap: l.Nodes[3].Heap()}}))
		for path, texts := range map[string][]string{
			"allocations":                 {"503 ", code, missing, `"company":3`},
			"allocations?limit=1":         {"503 ", `"missing_companies":[1]`, `"next":"0x5020`},
			"allocations?from=b4&limit=1": {"200 ", `"next":"0x504000000000"`},
			"allocations?node=3":          {"200 ", `"company":4`, "!next"},
			"tables/t":                    {"503 ", missing, `"key":"k`},
			"tables/t?count=true":         {"503 ", `!"count"`},
			"documents/todo":              {"503 ", missing, `"id":"d`},
			"leases":                      {"503 ", missing},
			"names":                       {"200 ", `"stale_companies":[1,5]`},
		} {
			w := httptest.NewRecorder()
			s.ServeHTTP(w, httptest.NewRequest("GET", "http://localhost/v1/"+path, nil))
			wantTexts(t, path, fmt.Sprint(w.Code, " ", w.Body), texts...)
		}

		for name, list := range map[string]func(context.Context) error{
			"Table":     func(ctx context.Context) error { _, err := l.conn.Table(ctx, 0, 10); return err },
			"Leases":    func(ctx context.Context) error { _, err := l.conn.Leases(ctx); return err },
			"TableList": func(ctx context.Context) error { _, _, err := l.conn.TableList(ctx, "t", "", 10); return err },
		} {
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			if err := list(ctx); message.CodeOf(err) != message.Unavailable {
				t.Errorf("%s returned %v", name, err)
			}
			cancel()
		}

		l.do("kill 2; sleep 3s") // the directory too
		for _, line := range []string{"kv tables", "ns ls"} {
			l.lists(t, "json", line, 1, code, `"stale_companies":[0]`, `"todo"`)
		}
		l.lists(t, "json", "t company 3", 0, `"b3"`)
		l.lists(t, "table", "companies", 0, "none     ?", "?\n")
	})
}

// withoutNames is a heap whose companies fail between listing their allocations and naming them.
type withoutNames struct{ *client.Heap }

func (withoutNames) NamesOf(context.Context, []message.Addr) (map[message.Addr]string, error) {
	return nil, message.Errorf(message.Unavailable, "company 1 is unavailable")
}

func TestListingsWaitForElections(t *testing.T) {
	slow.Thorough(t)
	withListings(t, func(t *testing.T, l *shellLauncher) {
		_, out, _ := l.run(repl.Options{Heap: withoutNames{l.conn.Heap}}, "t; set output json; t")
		wantTexts(t, "t", out, "(unknown)", `"name_unknown":true`)

		l.do("lead 1 0")
		l.Cluster.Kill(0)
		l.lists(t, "json", "t", 0, `"b1"`, `"b5"`)

		// The launcher does not know of this fault, so it looks like an election until the time is nearly up.
		l.Isolate(1, true)
		time.Sleep(3 * time.Second)
		_, out, _ = l.run(repl.Options{Output: "json"}, "t")
		wantTexts(t, "t", out, `"missing_companies":[1,5]`, `"b3"`)
	})
}

func TestListingsOfSpanningAllocations(t *testing.T) {
	slow.Thorough(t)
	withListings(t, func(t *testing.T, l *shellLauncher) {
		d := testcluster.Must[*message.Directory](t)(l.conn.Directory(t.Context()))
		a := testcluster.Must[message.Allocation](t)(l.conn.Malloc(t.Context(), d.Company(1).Capacity*9/2))
		home := a.Blocks[0].Company
		other := (home+1)%5 + 1 // it shares only the last owner of home
		pause := func(verb string, c message.CompanyID) {
			l.do(fmt.Sprintf("%[1]s %[2]d; %[1]s %[3]d; sleep 3s", verb, c-1, c%5))
		}
		pause("pause", home)
		l.lists(t, "json", "t company "+other.String(), 1, fmt.Sprintf(`"missing_companies":[%s]`, home))
		pause("resume", home)
		pause("pause", other)
		l.lists(t, "table", "t company "+home.String(), 0, a.Address.String(), "some leases are not shown")
		l.lists(t, "table", "d net", 1, a.Address.String()+" is not dumped", "3 allocations")
		pause("resume", other)
	})
}
