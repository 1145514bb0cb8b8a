package integration_test

import (
	"bytes"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"

	"dmalloc/client"
	"dmalloc/internal/core/company"
	"dmalloc/internal/server/company/owner"
	"dmalloc/internal/server/service"
	"dmalloc/internal/testing/slow"
	"dmalloc/internal/testing/testcluster"
	"dmalloc/message"
)

// create allocates with the names from "n0" to before "n<count>", and returns them in alphabetical order.
func (c *nameTest) create(count int) []message.Name {
	c.t.Helper()
	all := make([]message.Name, count)
	var wg sync.WaitGroup
	const clients = 64
	for first := range clients {
		wg.Go(func() {
			for i := first; i < count; i += clients {
				x, err := c.Nodes[message.NodeID(i%3)].Heap().MallocNamed(c.ctx, 64, fmt.Sprint("n", i))
				if all[i] = (message.Name{Name: fmt.Sprint("n", i), Address: x.Address}); err != nil {
					c.t.Error(err)
					return
				}
			}
		})
	}
	wg.Wait()
	slices.SortFunc(all, func(a, b message.Name) int { return strings.Compare(a.Name, b.Name) })
	return all
}

func (c *nameTest) lists(want []message.Name) {
	c.t.Helper()
	if got := testcluster.Must[[]message.Name](c.t)(c.heap.Names(c.ctx)); !slices.Equal(got, want) {
		c.t.Fatalf("%d names are listed, which differ from the %d that were expected", len(got), len(want))
	}
}

func (c *nameTest) directory() *message.Directory {
	c.t.Helper()
	return testcluster.Must[*message.Directory](c.t)(c.heap.Decided(c.ctx))
}

// One cluster with more names than the directory lists, and than one page holds, goes through everything that uses names.
func TestMoreNamesThanTheDirectoryLists(t *testing.T) {
	slow.Thorough(t)
	testcluster.Run(t, func(t *testing.T) {
		c := newNameTest(t)
		all := c.create(message.MaxNameBatch + 100)
		c.lists(all)
		d := c.directory()
		if len(d.Names) != message.MaxListedNames || !d.MoreNames {
			t.Fatalf("the directory lists %d names, and MoreNames is %v", len(d.Names), d.MoreNames)
		}
		unlisted := slices.DeleteFunc(slices.Clone(all), func(n message.Name) bool { return d.NameOf(n.Address) != "" })
		freed, renamed, inTransaction := unlisted[0], unlisted[1], unlisted[2]
		c.resolves(freed.Name, freed.Address)
		if got := testcluster.Must[map[message.Addr]string](t)(c.heap.NamesOf(c.ctx, []message.Addr{freed.Address, freed.Address + 16})); len(got) != 1 || got[freed.Address] != freed.Name {
			t.Errorf("the names of the addresses are %v", got)
		}
		c.listsOverHTTP(all)

		snapshot := testcluster.Must[client.CreatedSnapshot](t)(c.heap.Snap(c.ctx, "")).ID
		testcluster.Must[uint64](t)(c.heap.WriteAt(c.ctx, []byte("new"), freed.Address))
		if w := c.Send(0, "GET /v1/snapshots/last/memory/"+freed.Name+"?size=3"); w.Code != http.StatusOK || w.Body.String() != "\x00\x00\x00" {
			t.Errorf("a read from the snapshot by name got %d %q", w.Code, w.Body)
		}
		past := client.WithPast(c.ctx, testcluster.Must[*client.Past](t)(c.heap.Past(c.ctx, snapshot)))
		if got := testcluster.Must[map[message.Addr]string](t)(c.heap.NamesOf(past, []message.Addr{freed.Address})); got[freed.Address] != freed.Name {
			t.Errorf("in the snapshot, the name of the address is %v", got)
		}
		if got := testcluster.Must[[]message.Name](t)(c.heap.Names(past)); !slices.Equal(got, all) {
			t.Errorf("the snapshot has %d names, want %d", len(got), len(all))
		}

		listed := c.directory().Names
		c.expect(message.Done, c.heap.Free(c.ctx, freed.Address))
		c.expect(message.Done, c.heap.Atomically(c.ctx, func(tx *client.Tx) error { return tx.Free(inTransaction.Address) }))
		c.expect(message.Done, c.heap.Unname(c.ctx, renamed.Name))
		c.expect(message.Done, c.heap.Name(c.ctx, freed.Name, renamed.Address)) // its entry may not have been purged yet
		c.resolves(freed.Name, renamed.Address)
		c.resolves(renamed.Name, 0)
		c.resolves(inTransaction.Name, 0)
		c.Wait("the purge of the ended tags", func() bool {
			ended := 0
			for _, n := range c.Nodes {
				for _, r := range testcluster.Private[*owner.Host](n).Replicas() {
					service.View(r, func(c *company.Company) { ended += len(c.EndedNames().Names) })
				}
			}
			return ended == 0
		})
		if !slices.Equal(c.directory().Names, listed) {
			t.Error("changes of unlisted names have changed the list")
		}

		var file bytes.Buffer
		testcluster.Must[client.SnapFile](t)(c.heap.SaveSnapshot(c.ctx, &file, snapshot, "", nil))
		testcluster.Must[client.Restored](t)(c.heap.Restore(c.ctx, snapshot))
		c.lists(all)
		c.resolves(freed.Name, freed.Address)
		_, err := c.heap.Idempotent(message.ClientID{2}).MallocNamed(c.ctx, 64, renamed.Name)
		c.expect(message.Taken, err)
		if !slices.Equal(c.directory().Names, listed) {
			t.Error("the restore has changed which names the directory lists")
		}

		other := newNameTest(t)
		testcluster.Must[client.SnapFile](t)(other.heap.LoadSnapshot(c.ctx, &file, nil))
		testcluster.Must[client.Restored](t)(other.heap.Restore(c.ctx, snapshot))
		other.lists(all)
	})
}

// listsOverHTTP checks that the names arrive whole, and in pages.
func (c *nameTest) listsOverHTTP(want []message.Name) {
	c.t.Helper()
	get := func(query string) (page struct {
		Names []message.Name
		Next  string
	}) {
		c.expect(message.Done, json.Unmarshal(c.Send(1, "GET /v1/names"+query).Body.Bytes(), &page))
		return page
	}
	if whole := get(""); !slices.Equal(whole.Names, want) || whole.Next != "" {
		c.t.Errorf("the response has %d names and next %q, want %d", len(whole.Names), whole.Next, len(want))
	}
	first := get("?limit=3000")
	rest := get("?limit=3000&from=" + first.Next)
	if len(first.Names) != 3000 || !slices.Equal(append(first.Names, rest.Names...), want) || rest.Next != "" {
		c.t.Errorf("the pages have %d and %d names, want %d in all", len(first.Names), len(rest.Names), len(want))
	}
}

// After a recovery, the directory loads the names of the survivor.
func TestNamesAfterRecovery(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := newNameTest(t)
		kept := c.malloc(1, "kept")
		c.resolves("kept", kept)
		// Every owner must have the name, because any of them may be the survivor.
		c.Wait("the name on all owners", func() bool {
			have := 0
			for _, n := range c.Nodes {
				service.View(testcluster.Private[*owner.Host](n).Replica(1), func(c *company.Company) { have += len(c.Names(kept, 1)) })
			}
			return have == len(c.Nodes)
		})
		c.Wait("the recovery", func() bool {
			d := c.directory()
			survivor := d.Company(1).Owners[0]
			return c.heap.RPC.Change(c.ctx, message.RECOVER, message.Move{Company: 1, Node: survivor.Node, From: survivor.Replica, Epoch: d.Epoch}) == nil
		})
		c.resolves("kept", kept)
		_, err := c.heap.Idempotent(message.ClientID{2}).MallocNamed(c.ctx, 64, "kept")
		c.expect(message.Taken, err)
		c.expect(message.Done, c.heap.Unname(c.ctx, "kept"))
		c.resolves("kept", 0)
	})
}

func TestOneOfManyRemovesAName(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := newNameTest(t)
		a := c.malloc(1, "lock")
		c.resolves("lock", a)
		var wg sync.WaitGroup
		var codes [12]message.Code
		for i := range codes {
			wg.Go(func() { codes[i] = message.CodeOf(c.Nodes[message.NodeID(i%3)].Heap().Unname(c.ctx, "lock")) })
		}
		wg.Wait()
		if others := slices.DeleteFunc(slices.Clone(codes[:]), func(c message.Code) bool { return c == message.NotAllocated }); !slices.Equal(others, []message.Code{message.Done}) {
			t.Errorf("the results are %v, want one success", codes)
		}
		c.resolves("lock", 0)
		c.purged("lock")
		c.allocated(a)
	})
}
