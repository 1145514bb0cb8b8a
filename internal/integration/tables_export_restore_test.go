package integration_test

import (
	"encoding/json"
	"strings"
	"sync"
	"testing"

	"dmalloc/client"
	"dmalloc/internal/testing/testcluster"
	"dmalloc/message"
)

// A table with this name exists before and after the restore, so the export must not call it missing.
func TestExportOfATableThatARestoreReplaces(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c, ctx := testcluster.New(t, 1), t.Context()
		admin := c.Dial(0)
		create := func(key string) {
			ok(admin.MakeTable(ctx, message.Table{Name: "t", Key: "text", Types: []json.RawMessage{[]byte(`"int"`)}}))(t)
			ok(admin.TablePut(ctx, "t", key, []byte("1"), client.AnyVersion))(t)
		}
		create("saved")
		s := ok(admin.Snap(ctx, ""))(t)
		check(t, admin.DropTable(ctx, "t"))
		create("later")
		exporter, restore := c.Dial(0), sync.OnceFunc(func() { ok(admin.Restore(ctx, s.ID))(t) })
		exporter.SetTrace(func(e client.Event) {
			if e.Message != nil && e.Message.Op == message.SCAN {
				restore()
			}
		})
		var file strings.Builder
		if _, err := exporter.ExportTable(ctx, "t", &file, client.ExportOptions{}); err != nil || !strings.Contains(file.String(), "saved") {
			t.Errorf("exported %q: %v", file.String(), err)
		}
	})
}
