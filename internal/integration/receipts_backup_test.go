package integration_test

import (
	"bytes"
	"errors"
	"path/filepath"
	"testing"
	"time"

	"dmalloc/client"
	"dmalloc/internal/core/observe/health"
	"dmalloc/internal/core/snapshots/translog"
	"dmalloc/internal/server/snapshots/chunkstore"
	"dmalloc/internal/testing/testcluster"
)

// A backup has the root of its cluster's receipts, which no node of a new cluster can have the leaves for.
func TestReceiptsOfABackupAreNotMissing(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		ctx := t.Context()
		asked, _ := client.WithReceipts(ctx)
		old, c := testcluster.New(t, 1).Dial(0), testcluster.New(t, 3, testcluster.Companies(1))
		ok(old.Malloc(asked, 8))(t)
		var file bytes.Buffer
		ok(old.SaveSnapshot(ctx, &file, ok(old.Snap(ctx, ""))(t).ID, "", nil))(t)
		conn := c.Dial(0)
		ok(conn.Restore(ctx, ok(conn.LoadSnapshot(ctx, &file, nil))(t).ID))(t)
		expectComplete := func() {
			t.Helper()
			time.Sleep(10 * time.Second)
			if s := ok(conn.Status(ctx))(t); s.State != health.Healthy || len(c.Nodes[2].Status().Missing) > 0 {
				t.Errorf("the status is %q, and node 2 lacks %v", s.Verdict, c.Nodes[2].Status().Missing)
			}
		}
		expectComplete()

		// Older programs stored the edge of such a tree, perhaps in a generation that this cluster uses too.
		c.Stop(2)
		ok(conn.Malloc(asked, 8))(t)
		var foreign translog.Edge
		foreign.Append(translog.HashOf([]byte("a leaf of another cluster")))
		ledger := ok(chunkstore.OpenLedger(chunkstore.LedgerConfig{Dir: filepath.Join(c.Dir(2), "receipts")}))(t)
		check(t, errors.Join(ledger.Adopt(chunkstore.Tree{Company: 1, Generation: 1}, foreign), ledger.Sync(), ledger.Close()))
		c.Restart(2)
		expectComplete()
	})
}
