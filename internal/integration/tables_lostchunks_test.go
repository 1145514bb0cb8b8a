package integration_test

import (
	"bytes"
	"crypto/sha256"
	"encoding/json"
	"fmt"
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

		id := testcluster.Must[client.CreatedSnapshot](t)(h.Snap(ctx, "")).ID
		restore := func(client.TableRow) { testcluster.Must[client.Restored](t)(h.Restore(ctx, id)) }
		if _, err := h.TableSend(ctx, "f", key, restore, io.Discard); message.CodeOf(err) != message.TooOld {
			t.Errorf("a download across a restore returned %v", err)
		}

		h.SetTrace(func(e client.Event) {
			if m := e.Message; m != nil && len(m.Data) == message.MaxValue {
				t.Error("a duplicate upload downloaded a chunk")
			}
		})
		before := row(h.TableLoad(ctx, "f", "", bytes.NewReader(file), client.AnyVersion))
		if row(h.TableLoad(ctx, "f", "", bytes.NewReader(file), client.AnyVersion)).Version != before.Version {
			t.Error("a duplicate upload replaced a complete file")
		}
		h.SetTrace(nil)

		testcluster.Must[*message.Message](t)(h.RPC.Forward(ctx, 1, lose))
		if _, err := h.TableSave(ctx, "f", key, io.Discard); message.CodeOf(err) != message.Missing {
			t.Fatalf("a download without a chunk returned %v", err)
		}
		row(h.TableLoad(ctx, "f", "", bytes.NewReader(file), client.AnyVersion))
		row(h.TableSave(ctx, "f", key, io.Discard))
	})
}

// A keyed upload finds that its value exists, and another client removes that before the upload has read its version.
func TestDuplicateUploadRacesWithARemoval(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := testcluster.New(t, 1, testcluster.Companies(1))
		ctx, h, other, row := t.Context(), c.Dial(0), c.Dial(0), testcluster.Must[client.TableRow](t)
		testcluster.Must[message.Table](t)(h.MakeTable(ctx, message.Table{Name: "f", Key: "content", Types: []json.RawMessage{[]byte(`"bytes"`)}}))
		load := func(id byte) client.TableRow {
			return row(h.IdempotentAttempt(message.ClientID{id}, client.Attempt{}).TableLoad(ctx, "f", "", bytes.NewReader([]byte("x")), client.AnyVersion))
		}
		old := load(1)
		remove := func() {
			if err := other.TableRemove(ctx, "f", old.Key, client.AnyVersion); err != nil {
				t.Error(err)
			}
		}
		h.SetTrace(func(e client.Event) {
			if e.Message != nil && e.Message.Status == message.Conflict {
				remove()
			}
		})
		first := load(2)
		h.SetTrace(nil)
		remove()
		if again := load(2); first.Version <= old.Version || again.Version != first.Version {
			t.Errorf("after version %d, the upload returned %d and its repetition %d", old.Version, first.Version, again.Version)
		}
		if _, err := h.TableSave(ctx, "f", old.Key, io.Discard); message.CodeOf(err) != message.Missing {
			t.Errorf("a download after the repetition returned %v", err)
		}
	})
}

// Another client removes a file, with its chunks, before its upload has checked them for the last time.
func TestUploadSucceedsIfItsFileIsRemovedAtOnce(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := testcluster.New(t, 1, testcluster.Companies(1))
		ctx, h, other, file := t.Context(), c.Dial(0), c.Dial(0), make([]byte, message.MaxValue+1)
		testcluster.Must[message.Table](t)(h.MakeTable(ctx, message.Table{Name: "f", Key: "content", Types: []json.RawMessage{[]byte(`"bytes"`)}}))
		key, removed := fmt.Sprintf("%x", sha256.Sum256(file)), false
		h.SetTrace(func(e client.Event) {
			if e.Message != nil {
				removed = removed || other.TableRemove(ctx, "f", key, client.AnyVersion) == nil
			}
		})
		if _, err := h.TableLoad(ctx, "f", key, bytes.NewReader(file), client.AnyVersion); err != nil || !removed {
			t.Errorf("the upload returned %v; removed: %t", err, removed)
		}
	})
}
