package drill

import (
	"net/http"
	"net/http/httptest"
	"reflect"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

// statusByHost answers each request after a millisecond.
type statusByHost map[string]int

func (s statusByHost) RoundTrip(q *http.Request) (*http.Response, error) {
	time.Sleep(time.Millisecond)
	return &http.Response{StatusCode: s[q.URL.Host], Body: http.NoBody}, nil
}

func TestTrafficCountsChangesAndRepeats(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const route = "PUT /v1/names/{name}"
		counter := newTraffic(statusByHost{"a": 200, "b": 200, "down": 503, "full": 507}, []string{route})
		put := func(host, key string) {
			q := httptest.NewRequest(http.MethodPut, "http://"+host+"/v1/names/x", nil)
			q.Header.Set("Idempotency-Key", key)
			if _, err := counter.RoundTrip(q); err != nil {
				t.Error(err)
			}
		}
		put("down", "first")
		var wg sync.WaitGroup
		wg.Go(func() { put("a", "first") })
		put("a", "first")
		wg.Wait()
		put("a", "first")
		time.Sleep(time.Minute)
		put("b", "first")
		time.Sleep(time.Hour)
		put("full", "second")
		want := HTTPFigures{Requests: 6, Unanswered: 1, Changes: 2, OutOfMemory: 1, Routes: map[string]int{route: 5},
			Repeats: Repeats{Concurrent: 1, Soon: 1, Later: 1, OtherNode: 1, OldestMS: 60_001}}
		if !reflect.DeepEqual(counter.figures, want) {
			t.Errorf("got %+v, want %+v", counter.figures, want)
		}
		if len(counter.answers) != 1 {
			t.Errorf("old requests are still remembered: %v", counter.answers)
		}
	})
}
