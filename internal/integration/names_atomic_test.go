package integration_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"sync"
	"testing"
	"time"

	"dmalloc/client"
	"dmalloc/internal/testing/testcluster"
	"dmalloc/internal/testing/testcluster/fixture"
	"dmalloc/message"
)

// nameTest is a cluster of three nodes with helpers for tests of names.
type nameTest struct {
	*testcluster.API
	t    *testing.T
	ctx  context.Context //nolint:containedctx // it lives for one test
	heap *client.Heap
}

func newNameTest(t *testing.T, options ...testcluster.Option) *nameTest {
	h := testcluster.NewAPI(t, 3, options...)
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	t.Cleanup(cancel)
	return &nameTest{h, t, ctx, h.Nodes[0].Heap()}
}

func (c *nameTest) expect(want message.Code, err error) {
	c.t.Helper()
	if message.CodeOf(err) != want {
		c.t.Fatalf("got %v, want %s", err, want)
	}
}

// malloc allocates in company 1, which a new client chooses first, so that a freed address is reused at once. The name may be empty.
func (c *nameTest) malloc(key byte, name string) message.Addr {
	c.t.Helper()
	return testcluster.Must[message.Allocation](c.t)(c.Dial(0).Idempotent(message.ClientID{key}).MallocWith(c.ctx, 64, client.MallocOptions{Name: name})).Address
}

// resolves checks at every node that a name has an address, or none if want is 0.
func (c *nameTest) resolves(name string, want message.Addr) {
	c.t.Helper()
	for id, n := range c.Nodes {
		got, err := n.Heap().Named(c.ctx, name)
		if got != want || want == 0 && message.CodeOf(err) != message.NotAllocated {
			c.t.Fatalf("at node %s, %s resolves to %s (%v), want %s", id, name, got, err, want)
		}
		if listed := slices.Contains(testcluster.Must[[]message.Name](c.t)(n.Heap().Names(c.ctx)), message.Name{Name: name, Address: want}); listed != (want != 0) {
			c.t.Fatalf("at node %s, the list of names disagrees about %s", id, name)
		}
	}
}

func (c *nameTest) allocated(want ...message.Addr) {
	c.t.Helper()
	slices.Sort(want)
	if got := c.Allocated(c.ctx, c.Any()); !slices.Equal(got, want) {
		c.t.Fatalf("the allocations are %v, want %v", got, want)
	}
}

// request sends an HTTP request with an Idempotency-Key to a node, and returns the status and the address in the response.
func (c *nameTest) request(node message.NodeID, key, method, path, body string) (int, message.Addr) {
	c.t.Helper()
	w := c.Send(int(node), method+" "+path+" "+body, "Idempotency-Key: "+key)
	var response struct{ Address message.Addr }
	if w.Code == http.StatusCreated {
		c.expect(message.Done, json.Unmarshal(w.Body.Bytes(), &response))
	} else if w.Code >= 400 {
		c.t.Log(w.Body)
	}
	return w.Code, response.Address
}

func TestRepeatedNamedMallocOverHTTP(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := newNameTest(t)
		malloc := func(node message.NodeID, key string, want int) message.Addr {
			t.Helper()
			status, a := c.request(node, key, "POST", "/v1/malloc", `{"size":64,"name":"lock"}`)
			if status != want {
				t.Fatalf("the request with key %s got %d, want %d", key, status, want)
			}
			return a
		}
		lock := malloc(0, "winner", http.StatusCreated)
		malloc(0, "loser", http.StatusConflict)
		other := c.malloc(1, "") // at the address that the loser had for a moment
		malloc(1, "loser", http.StatusConflict)
		c.allocated(lock, other)

		c.expect(message.Done, c.heap.Free(c.ctx, lock))
		malloc(2, "loser", http.StatusConflict)
		if reused := c.malloc(2, ""); reused != lock {
			t.Fatalf("%s was not reused; the next allocation is at %s", lock, reused)
		}
		if again := malloc(1, "winner", http.StatusCreated); again != lock {
			t.Errorf("the repetition returned %s, want %s", again, lock)
		}
		c.resolves("lock", 0)
		c.allocated(lock, other)
	})
}

func TestRepeatedNamedMallocInGo(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := newNameTest(t)
		first := c.malloc(1, "config")
		if again := c.malloc(1, "config"); again != first {
			t.Errorf("the repetition returned %s, want %s", again, first)
		}
		for range 2 { // the name is free the second time
			_, err := c.heap.Idempotent(message.ClientID{2}).MallocNamed(c.ctx, 64, "config")
			c.expect(message.Taken, err)
			_ = c.heap.Unname(c.ctx, "config")
			c.resolves("config", 0)
		}
		c.allocated(first)
	})
}

func TestRepeatedFreeKeepsALaterName(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := newNameTest(t)
		for i, free := range []func(*client.Heap, message.Addr) error{
			func(h *client.Heap, a message.Addr) error { return h.Free(c.ctx, a) },
			func(h *client.Heap, a message.Addr) error {
				_, _, err := h.Transact(c.ctx, client.Transaction{Do: []client.TxChange{{Kind: client.TxFree, Address: a}}})
				return err
			},
		} {
			key, later := byte(10*i), fmt.Sprint("later", i)
			a := c.malloc(key+1, "first")
			c.expect(message.Done, free(c.heap.Idempotent(message.ClientID{key + 2}), a))
			c.resolves("first", 0)
			if reused := c.malloc(key+3, later); reused != a {
				t.Fatalf("%s was not reused; the next allocation is at %s", a, reused)
			}
			c.expect(message.Done, free(c.Nodes[1].Heap().Idempotent(message.ClientID{key + 2}), a))
			c.resolves(later, a)
		}
	})
}

func TestSlowFreeByNameKeepsTheNextAllocation(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := newNameTest(t)
		a := c.malloc(1, "first")
		slow := client.WithRestoreFence(c.ctx)
		testcluster.Must[message.Addr](t)(c.heap.Named(slow, "first"))
		c.Do(t, "DELETE /v1/allocations/first")
		if reused := c.malloc(2, "later"); reused != a {
			t.Fatalf("%s was not reused; the next allocation is at %s", a, reused)
		}
		c.expect(message.NotAllocated, c.heap.Free(slow, a))
		c.resolves("later", a)
	})
}

func TestNamesInTransactions(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := newNameTest(t)
		words := fixture.NewCounters(c.ctx, t, c.heap)
		slices.Sort(words)
		// The named block is in the transaction's only company, in its home company, and in another participant.
		for i, row := range []struct{ block, word message.Addr }{{c.malloc(1, ""), words[0]}, {c.malloc(2, ""), words[1]}, {words[2], words[0]}} {
			name := fmt.Sprint("block", i)
			c.expect(message.Done, c.heap.Name(c.ctx, name, row.block))
			epoch := testcluster.Must[*message.Directory](t)(c.heap.Decided(c.ctx)).Epoch
			_, _, err := c.Nodes[1].Heap().Transact(c.ctx, client.Transaction{
				If: []client.TxCheck{{Address: row.word, Data: []byte("other")}},
				Do: []client.TxChange{{Kind: client.TxFree, Address: row.block}}})
			if !errors.As(err, new(*client.FailedCheck)) {
				t.Fatalf("%s: got %v, want a failed check", name, err)
			}
			c.resolves(name, row.block)
			if now := testcluster.Must[*message.Directory](t)(c.heap.Decided(c.ctx)).Epoch; now != epoch {
				t.Errorf("%s: the aborted transaction changed the directory %d times", name, now-epoch)
			}
			c.expect(message.Done, c.Nodes[2].Heap().Atomically(c.ctx, func(tx *client.Tx) error {
				return errors.Join(tx.Add(row.word, 1), tx.Free(row.block))
			}))
			c.resolves(name, 0)
		}
	})
}

// Each allocation in this test is created with a name, so in every snapshot the names and the allocations must match.
func TestSnapshotsHaveTheNamesOfTheirInstant(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := newNameTest(t)
		busy, stop := context.WithCancel(c.ctx)
		var wg sync.WaitGroup
		defer wg.Wait()
		defer stop()
		for id, n := range c.Nodes {
			wg.Go(func() {
				for ; busy.Err() == nil; time.Sleep(pace) {
					x, err := n.Heap().MallocNamed(c.ctx, 64, fmt.Sprint("lock", id%2))
					if err == nil {
						err = n.Heap().Free(c.ctx, x.Address)
					}
					if err != nil && message.CodeOf(err) != message.Taken {
						t.Errorf("node %s: %v", id, err)
						return
					}
				}
			})
		}
		for taken, withNames := 0, 0; taken < 12 || withNames == 0; taken++ {
			p := testcluster.Must[*client.Past](t)(c.heap.Past(c.ctx, testcluster.Must[client.CreatedSnapshot](t)(c.heap.Snap(c.ctx, "")).ID))
			var named, allocated []message.Addr
			for _, n := range p.Record.Names {
				named = append(named, n.Address)
			}
			for x, err := range p.Table(0) {
				c.expect(message.Done, err)
				allocated = append(allocated, x.Address)
			}
			if slices.Sort(named); !slices.Equal(named, allocated) {
				t.Fatalf("snapshot %d has the names %v and the allocations %v", taken, p.Record.Names, allocated)
			}
			withNames += len(named)
		}
	})
}

// Each request is repeated after its name has been given to another allocation.
func TestRepeatedRequestsByName(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := newNameTest(t)
		send := func(node message.NodeID, method, path, body string, want int) {
			c.t.Helper()
			if status, _ := c.request(node, "key", method, path, body); status != want {
				t.Fatalf("%s %s got %d, want %d", method, path, status, want)
			}
		}
		a := c.malloc(1, "")
		changes := func(node message.NodeID) {
			c.t.Helper()
			body := fmt.Sprintf(`{"address":"%s"}`, a)
			send(node, "PUT", "/v1/names/first", body, http.StatusOK)
			send(node, "DELETE", "/v1/names/first", "", http.StatusNoContent)
			send(node, "PUT", "/v1/names/second", body, http.StatusOK)
			send(node, "DELETE", "/v1/allocations/second", "", http.StatusNoContent)
		}
		changes(0)
		c.allocated()
		changes(1)
		first, second := c.malloc(2, "first"), c.malloc(3, "second")
		changes(2)
		c.resolves("first", first)
		c.resolves("second", second)
	})
}
