package integration_test

import (
	"bytes"
	"context"
	"fmt"
	"testing"
	"time"

	"dmalloc/client"
	"dmalloc/client/locks"
	"dmalloc/internal/testing/testcluster"
	"dmalloc/message"
)

// tokenOrder checks that every lock token exceeds all earlier ones.
type tokenOrder struct{ last uint64 }

func (o *tokenOrder) take(ctx context.Context, t *testing.T, h *client.Conn) {
	t.Helper()
	for range 5 {
		token := ok(h.AcquireLock(ctx, "leader", locks.Options{TTL: time.Hour}))(t).Token
		if token <= o.last {
			t.Fatalf("token %s follows %s", message.IndexText(token), message.IndexText(o.last))
		}
		o.last = token
		check(t, h.ReleaseLock(ctx, "leader", token))
	}
}

// backupOfGeneration2 returns the backup of a cluster that was restored twice, and the tokens that it has issued since.
func backupOfGeneration2(ctx context.Context, t *testing.T, keys int) (*bytes.Buffer, *tokenOrder) {
	h, tokens := testcluster.New(t, 1).Dial(0), new(tokenOrder)
	makeTable(ctx, t, h, "t")
	for i := range keys {
		check(t, tableStore(h.Heap, "t").put(ctx, fmt.Sprint("k", i)))
	}
	for range 2 {
		ok(h.Restore(ctx, ok(h.Snap(ctx, ""))(t).ID))(t)
		tokens.take(ctx, t, h)
	}
	var file bytes.Buffer
	ok(h.SaveSnapshot(ctx, &file, ok(h.Snap(ctx, ""))(t).ID, "", func(string) {}))(t)
	tokens.take(ctx, t, h)
	return &file, tokens
}

func TestTokensGrowInAClusterBuiltFromABackup(t *testing.T) {
	for _, keys := range []int{0, 10} {
		t.Run(fmt.Sprint(keys, " keys"), func(t *testing.T) {
			testcluster.Run(t, func(t *testing.T) {
				ctx := t.Context()
				file, tokens := backupOfGeneration2(ctx, t, keys)
				h := testcluster.New(t, 1).Dial(0)
				id := ok(h.LoadSnapshot(ctx, file, func(string) {}))(t).ID
				for range 3 {
					ok(h.Restore(ctx, id))(t)
					tokens.take(ctx, t, h)
				}
			})
		})
	}
}
