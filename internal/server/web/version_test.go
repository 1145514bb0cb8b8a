package web

import (
	"net/http"
	"testing"
)

func TestConditionsAcceptGenerations(t *testing.T) {
	const value, document = `"2199023255563"`, `"1a2b-2199023255563"`
	for _, row := range []struct {
		name, sent, current string
		want                verdict
	}{
		{"If-Match", `"2:11"`, value, proceed},
		{"If-Match", `2:11`, value, proceed},
		{"If-Match", `"7", W/"2:11"`, value, proceed},
		{"If-Match", `"1a2b-2:11"`, document, proceed},
		{"If-Match", `"2:1"`, value, matchFailed},
		{"If-Match", `"2:11"`, `"11"`, matchFailed},
		{"If-Match", `"2:11:0", ":", "-", ""`, value, matchFailed},
		{"If-None-Match", `"2:11"`, value, noneMatchFailed},
		{"If-None-Match", `"1:11"`, value, proceed},
	} {
		if got := parsePreconditions(http.Header{row.name: {row.sent}}).evaluate([]string{row.current}); got != row.want {
			t.Errorf("%s: %s with the ETag %s: verdict %d, want %d", row.name, row.sent, row.current, got, row.want)
		}
	}
}

func TestRequestsAcceptGenerations(t *testing.T) {
	const want = 2199023255563
	s, heap := newServer(t, nil)
	if w := ask(s, "GET", "/v1/documents/todo/a/watch?rev=2:11&timeout=1ms", ""); w.Code != http.StatusOK || heap.last(t, 1).seen[0].Rev != want {
		t.Errorf("rev=2:11: %d %s", w.Code, w.Body)
	}
	w := ask(s, "POST", "/v1/transactions", `{"if":[{"table":"t","key":"k","version":"2:11"}],"do":[{"malloc":{"size":1}}]}`)
	if w.Code != http.StatusOK || heap.transaction.If[0].Version != want {
		t.Errorf("%d %s; conditions %+v", w.Code, w.Body, heap.transaction.If)
	}
	if w := ask(s, "POST", "/v1/memory/"+first+"/cas", `{"old":"2:11","new":1}`); w.Code != http.StatusBadRequest {
		t.Errorf("a word of memory is not a version: %d %s", w.Code, w.Body)
	}
}
