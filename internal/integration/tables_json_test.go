package integration_test

import (
	"context"
	"encoding/json"
	"fmt"
	"testing"
	"time"

	"dmalloc/client"
	"dmalloc/internal/testing/testcluster"
	"dmalloc/message"
)

// A table's keys are spread over all companies, and are listed in order. Conditions, types and transactions work through any
// node.
func TestTables(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := testcluster.Smoke(t, 3)
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		a, b := c.Nodes[0].Heap(), c.Nodes[1].Heap()
		table := func(name, key, typ string) error {
			_, err := a.MakeTable(ctx, message.Table{Name: name, Key: key, Types: []json.RawMessage{json.RawMessage(typ)}})
			return err
		}
		put := func(key, value string, when uint64) error {
			_, err := b.TablePut(ctx, "accounts", key, []byte(value), when)
			return err
		}
		if err := table("accounts", "text", `{"owner":"text","balance":"int"}`); err != nil {
			t.Fatal(err)
		}
		for i := range 20 {
			if err := put(fmt.Sprintf("u%02d", i), fmt.Sprintf(`{"owner":"x","balance":%d}`, i), client.AnyVersion); err != nil {
				t.Fatal(err)
			}
		}
		rows, next, err := a.TableList(ctx, "accounts", "u05", 7)
		if err != nil || len(rows) != 7 || rows[0].Key != "u05" || rows[6].Key != "u11" || next != "u12" {
			t.Errorf("%v, %s, %v", rows, next, err)
		}
		got, err := a.TableGet(ctx, "accounts", "u07")
		if err != nil || string(got.Value) != `{"balance":7,"owner":"x"}` || got.Version == 0 {
			t.Errorf("%s, %v", got.Value, err)
		}
		const value = `{"owner":"x","balance":1}`
		for _, x := range []struct {
			what string
			want message.Code
			do   func() error
		}{
			{"an older version", message.Conflict, func() error { return put("u07", value, got.Version-1) }},
			{"a key that is there", message.Conflict, func() error { return put("u07", value, client.NoVersion) }},
			{"another type", message.InvalidArgument, func() error { return put("u07", `{"owner":"x","balance":"1"}`, got.Version) }},
			{"the right version", message.Done, func() error { return put("u07", value, got.Version) }},
			{"another kind of key", message.Taken, func() error { return table("accounts", "int", `"int"`) }},
			{"a newer type", message.Done, func() error { return table("accounts", "text", `{"owner":"text","balance":"int","note":"text?"}`) }},
			{"a value of it", message.Done, func() error { return put("u08", `{"owner":"x","balance":1,"note":"new"}`, client.AnyVersion) }},
			{"no such key", message.Missing, func() error { return b.TableRemove(ctx, "accounts", "nobody", client.AnyVersion) }},
			{"a key that the transaction has put", message.Conflict, func() error {
				return b.Atomically(ctx, func(tx *client.Tx) error {
					_, err := b.TablePut(tx, "accounts", "new", []byte(value), client.AnyVersion)
					check(t, err)
					return b.TableRemove(tx, "accounts", "new", client.NoVersion)
				})
			}},
			{"a key", message.Done, func() error { return b.TableRemove(ctx, "accounts", "u09", client.AnyVersion) }},
			{"it is gone", message.Missing, func() error { _, err := a.TableGet(ctx, "accounts", "u09"); return err }},
		} {
			if err := x.do(); message.CodeOf(err) != x.want {
				t.Errorf("%s: %v", x.what, err)
			}
		}
		err = a.Atomically(ctx, func(tx *client.Tx) error {
			for _, key := range []string{"u11", "u12"} {
				if _, err := a.TablePut(tx, "accounts", key, []byte(`{"owner":"y","balance":0}`), client.AnyVersion); err != nil {
					return err
				}
			}
			rows, _, err := a.TableList(tx, "accounts", "", 100)
			if err != nil || len(rows) != 19 {
				t.Errorf("%d rows, %v", len(rows), err)
			}
			got, err := a.TableGet(tx, "accounts", "u11")
			if string(got.Value) != `{"balance":0,"owner":"y"}` {
				t.Errorf("a transaction reads %s", got.Value)
			}
			return err
		})
		if err != nil {
			t.Error(err)
		}
		if got, err := b.TableGet(ctx, "accounts", "u12"); err != nil || string(got.Value) != `{"balance":0,"owner":"y"}` {
			t.Errorf("%s, %v", got.Value, err)
		}
		if err := a.DropTable(ctx, "accounts"); err != nil {
			t.Fatal(err)
		}
		if err := put("late", value, client.AnyVersion); message.CodeOf(err) != message.Missing {
			t.Errorf("put into a table that is gone: %v", err)
		}
		if err := table("accounts", "text", `"int"`); err != nil {
			t.Fatal(err)
		}
		if rows, _, err := b.TableList(ctx, "accounts", "", 10); err != nil || len(rows) != 0 {
			t.Errorf("a new table has %d rows, %v", len(rows), err)
		}
	})
}
