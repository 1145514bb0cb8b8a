package web

import (
	"slices"
	"strings"
	"testing"

	"dmalloc/internal/server/web/internal/input"
)

// takesHeapAddress recognizes the routes with a heap address in their path, query or body. Registers have numbers, not addresses.
func takesHeapAddress(rt Route) bool {
	if strings.Contains(rt.Name, "egister") {
		return false
	}
	return strings.Contains(rt.Path, "{addr}") ||
		slices.ContainsFunc(rt.Query, func(p Param) bool { return strings.Contains(p.About, "address") }) ||
		slices.ContainsFunc(rt.Body, func(f input.Field) bool { return strings.HasPrefix(f.Name, "addr") || f.Kind == input.Steps }) ||
		slices.ContainsFunc(rt.Body, func(f input.Field) bool { return f.Kind == input.Batch && f.Of.Fields[0].Kind == input.Address })
}

// A name gives the same response as its address, on every route that takes one.
func TestNamesStandForAddresses(t *testing.T) {
	requests := map[string]string{ // @ is the address
		"listAllocations": "/v1/allocations?from=@",
		"getAllocation":   "/v1/allocations/@",
		"free":            "/v1/allocations/@",
		"read":            "/v1/memory/@",
		"write":           "/v1/memory/@ x",
		"compareAndSwap":  `/v1/memory/@/cas {"old":0,"new":1}`,
		"fetchAdd":        `/v1/memory/@/add {"delta":1}`,
		"transact":        `/v1/transactions {"do":[{"write":{"address":"@","value":"x"}}]}`,
		"freeBatch":       `/v1/batch/free {"frees":[{"address":"@"}]}`,
		"writeBatch":      `/v1/batch/write {"writes":[{"address":"@","value":"x"}]}`,
		"readBatch":       `/v1/batch/read {"reads":[{"address":"@","size":1}]}`,
		"setName":         `/v1/names/other {"address":"@"}`,
		"lease":           `/v1/leases {"address":"@","mode":"r"}`,
		"release":         "/v1/leases/@",
		"sync":            `/v1/sync {"address":"@"}`,
		"runJob":          `/v1/jobs {"job":"sum","addresses":[1,"@","heap:@"]}`,
	}
	for _, rt := range routes() {
		if !takesHeapAddress(rt) || rt.Name == "readSnapshot" { // which uses the snapshot's names, not the present ones
			continue
		}
		if rt.Name == "makeBlock" { // which shares its path with routes for addresses, but takes only a name
			continue
		}
		if requests[rt.Name] == "" {
			t.Errorf("%s takes an address, and has no request in this test", rt.label())
			continue
		}
		var answers []string
		for _, word := range []string{first, "config", "nobody"} {
			s, h := newServer(t, nil)
			h.names["config"] = h.all[0].Address
			path, body, _ := strings.Cut(strings.ReplaceAll(requests[rt.Name], "@", word), " ")
			w := ask(s, rt.Method, path, body)
			succeeded := w.Code == rt.Status && !strings.Contains(w.Body.String(), `"error"`)
			if reachedHeap := succeeded || strings.Contains(w.Body.String(), "the stub refuses"); reachedHeap == (word == "nobody") {
				t.Errorf("%s with %s: %d %s", rt.label(), word, w.Code, w.Body)
			}
			answers = append(answers, w.Body.String())
		}
		if answers[0] != answers[1] || !strings.Contains(answers[2], "GET /v1/names") {
			t.Errorf("%s: with the address, its name and an unknown name: %q", rt.label(), answers)
		}
	}
}
