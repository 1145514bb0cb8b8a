package integration_test

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"dmalloc/client"
	"dmalloc/internal/testing/slow"
	"dmalloc/internal/testing/testcluster"
	"dmalloc/message"
	"dmalloc/repl"
)

// These tests check BYNAME1: a request by name reaches the allocation of that name, or fails.

// ledger is the content of the allocation that takes the place of the named one.
var ledger = bytes.Repeat([]byte("L"), 64)

// replace frees the allocation at a, and gives its address to a new one that has no name and contains ledger.
func (c *nameTest) replace(conn *client.Conn, a message.Addr) {
	c.t.Helper()
	check(c.t, conn.Free(c.ctx, a))
	next := ok(conn.Idempotent(message.ClientID{0xff, byte(a >> 8), byte(a)}).Malloc(c.ctx, uint64(len(ledger))))(c.t)
	if next.Address != a {
		c.t.Errorf("the next allocation is at %s, want the freed address %s", next.Address, a)
	}
	ok(conn.WriteAt(c.ctx, ledger, a))(c.t)
}

func (c *nameTest) expectContent(a message.Addr, want []byte) {
	c.t.Helper()
	got := make([]byte, len(want))
	check(c.t, c.Dial(2).ReadAt(c.ctx, got, a))
	if !bytes.Equal(got, want) {
		c.t.Errorf("%s contains %.80q, want %.80q", a, got, want)
	}
}

// afterLookup calls f once, as soon as a company has told a client that a name is live.
func afterLookup(h *client.Heap, f func()) (called *atomic.Bool) {
	called = new(atomic.Bool)
	h.SetTrace(func(e client.Event) {
		m := e.Message
		saysLive := m != nil && m.Op == message.OK && bytes.Equal(m.Data, []byte{byte(message.TagLive)})
		if saysLive && !called.Swap(true) {
			f()
		}
	})
	return called
}

func TestRequestsByNameSpareTheNextAllocation(t *testing.T) {
	requests := []string{
		"GET /v1/memory/x",
		"GET /v1/memory/x?size=8",
		"PUT /v1/memory/x hello",
		`POST /v1/memory/x/add {"delta":1}`,
		`POST /v1/memory/x/cas {"old":"5497853135693827148","new":1}`,
		`POST /v1/leases {"address":"x","mode":"w"}`,
		`POST /v1/batch/read {"reads":[{"address":"x+8","size":8}]}`,
		`POST /v1/batch/write {"writes":[{"address":"x+8","value":"hello"}]}`,
		`POST /v1/batch/free {"frees":[{"address":"x"}]}`,
		`POST /v1/transactions {"do":[{"write":{"address":"x+8","value":"hello"}}]}`,
		`POST /v1/transactions {"do":[{"free":{"address":"x"}}]}`,
		`POST /v1/transactions {"if":[{"address":"x","value":"LLLL"}]}`,
		`POST /v1/jobs {"job":"sha256","addresses":["x"]}`,
		"DELETE /v1/allocations/x",
	}
	testcluster.Run(t, func(t *testing.T) {
		c := newNameTest(t)
		other := c.Dial(1)
		for i, request := range requests {
			for j, headers := range [][]string{nil, {fmt.Sprint("Idempotency-Key: k", i)}} {
				takesKey := !strings.HasPrefix(request, "GET") && !strings.Contains(request, "/jobs") &&
					!strings.Contains(request, "/leases") && !strings.Contains(request, "/read")
				if headers != nil && !takesKey {
					continue
				}

				a := c.malloc(byte(2*i+j+1), "x")
				replaced := afterLookup(c.heap, func() { c.replace(other, a) })
				reply := c.Send(0, request, headers...).Body.String()
				c.heap.SetTrace(nil)

				if !replaced.Load() || !strings.Contains(reply, `"not_allocated"`) {
					t.Errorf("%s %q returned %q, want not_allocated (the name was freed: %v)", request, headers, reply, replaced.Load())
				}
				c.expectContent(a, ledger)
			}
		}
	})
}

func TestRenamingByNameSparesTheNextAllocation(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := newNameTest(t)
		a, other := c.malloc(1, "x"), c.Dial(1)
		afterLookup(c.heap, func() { c.replace(other, a) })
		if w := c.Send(0, `PUT /v1/names/y {"address":"x"}`); w.Code != http.StatusConflict {
			t.Errorf("naming x again returned %d %s, want 409", w.Code, w.Body)
		}
		c.resolves("y", 0)
	})
}

func TestSlowUploadByName(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := newNameTest(t)
		a := c.malloc(1, "upload")

		body, upload := io.Pipe()
		request := ok(http.NewRequest("PUT", "http://"+c.Nodes[0].Status().HTTP+"/v1/memory/upload", body))(t)
		request.ContentLength = 64
		go func() {
			_, _ = upload.Write(make([]byte, 10)) // an error shows in the response
			time.Sleep(time.Second)
			c.replace(c.Dial(1), a)
			_, _ = upload.Write(make([]byte, 54))
			_ = upload.Close()
		}()

		response := ok(c.HTTPClient().Do(request))(t)
		defer response.Body.Close()
		if response.StatusCode != http.StatusNotFound {
			t.Errorf("the upload to a freed name returned %s, want 404", response.Status)
		}
		c.expectContent(a, ledger)
	})
}

// A retry gets the address that the first attempt found. It must repeat that attempt's answer, and write nothing else.
func TestKeyedRetryByName(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := newNameTest(t)
		applied, unsent := c.malloc(1, "applied"), c.malloc(2, "unsent")
		const write = "PUT /v1/memory/applied hello"
		first := c.Send(0, write, "Idempotency-Key: a").Body.String()
		key := message.ClientID{3}
		ok(c.heap.Idempotent(key).Named(c.ctx, "unsent"))(t)

		c.replace(c.Dial(1), applied)
		c.replace(c.Dial(1), unsent)

		if again := c.Send(1, write, "Idempotency-Key: a").Body.String(); again != first {
			t.Errorf("the retry returned %s, want the first answer, %s", again, first)
		}
		retry, ctx := c.Nodes[1].Heap().Idempotent(key), client.WithRestoreFence(c.ctx)
		_, err := retry.WriteAt(ctx, []byte("hello"), ok(retry.Named(ctx, "unsent"))(t))
		c.expect(message.NotAllocated, err)
		c.expectContent(applied, ledger)
		c.expectContent(unsent, ledger)
	})
}

func TestOffsetStaysInTheLabeledAllocation(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := newNameTest(t, testcluster.Companies(1))
		hole, neighbor := c.malloc(1, ""), c.malloc(2, "")
		check(t, c.heap.Free(c.ctx, hole))
		for _, change := range []string{`{"write":{"address":"new+64","value":"hello"}}`, `{"free":{"address":"new+64"}}`} {
			request := `POST /v1/transactions {"do":[{"malloc":{"size":64,"as":"new"}},` + change + `]}`
			if reply := c.Send(0, request).Body.String(); !strings.Contains(reply, "is beyond the end") {
				t.Errorf("%s returned %s, want a refusal of the offset", request, reply)
			}
		}
		c.expectContent(neighbor, make([]byte, 8))
		c.allocated(neighbor)
	})
}

func TestLeaseHolderChecksNames(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := newNameTest(t, writeBack)
		a := c.malloc(1, "x")

		ok(c.heap.Lease(c.ctx, a, "w", 20*time.Second))(t)
		slow := client.WithRestoreFence(c.ctx)
		ok(c.heap.Named(slow, "x"))(t)
		if w := ok(c.heap.Write(slow, []byte("hello"), a))(t); !w.WriteBack {
			t.Errorf("a write by name under a lease went to the log, want it cached")
		}

		c.replace(c.Dial(1), a)
		ok(c.heap.Lease(c.ctx, a, "w", 20*time.Second))(t)
		check(t, c.heap.ReadAt(c.ctx, make([]byte, 8), a)) // fills the cache

		c.expect(message.NotAllocated, c.heap.ReadAt(slow, make([]byte, 8), a))
		_, err := c.heap.Write(slow, []byte("hello"), a)
		c.expect(message.NotAllocated, err)
		c.expectContent(a, ledger)
	})
}

// The client has the block list of the successor, so nothing would lead its requests to the company that knows the name.
func TestSpanningAllocationByName(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := newNameTest(t)
		old := allocateSpanning(t, c.heap)
		check(t, c.heap.Name(c.ctx, "x", old.Address))
		tail := old.Address + message.Addr(old.Size) - 64
		slow := client.WithRestoreFence(c.ctx)
		ok(c.heap.Named(slow, "x"))(t)
		ok(c.heap.WriteAt(slow, []byte("hello"), tail))(t)

		check(t, c.heap.Free(c.ctx, old.Address))
		if next := allocateSpanning(t, c.heap); next.Address != old.Address {
			t.Fatalf("the next allocation is at %s, want the freed address %s", next.Address, old.Address)
		}

		for name, access := range map[string]func() error{
			"read": func() error { return c.heap.ReadAt(slow, make([]byte, 8), tail) },
			"write": func() error {
				_, err := c.heap.WriteAt(slow, []byte("hello"), tail)
				return err
			},
			"batch": func() error {
				return c.heap.WriteBatch(slow, []client.Range{{Address: tail, Data: []byte("hello")}})
			},
			"transaction": func() error {
				return c.heap.Atomically(slow, func(tx *client.Tx) error { return tx.Store(tail, 1) })
			},
		} {
			ok(c.heap.WriteAt(c.ctx, ledger, tail))(t) // caches the block list
			if err := access(); message.CodeOf(err) != message.NotAllocated {
				t.Errorf("the %s by name returned %v, want not_allocated", name, err)
			}
			c.expectContent(tail, ledger)
		}
	})
}

// Each command of the shell has its own lookups, and the commit comes later.
func TestSessionByName(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := newNameTest(t)
		a := c.malloc(1, "x")
		session := ok(c.heap.Begin(c.ctx))(t)
		command := client.WithRestoreFence(c.ctx)
		check(t, session.WriteAt(command, []byte("hello"), ok(c.heap.Named(command, "x"))(t)))

		c.replace(c.Dial(1), a)
		_, err := session.Commit(c.ctx)
		c.expect(message.NotAllocated, err)
		c.expectContent(a, ledger)
	})
}

// A batch has the most names that HTTP allows, and only the element of the freed one fails.
func TestBatchOfManyNames(t *testing.T) {
	slow.Thorough(t)
	testcluster.Run(t, func(t *testing.T) {
		c := newNameTest(t)
		ctx := client.WithRestoreFence(c.ctx)
		writes := make([]client.Range, 1000)
		for i := range writes {
			name := fmt.Sprint("block", i)
			ok(c.heap.MallocNamed(c.ctx, 64, name))(t)
			writes[i] = client.Range{Address: ok(c.heap.Named(ctx, name))(t) + 8, Data: []byte(name)}
		}
		const ended = 500
		check(t, c.heap.Unname(c.ctx, fmt.Sprint("block", ended)))

		err := c.heap.WriteBatch(ctx, writes)
		for i := range writes {
			if failed := client.ErrorAt(err, i); (failed != nil) != (i == ended) {
				t.Errorf("element %d returned %v, want only element %d to fail", i, failed, ended)
			}
		}
		c.expectContent(writes[ended].Address, make([]byte, 8))
		c.expectContent(writes[ended+1].Address, writes[ended+1].Data)
	})
}

func TestOffsetStaysInTheNamedAllocation(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := newNameTest(t)
		a, neighbor := c.malloc(1, "x"), c.malloc(2, "")
		if neighbor != a+64 {
			t.Fatalf("the second allocation is at %s, want %s", neighbor, a+64)
		}
		for _, request := range []string{
			`POST /v1/batch/write {"writes":[{"address":"x+64","value":"hello"}]}`,
			`POST /v1/transactions {"do":[{"write":{"address":"x+64","value":"hello"}}]}`,
		} {
			if reply := c.Send(0, request).Body.String(); !strings.Contains(reply, "x+64 is beyond the end") {
				t.Errorf("%s returned %s, want a refusal of the offset", request, reply)
			}
		}
		for command, want := range map[string]int{"w x+64 5 hello": 1, "f x+64": 1, "w x+59 5 hello": 0, "t x+64": 0} {
			var out bytes.Buffer
			options := repl.Options{Heap: c.heap, Commands: []string{command}, Out: &out, Err: &out, Timeout: time.Minute}
			if status := repl.Run(c.ctx, options); status != want {
				t.Errorf("`%s` has the exit status %d, want %d: %s", command, status, want, &out)
			}
		}
		c.expectContent(neighbor, make([]byte, 8))
	})
}

// A program may keep one context for several operations. What it has done to a name itself must not make its later calls fail.
func TestOwnChangesEndTheChecks(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := newNameTest(t)
		ctx := client.WithRestoreFence(c.ctx)
		write := func(ctx context.Context, a message.Addr) { ok(c.heap.WriteAt(ctx, ledger, a))(t) }

		a := c.malloc(1, "unnamed")
		ok(c.heap.Named(ctx, "unnamed"))(t)
		check(t, c.heap.Unname(ctx, "unnamed"))
		write(ctx, a)

		b := c.malloc(2, "freed")
		check(t, c.heap.Free(ctx, ok(c.heap.Named(ctx, "freed"))(t)))
		if next := ok(c.Dial(0).Idempotent(message.ClientID{3}).Malloc(ctx, 64))(t); next.Address != b {
			t.Fatalf("the next allocation is at %s, want the freed address %s", next.Address, b)
		}
		write(ctx, b)
	})
}
