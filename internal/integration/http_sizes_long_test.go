//go:build long

package integration_test

import (
	"encoding/json"
	"net/http"
	"runtime"
	"strings"
	"testing"

	"dmalloc/internal/server/web"
)

// WEB3: within a route's limit, no oversized part of a body is parsed into a tree, which would take 50 times its size.
func TestNoRouteParsesAnOversizedValue(t *testing.T) {
	const size, factor = 3 << 20, 8
	shellTestAlone(t, func(t *testing.T, l *shellLauncher) { // alone, because it measures the allocations of the process
		s := newHTTPServer(t, l, web.Client{Heap: l.conn.Heap}, 0)
		l.do("ns add todo; ns add news custom; kv table t text any; kv table files content any")
		rows := append(httpGoodRequests(),
			httpGoodRequest{name: "importTable", method: "POST", path: "/v1/import/t", body: `{"key":"a","value":1}`},
			httpGoodRequest{name: "importTable", method: "POST", path: "/v1/import/new?create=true", body: `{"key":"a","value":1}`},
			httpGoodRequest{name: "importTable", method: "POST", path: "/v1/import/todo", body: `{"_id":"a","entries":[{"a":1}]}`},
			httpGoodRequest{name: "transact", method: "POST", path: "/v1/transactions", body: `{"do":[{"put":{"table":"t","key":"a","value":1}}]}`})
		limits, seen := map[string]int{}, map[string]bool{}
		for _, op := range web.Operations() {
			limits[op.ID] = int(min(op.MaxBody, size))
		}
		names := strings.NewReplacer("accounts", "t", "$token", "1", "$rev", "1")
		for _, row := range rows {
			var body any
			if _ = json.Unmarshal([]byte(names.Replace(row.body)), &body); row.method == http.MethodGet || limits[row.name] < size/8 {
				continue
			}
			httpHoles(body, "", "", func(before, after string) {
				if place := row.path + before; !seen[place] {
					seen[place] = true
					text := before + "[" + strings.Repeat(`{"":0},`, (limits[row.name]-1000)/7) + "0]" + after
					var start, end runtime.MemStats
					runtime.ReadMemStats(&start)
					w := s.ask(row.method, names.Replace(row.path), text)
					runtime.ReadMemStats(&end)
					if took := end.TotalAlloc - start.TotalAlloc; took > factor*size {
						t.Errorf("%s %s with %s[…] allocates %d MiB: %d %.200s", row.method, row.path, before, took>>20, w.Code, w.Body)
					}
				}
			})
		}
	})
}
