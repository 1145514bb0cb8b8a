package integration_test

import (
	"fmt"
	"net/http"
	"strings"
	"sync"
	"testing"

	"dmalloc/internal/testing/testcluster"
	"dmalloc/internal/testing/testcluster/fixture"
	"dmalloc/message"
)

// conditionalWrites creates a table and two namespaces, and returns a write for each route and pager. %d is the value.
func conditionalWrites(t *testing.T, a *testcluster.API) []string {
	a.Do(t, `PUT /v1/tables/t {"keys":"text","type":"int"}`, "PUT /v1/namespaces/logged {}", `PUT /v1/namespaces/live {"pager":"live"}`)
	return []string{
		"PUT /v1/tables/t/k %d",
		`PUT /v1/documents/logged/a [{"n":%d}]`,
		`PUT /v1/documents/live/a [{"n":%d}]`,
		`PATCH /v1/documents/logged/b {"changes":[["+",0,{"n":%d}]]}`,
		`PATCH /v1/documents/live/b {"changes":[["+",0,{"n":%d}]]}`,
	}
}

// A condition that holds for every version lets all concurrent writers succeed. A repetition gets the first outcome, even if the
// condition has a different result by then.
func TestConcurrentConditionalWriters(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		const writers = 8
		a := testcluster.NewAPI(t, 3, testcluster.Companies(3))
		for _, write := range conditionalWrites(t, a) {
			path := strings.Fields(write)[1]
			for _, condition := range []string{"If-Match: *", `If-None-Match: "0"`} {
				send := func(i int) string {
					headers := []string{condition}
					if i%2 == 0 {
						headers = append(headers, fmt.Sprint("Idempotency-Key: ", condition, i))
					}
					w := a.Send(i%3, fmt.Sprintf(write, i), headers...)
					if w.Code != http.StatusOK {
						t.Errorf("%s with %q: %d %s", write, headers, w.Code, w.Body)
					}
					return w.Header().Get("Rev") + w.Header().Get("ETag")
				}
				a.Do(t, fmt.Sprintf(write, -1))
				tags := make([]string, writers)
				var wg sync.WaitGroup
				for i := range writers {
					wg.Go(func() { tags[i] = send(i) })
				}
				wg.Wait()
				a.Do(t, "DELETE "+path)
				for i := 0; i < writers; i += 2 {
					if again := send(i); strings.Split(again, `"`)[0] != strings.Split(tags[i], `"`)[0] || strings.Contains(path, "tables") && again != tags[i] {
						t.Errorf("%s with %s: first %s, then %s", write, condition, tags[i], again)
					}
				}
				if w := a.Send(0, "GET "+path); w.Code != http.StatusNotFound {
					t.Errorf("%s with %s: a repetition has created it again", write, condition)
				}
			}
			for i, condition := range []string{"If-Match: *", `If-Match: "0", "00"`} {
				for range 2 { // the second time it exists
					if w := a.Send(1, fmt.Sprintf(write, 7), condition, fmt.Sprint("Idempotency-Key: absent", i)); w.Code != http.StatusPreconditionFailed {
						t.Errorf("%s with %s: %d %s", write, condition, w.Code, w.Body)
					}
					a.Do(t, fmt.Sprintf(write, 8))
				}
				a.Do(t, "DELETE "+path)
			}
		}
	})
}

// If-Match: * never brings back what a concurrent request has removed.
func TestIfMatchAnyIsAtomic(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		a := testcluster.NewAPI(t, 3, testcluster.Companies(3))
		for _, write := range conditionalWrites(t, a) {
			path := strings.Fields(write)[1]
			for range 5 {
				a.Do(t, fmt.Sprintf(write, -1))
				var wg sync.WaitGroup
				for i := range 6 {
					wg.Go(func() {
						if w := a.Send(i%3, fmt.Sprintf(write, i), "If-Match: *"); w.Code != http.StatusOK && w.Code != http.StatusPreconditionFailed {
							t.Errorf("%s: %d %s", write, w.Code, w.Body)
						}
					})
				}
				removed := a.Send(0, "DELETE "+path, "If-Match: *")
				wg.Wait()
				if w := a.Send(0, "GET "+path); removed.Code != http.StatusNoContent || w.Code != http.StatusNotFound {
					t.Errorf("%s: DELETE got %d, and then GET %d", write, removed.Code, w.Code)
				}
			}
		}
	})
}

func TestConditionsOnChunkedValues(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		a := testcluster.NewAPI(t, 3, testcluster.Companies(3))
		value := strings.Repeat("x", message.MaxValue+1)
		path := "/v1/tables/files/" + fixture.JSONField(t, a.Do(t, `PUT /v1/tables/files {"keys":"content","type":"bytes"}`, "POST /v1/tables/files "+value), "key")
		expect := func(condition string, want int) {
			t.Helper()
			if w := a.Send(0, "PUT "+path+" "+value, condition); w.Code != want {
				t.Errorf("%s: %d %s; want %d", condition, w.Code, w.Body, want)
			}
		}
		expect("If-None-Match: *", 412)
		expect(`If-Match: "98765"`, 412)
		expect("If-Match: *", 200)
		a.Do(t, "DELETE "+path)
		expect("If-Match: *", 412)
		expect("If-None-Match: *", 200)
		if got := a.Do(t, "GET "+path); got != value {
			t.Errorf("the value has %d bytes", len(got))
		}
	})
}
