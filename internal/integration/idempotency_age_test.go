package integration_test

import (
	"context"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"dmalloc/client"
	"dmalloc/internal/core/company"
	"dmalloc/internal/sys/wait"
	"dmalloc/internal/testing/slow"
	"dmalloc/internal/testing/testcluster"
	"dmalloc/message"
)

// Another client's keyed requests evict all results of the company. No retry may then be applied again.
func TestRetriesAfterEviction(t *testing.T) {
	slow.Thorough(t)
	testcluster.Run(t, func(t *testing.T) {
		api := testcluster.NewAPI(t, 1, testcluster.Companies(1))
		ctx, h := t.Context(), api.Dial(0)
		counter := ok(h.Malloc(ctx, 16))(t).Address
		add := func(want int, headers ...string) {
			t.Helper()
			if w := api.Send(0, fmt.Sprintf(`POST /v1/memory/%s/add {"delta":1}`, counter), headers...); w.Code != want {
				t.Errorf("%q: status %d, want %d: %s", headers, w.Code, want, w.Body)
			}
		}
		addInGo := func(ctx context.Context, a client.Attempt) error {
			_, err := h.IdempotentAttempt(message.ClientID{1}, a).FetchAdd(ctx, counter, 1)
			return err
		}
		add(http.StatusOK, "Idempotency-Key: plain")
		add(http.StatusOK, "Idempotency-Key: timed", "Idempotency-Age: 0")
		add(http.StatusOK, "Idempotency-Key: timed", "Idempotency-Age: 5e-05")
		check(t, addInGo(ctx, client.Attempt{Timed: true}))
		for _, age := range []string{"-1", "soon", "NaN", "", "1798761600"} {
			add(http.StatusBadRequest, "Idempotency-Key: invalid", "Idempotency-Age: "+age)
		}
		add(http.StatusBadRequest, "Idempotency-Age: 0")

		time.Sleep(10 * time.Second)
		const lanes = 1024
		check(t, wait.Each(make([]int, lanes), func(int) (err error) {
			for i := 0; i < company.MaxClients/lanes && err == nil; i++ {
				_, _, err = api.Heap().Transact(ctx, client.Transaction{Do: []client.TxChange{{Kind: client.TxAdd, Address: counter + 8, Delta: 1}}})
			}
			return err
		}))
		add(http.StatusConflict, "Idempotency-Key: plain")
		add(http.StatusConflict, "Idempotency-Key: timed", "Idempotency-Age: 0") // as `curl --retry` sends it
		add(http.StatusConflict, "Idempotency-Key: unknown", "Idempotency-Age: 3600")
		add(http.StatusConflict, "Idempotency-Key: timed", "Idempotency-Age: 3600")
		if err := addInGo(ctx, client.Attempt{Timed: true, Age: time.Hour}); message.CodeOf(err) != message.TooOld {
			t.Errorf("a late retry in Go: %v, want too_old", err)
		}
		if got := ok(h.FetchAdd(ctx, counter, 0))(t); got != 3 {
			t.Errorf("three requests have added %d", got)
		}
		add(http.StatusOK, "Idempotency-Key: new")
		add(http.StatusOK, "Idempotency-Key: new and timed", "Idempotency-Age: 0")
		metrics := api.Send(0, "GET /metrics").Body.String()
		if !strings.Contains(metrics, `retry_window_seconds{company="0"} 900`) || !strings.Contains(metrics, `retry_window_seconds{company="1"} `) ||
			strings.Contains(metrics, `retry_window_seconds{company="1"} 900`) {
			t.Error("the metrics must show that only company 1 has evicted results early")
		}
	})
}
