package integration_test

import (
	"encoding/json"
	"fmt"
	"testing"
	"time"

	"dmalloc/client/tables"
	"dmalloc/internal/testing/testcluster"
	"dmalloc/message"
)

// Removed keys give their space back also after a restore, and the remaining keys do not change.
func TestRemovedKeysReleaseTheirSpace(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := testcluster.Start(t, testcluster.Config{Nodes: 1})
		h, ctx := c.Dial(0), t.Context()
		check := func(_ any, err error) {
			t.Helper()
			if err != nil {
				t.Fatal(err)
			}
		}
		expectCompact := func(when string) {
			t.Helper()
			time.Sleep(3 * time.Second)
			all, err := h.Companies(ctx)
			check(all, err)
			if x := all[1]; x.Used >= x.Stored*3/2 {
				t.Fatalf("%s, the company uses %d bytes to store %d", when, x.Used, x.Stored)
			}
		}
		list := func() string {
			rows, _, err := h.TableList(ctx, "sessions", "", 100)
			check(rows, err)
			return string(message.JSON(rows))
		}
		var puts []tables.Put
		for i := range 600 {
			puts = append(puts, tables.Put{Key: fmt.Sprintf("%t/%d", i%10 == 0, i), Value: fmt.Appendf(nil, `"%01000d"`, i)})
		}
		check(h.MakeTable(ctx, message.Table{Name: "sessions", Key: "text", Types: []json.RawMessage{[]byte(`"text"`)}}))
		check(h.TablePutBatch(ctx, "sessions", puts))
		check(h.TableRemovePrefix(ctx, "sessions", "false/"))
		snapshot, err := h.Snap(ctx, "")
		check(snapshot, err)
		before := list()
		expectCompact("after the removal")
		if list() != before {
			t.Error("compaction has changed values or versions")
		}
		check(h.Restore(ctx, snapshot.ID))
		expectCompact("after the restore")
	})
}
