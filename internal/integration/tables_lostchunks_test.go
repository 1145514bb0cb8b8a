package integration_test

import (
	"bytes"
	"encoding/json"
	"io"
	"testing"

	"dmalloc/client"
	"dmalloc/internal/testing/testcluster"
	"dmalloc/message"
)

// A download stops at a restore, and an upload repairs a file that has lost a chunk.
func TestFilesAfterARollback(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		ctx, h := t.Context(), testcluster.New(t, 1, testcluster.Companies(1)).Dial(0)
		testcluster.Must[message.Table](t)(h.MakeTable(ctx, message.Table{Name: "f", Key: "content", Types: []json.RawMessage{[]byte(`"bytes"`)}}))
		row, file := testcluster.Must[client.TableRow](t), make([]byte, message.MaxValue+1)
		lose := message.New(message.CHANGE)
		h.SetTrace(func(e client.Event) {
			if m := e.Message; m != nil && m.Op == message.CHANGE && len(m.Data) > message.MaxValue {
				items, _ := message.ParseItems(m.Data)
				lose.Data = message.AppendItem(nil, &message.Item{Kind: message.DropKey, Key: items[len(items)-1].Key})
			}
		})
		key := row(h.TableLoad(ctx, "f", "", bytes.NewReader(file), client.AnyVersion)).Key
		h.SetTrace(nil)

		id := testcluster.Must[client.Snapped](t)(h.Snap(ctx, "")).ID
		restore := func(client.TableRow) { testcluster.Must[client.Restored](t)(h.Restore(ctx, id)) }
		if _, err := h.TableSend(ctx, "f", key, restore, io.Discard); message.CodeOf(err) != message.TooOld {
			t.Errorf("a download across a restore returned %v", err)
		}

		testcluster.Must[*message.Message](t)(h.Forward(ctx, 1, lose))
		if _, err := h.TableSave(ctx, "f", key, io.Discard); message.CodeOf(err) != message.Missing {
			t.Fatalf("a download without a chunk returned %v", err)
		}
		row(h.TableLoad(ctx, "f", "", bytes.NewReader(file), client.AnyVersion))
		row(h.TableSave(ctx, "f", key, io.Discard))
	})
}
