package integration_test

import (
	"net/http"
	"strings"
	"testing"

	"dmalloc/internal/testing/testcluster"
	"dmalloc/internal/testing/testcluster/fixture"
)

// The directory keeps a keyed request's lookups across a restore, but what they found may belong to somebody else afterwards.
func TestKeyedLookupsEndWithARestore(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		a := testcluster.NewAPI(t, 3, testcluster.Companies(3))
		const key = "Idempotency-Key: k"
		snapshot := fixture.JSONField(t, a.Do(t, `POST /v1/snapshots {}`), "id")
		address := fixture.JSONField(t, a.Do(t, `PUT /v1/tables/t {"keys":"text","type":"int"}`, `POST /v1/malloc {"size":64,"name":"a"}`), "address")
		affected := [][]string{
			{"PUT /v1/memory/a AAAA", key},
			{"PUT /v1/memory/" + address + " BBBB", key, "Content-Range: bytes 4-7/64"},
			{`POST /v1/transactions {"do":[{"add":{"address":"a","delta":1}}]}`, key},
			{`POST /v1/transactions {"do":[{"put":{"table":"t","key":"b","value":1}}]}`, key},
			{"PUT /v1/tables/t/a 1", key},
			{"DELETE /v1/allocations/a", key},
			{`POST /write {"addr":7,"value":"first"}`, key},
		}
		unaffected := [][]string{
			{`PUT /v1/tables/u {"keys":"text","type":"int"}`, key},
			{"POST /v1/snapshots/" + snapshot + "/restore", key},
		}
		first := map[string]string{}
		for _, r := range append(affected, unaffected...) {
			w := a.Send(0, r[0], r[1:]...)
			if first[r[0]] = fixture.Outcome(w); w.Code >= http.StatusMultipleChoices {
				t.Fatalf("%s: %d %s", r[0], w.Code, w.Body)
			}
		}
		// Each company gets an allocation, so that one of them has the old address.
		for i := 0; a.Send(0, "GET /v1/memory/"+address).Code != http.StatusOK; i++ {
			if a.Do(t, `POST /v1/malloc {"size":64}`); i == 20 {
				t.Fatalf("%s was not reused", address)
			}
		}
		a.Do(t, "PUT /v1/memory/"+address+" not yours")
		state := func() string {
			return a.Do(t, "GET /v1/allocations") + fixture.Outcome(a.Send(0, "GET /v1/memory/"+address))
		}
		before := state()
		for node := range len(a.Nodes) {
			for _, r := range affected {
				if w := a.Send(node, r[0], r[1:]...); fixture.Outcome(w) != "409 too_old" || !strings.Contains(w.Body.String(), "restored") {
					t.Errorf("%s, repeated at node %d: %d %s", r[0], node, w.Code, w.Body)
				}
			}
			for _, r := range unaffected {
				if w := a.Send(node, r[0], r[1:]...); fixture.Outcome(w) != first[r[0]] {
					t.Errorf("%s, repeated at node %d: %d %s; the first outcome was %s", r[0], node, w.Code, w.Body, first[r[0]])
				}
			}
		}
		if after := state(); after != before {
			t.Errorf("repetitions changed the restored heap from\n%q\nto\n%q", before, after)
		}
		a.Do(t, `PUT /v1/tables/t {"keys":"text","type":"int"}`, `PUT /v1/names/a {"address":"`+address+`"}`)
		for _, r := range affected {
			if w := a.Send(1, r[0], append(r[2:], "Idempotency-Key: new")...); w.Code >= http.StatusMultipleChoices {
				t.Errorf("%s with a new key: %d %s", r[0], w.Code, w.Body)
			}
		}
	})
}
