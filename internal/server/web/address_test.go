package web

import (
	"slices"
	"strings"
	"testing"
)

// takesHeapAddress recognizes the routes with a heap address in their path, query or body. Registers have numbers, not addresses.
func takesHeapAddress(rt route) bool {
	if strings.Contains(rt.name, "egister") {
		return false
	}
	return strings.Contains(rt.path, "{addr}") ||
		slices.ContainsFunc(rt.query, func(p param) bool { return strings.Contains(p.about, "address") }) ||
		slices.ContainsFunc(rt.body, func(f field) bool { return strings.HasPrefix(f.name, "addr") || f.kind == Steps }) ||
		slices.ContainsFunc(rt.body, func(f field) bool { return f.kind == Batch && f.of.fields[0].kind == Address })
}

// A name gives the same answer as its address, on every route that takes one.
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
		if !takesHeapAddress(rt) || rt.name == "readSnapshot" { // which uses the snapshot's names, not the present ones
			continue
		}
		if requests[rt.name] == "" {
			t.Errorf("%s takes an address, and has no request in this test", rt.label())
			continue
		}
		var answers []string
		for _, word := range []string{first, "config", "nobody"} {
			s, h := newServer(t, nil)
			h.names["config"] = h.all[0].Address
			path, body, _ := strings.Cut(strings.ReplaceAll(requests[rt.name], "@", word), " ")
			w := ask(s, rt.method, path, body)
			succeeded := w.Code == rt.status && !strings.Contains(w.Body.String(), `"error"`)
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
