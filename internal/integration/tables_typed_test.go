package integration_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"dmalloc/client"
	"dmalloc/internal/testing/testcluster"
	"dmalloc/message"
)

type account struct {
	Owner   string `json:"owner"`
	Balance int    `json:"balance"`
}

type link struct {
	Name string           `json:"name"`
	Next client.Ref[link] `json:"next"`
}

// Go values round-trip through tables, also in transactions. References link one object to the next.
func TestTypedTables(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := testcluster.New(t, 3)
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		a, b := c.Nodes[0].Heap(), c.Nodes[1].Heap()
		for _, x := range []message.Table{
			{Name: "accounts", Key: "text", Types: []json.RawMessage{[]byte(`{"owner":"text","balance":"int"}`)}},
			{Name: "steps", Key: "job:text,step:int", Types: []json.RawMessage{[]byte(`"text"`)}},
			{Name: "links", Key: "content", Types: []json.RawMessage{[]byte(`{"name":"text","next":"ref links?"}`)}},
			{Name: "files", Key: "content", Types: []json.RawMessage{[]byte(`"bytes"`)}},
		} {
			if _, err := a.MakeTable(ctx, x); err != nil {
				t.Fatal(err)
			}
		}
		accounts := client.TableOf[string, account](a, "accounts")
		for _, name := range []string{"alice", "bob"} {
			if err := accounts.Put(ctx, name, account{name, 100}); err != nil {
				t.Fatal(err)
			}
		}
		errPoor := errors.New("poor")
		var wg sync.WaitGroup
		for range 4 {
			wg.Go(func() {
				for range 5 {
					err := a.Atomically(ctx, func(tx *client.Tx) error {
						from, err := accounts.Get(tx, "alice")
						if err != nil || from.Balance < 5 {
							return errors.Join(err, errPoor)
						}
						to, err := accounts.Get(tx, "bob")
						if err != nil {
							return err
						}
						from.Balance, to.Balance = from.Balance-5, to.Balance+5
						return errors.Join(accounts.Put(tx, "alice", from), accounts.Put(tx, "bob", to))
					})
					if err != nil {
						t.Error(err)
					}
				}
			})
		}
		wg.Wait()
		if x, err := client.TableOf[string, account](b, "accounts").Get(ctx, "bob"); err != nil || x != (account{"bob", 200}) {
			t.Errorf("%v, %v", x, err)
		}

		type at struct {
			Job  string
			Step int32
		}
		steps := client.TableOf[at, string](b, "steps")
		for _, k := range []at{{"b", 1}, {"a", 10}, {"a", -2}, {"a", 3}} {
			if err := steps.Put(ctx, k, "x"); err != nil {
				t.Fatal(err)
			}
		}
		if err := steps.Remove(ctx, at{"a", 3}); err != nil {
			t.Error(err)
		}
		var got []at
		for k, err := range steps.Keys(ctx, at{Job: "a", Step: -100}) {
			if err != nil {
				t.Fatal(err)
			}
			got = append(got, k)
		}
		if want := "[{a -2} {a 10} {b 1}]"; fmt.Sprint(got) != want {
			t.Errorf("%v, not %s", got, want)
		}

		links := client.ContentOf[link](a, "links", 0)
		var last client.Ref[link]
		for _, name := range []string{"c", "b", "a"} {
			var err error
			if last, err = links.Put(ctx, &link{name, last}); err != nil {
				t.Fatal(err)
			}
		}
		there, err := client.ContentOf[link](b, "links", 0).Ref(last.String())
		if err != nil {
			t.Fatal(err)
		}
		names := ""
		for r := there; !r.IsZero(); {
			x, err := r.Get(ctx)
			if err != nil {
				t.Fatal(err)
			}
			if again, err := r.Get(ctx); again != x {
				t.Errorf("another object, %v", err) // A1
			}
			names, r = names+x.Name, x.Next
		}
		if names != "abc" {
			t.Errorf("the list has %q", names)
		}

		large := strings.Repeat("all work and no play ", 100_000)
		row, err := a.TableLoad(ctx, "files", "", strings.NewReader(large), client.AnyVersion)
		if err != nil || row.Size != uint64(len(large)) {
			t.Fatalf("%+v, %v", row, err)
		}
		var back strings.Builder
		if _, err := b.TableSave(ctx, "files", row.Key, &back); err != nil || back.String() != large {
			t.Errorf("%d bytes came back, %v", back.Len(), err)
		}
		if err := b.TableRemove(ctx, "files", row.Key, client.AnyVersion); err != nil {
			t.Error(err)
		}
		if n, err := a.TableTidy(ctx, "files"); err != nil || n != 0 {
			t.Errorf("%d pieces were left, %v", n, err)
		}
	})
}
