package integration_test

import (
	"context"
	"net/http"
	"strings"
	"testing"

	"dmalloc/client"
	"dmalloc/internal/core/stepping"
	"dmalloc/internal/testing/testcluster"
	"dmalloc/message"
)

// A caller that passes a key relies on it, so a change that cannot be deduplicated must not ignore it.
func TestChangesWithoutDeduplicationRefuseAKey(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		a := testcluster.NewAPI(t, 4, func(s *message.Settings) { s.Signed, s.RegisterReplicas = true, 4 })
		ctx, h := t.Context(), a.Heap()
		k := h.Idempotent(message.ClientID{1})
		errorOf := func(_ any, err error) error { return err }
		for name, err := range map[string]error{
			"RunJob":        errorOf(k.RunJob(ctx, message.JobRequest{Job: "sha256"})),
			"WriteRegister": errorOf(k.WriteRegister(ctx, 1, []byte("x"))),
			"Lock":          errorOf(k.Lock(ctx, "l", client.LockOptions{})),
			"Lead":          k.Lead(ctx, 1, 0),
			"Recover":       errorOf(k.Recover(ctx, 1, true)),
			"Failover":      errorOf(k.Failover(ctx, 0, func(context.Context) error { return nil })),
			"StepRaft":      errorOf(k.StepRaft(ctx, 1, stepping.Action{})),
			"Forgive":       errorOf(k.Forgive(ctx, 1)),
		} {
			if message.CodeOf(err) != message.InvalidArgument || !strings.Contains(err.Error(), "does not support idempotency keys") {
				t.Errorf("%s: %v", name, err)
			}
		}

		w := a.Send(0, `POST /write {"addr":1,"value":"x"}`, "Idempotency-Key: 7be1c04a")
		if w.Code != http.StatusBadRequest || !strings.Contains(w.Body.String(), "does not support idempotency keys") {
			t.Errorf("over HTTP: %d %s", w.Code, w.Body)
		}
		if _, err := h.ReadRegister(ctx, 1); message.CodeOf(err) != message.NotWritten {
			t.Errorf("the register after the refused writes: %v", err)
		}
	})
}
