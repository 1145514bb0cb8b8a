package integration_test

import (
	"bytes"
	"context"
	"encoding/json"
	"math/rand/v2"
	"testing"
	"time"

	"dmalloc/client"
	"dmalloc/internal/testing/testcluster"
	"dmalloc/message"
)

// A snapshot has the tables as they were, including tables that were dropped since, and chunked values.
func TestTablesInSnapshot(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := testcluster.New(t, 3)
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		heap := c.Heap()
		for name, x := range map[string][2]string{"accounts": {"text", `"int"`}, "files": {"content", `"bytes"`}} {
			testcluster.Must[message.Table](t)(heap.MakeTable(ctx, message.Table{Name: name, Key: x[0], Types: []json.RawMessage{json.RawMessage(x[1])}}))
		}
		for _, key := range []string{"alice", "bob", "carol"} {
			testcluster.Must[client.TableRow](t)(heap.TablePut(ctx, "accounts", key, []byte("7"), client.AnyVersion))
		}
		large := make([]byte, 3<<20)
		_, _ = rand.NewChaCha8([32]byte{1}).Read(large)
		file := testcluster.Must[client.TableRow](t)(heap.TableLoad(ctx, "files", "", bytes.NewReader(large), client.AnyVersion))

		s := testcluster.Must[client.CreatedSnapshot](t)(heap.Snap(ctx, ""))
		testcluster.Must[client.TableRow](t)(heap.TablePut(ctx, "accounts", "alice", []byte("8"), client.AnyVersion))
		if err := heap.TableRemove(ctx, "accounts", "bob", client.AnyVersion); err != nil {
			t.Fatal(err)
		}
		if err := heap.DropTable(ctx, "files"); err != nil {
			t.Fatal(err)
		}

		then := client.WithPast(ctx, testcluster.Must[*client.Past](t)(heap.Past(ctx, s.ID)))
		if row := testcluster.Must[client.TableRow](t)(heap.TableGet(then, "accounts", "alice")); string(row.Value) != "7" || row.Version == 0 {
			t.Errorf("alice had %s at version %d", row.Value, row.Version)
		}
		if rows, next, err := heap.TableList(then, "accounts", "b", 1); err != nil || len(rows) != 1 || rows[0].Key != "bob" || next != "carol" {
			t.Errorf("%v, next %s, %v", rows, next, err)
		}
		var got bytes.Buffer
		if _, err := heap.TableSave(then, "files", file.Key, &got); err != nil || !bytes.Equal(got.Bytes(), large) {
			t.Errorf("the file has %d bytes, %v", got.Len(), err)
		}
		if _, err := heap.TablePut(then, "accounts", "alice", []byte("9"), client.AnyVersion); message.CodeOf(err) != message.InvalidArgument {
			t.Errorf("the snapshot was changed: %v", err)
		}
		if _, err := heap.TableGet(ctx, "files", file.Key); message.CodeOf(err) != message.Missing {
			t.Errorf("the table is gone, and has %v", err)
		}
	})
}
