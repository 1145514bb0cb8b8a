package integration_test

import (
	"encoding/json"
	"testing"
	"time"

	"dmalloc/internal/testing/slow"
	"dmalloc/internal/testing/testcluster"
	"dmalloc/message"
)

// With the pager sim, the other side is a namespace of the same cluster behind a line that is slow and loses requests and answers. People who edit
// on both sides have each entry once. MIRROR1, MIRROR2
func TestSimulatedLine(t *testing.T) {
	slow.Skip(t)
	testcluster.Run(t, func(t *testing.T) {
		s := newSite(t, nil)
		// Half of all edits fail, and the pauses between tries grow to 15 s. This much virtual time covers 45 failures in a row.
		s.extraWait = 10 * time.Minute
		heap := s.Heap()
		for _, bad := range []string{`{"loss":"110%"}`, `{"loss":"0.1"}`, `{"loss":"NaN%"}`, `{"delay":"5"}`, `{"delay":"1h"}`, `{"namespace":"shop"}`, `{"namespace":"A B"}`, `{"speed":1}`} {
			if _, err := heap.MakeNamespace(t.Context(), "shop", message.Pager{Kind: "sim", Options: json.RawMessage(bad)}); message.CodeOf(err) != message.InvalidArgument {
				t.Errorf("%s: %v", bad, err)
			}
		}
		if _, err := heap.MakeNamespace(t.Context(), "shop", message.Pager{Kind: "sim", Options: json.RawMessage(`{"delay":"10ms","loss":"30%"}`)}); err != nil {
			t.Fatal(err)
		}
		s.add("shop/list", "milk")
		s.shows("shop-far/list", "milk")
		s.add("shop-far/list", "bread")
		s.shows("shop/list", "milk bread")
		for _, id := range []string{"a", "b", "c", "d", "e", "f"} {
			s.add("shop/list", id)
			s.add("shop-far/list", "far-"+id)
		}
		const all = "milk bread a b c d e f far-a far-b far-c far-d far-e far-f"
		s.shows("shop/list", all)
		s.shows("shop-far/list", all)
		s.waits("shop", 0)

		if _, err := heap.MakeNamespace(t.Context(), "shop", message.Pager{Kind: "sim", Options: json.RawMessage(`{"loss":"100%"}`)}); err != nil {
			t.Fatal(err)
		}
		s.add("shop/alone", "tea")
		s.waits("shop", 1)
		s.shows("shop-far/alone", "")
	})
}
