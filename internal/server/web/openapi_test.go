package web

import (
	"encoding/json"
	"strings"
	"testing"
)

// WEB4: the description has each route, its success and its parameters.
func TestDescriptionIsComplete(t *testing.T) {
	s, _ := newServer(t, nil)
	var doc struct {
		OpenAPI string
		Paths   map[string]map[string]struct {
			OperationID string
			Summary     string
			Responses   map[string]any
			Parameters  []struct{ Name, In string }
			RequestBody any
		}
	}
	if err := json.Unmarshal(ask(s, "GET", "/openapi.json", "").Body.Bytes(), &doc); err != nil {
		t.Fatal(err)
	}
	if doc.OpenAPI != "3.1.0" {
		t.Errorf("version %q", doc.OpenAPI)
	}
	operations, names := 0, map[string]bool{}
	for _, path := range doc.Paths {
		operations += len(path)
	}
	if operations != len(s.routes) {
		t.Errorf("%d operations for %d routes", operations, len(s.routes))
	}
	for _, rt := range s.routes {
		op, ok := doc.Paths[rt.Path][strings.ToLower(rt.Method)]
		if !ok {
			t.Errorf("%s is missing", rt.label())
			continue
		}
		if op.OperationID == "" || names[op.OperationID] || op.Summary == "" || len(op.Responses) < 2 {
			t.Errorf("%s: %+v", rt.label(), op)
		}
		names[op.OperationID] = true
		if (op.RequestBody != nil) != (rt.RawBody || rt.Body != nil) {
			t.Errorf("%s: body %v", rt.label(), op.RequestBody)
		}
		in := map[string]int{}
		for _, p := range op.Parameters {
			in[p.In]++
		}
		headers := 0
		for _, takes := range []bool{rt.Keyed, rt.Keyed, rt.Basis, rt.Ranged, rt.issuesReceipts()} {
			if takes {
				headers++
			}
		}
		if rt.Versioned {
			headers += 2
		}
		if in["path"] != strings.Count(rt.Path, "{") || in["query"] != len(rt.Query)+1 || in["header"] != headers {
			t.Errorf("%s: parameters %+v", rt.label(), op.Parameters)
		}
	}
}
