package integration_test

import (
	"bytes"
	"context"
	"io"
	"strings"
	"testing"
	"time"

	"dmalloc/client"
	"dmalloc/internal/testing/testcluster"
	"dmalloc/message"
	"dmalloc/repl"
)

// handleUses are the ways to reach the 8 bytes at a, in the allocation that starts at start.
var handleUses = map[string]func(ctx context.Context, h *client.Heap, start, a message.Addr) error{
	"read": func(ctx context.Context, h *client.Heap, _, a message.Addr) error {
		return h.ReadAt(ctx, make([]byte, 8), a)
	},
	"write": func(ctx context.Context, h *client.Heap, _, a message.Addr) error {
		_, err := h.WriteAt(ctx, []byte("intruder"), a)
		return err
	},
	"add": func(ctx context.Context, h *client.Heap, _, a message.Addr) error {
		_, err := h.FetchAdd(ctx, a, 1)
		return err
	},
	"batch read": func(ctx context.Context, h *client.Heap, _, a message.Addr) error {
		return h.ReadBatch(ctx, []client.Range{{Address: a, Data: make([]byte, 8)}})
	},
	"batch write": func(ctx context.Context, h *client.Heap, _, a message.Addr) error {
		return h.WriteBatch(ctx, []client.Range{{Address: a, Data: []byte("intruder")}})
	},
	"transaction": func(ctx context.Context, h *client.Heap, _, a message.Addr) error {
		_, _, err := h.Transact(ctx, client.Transaction{Do: []client.TxChange{{Kind: client.TxWrite, Address: a, Data: []byte("intruder")}}})
		return err
	},
	"lookup": func(ctx context.Context, h *client.Heap, _, a message.Addr) error {
		_, err := h.Lookup(ctx, a)
		return err
	},
	"name": func(ctx context.Context, h *client.Heap, start, _ message.Addr) error {
		return h.Name(ctx, "intruder", start)
	},
}

// wantStale checks that no use of the handle stale reaches its successor, whose last word must stay zero.
func wantStale(t *testing.T, h *client.Heap, stale message.Handle, successor message.Allocation) {
	t.Helper()
	if successor.Address != stale.Address {
		t.Fatalf("%s was not reused: the next allocation is at %s", stale.Address, successor.Address)
	}
	ctx := ok(client.WithHandles(t.Context(), stale))(t)
	last := stale.Address + message.Addr(stale.Size-8)
	for name, use := range handleUses {
		if err := use(ctx, h, stale.Address, last); message.CodeOf(err) != message.NotAllocated {
			t.Errorf("%s through a stale handle: got %v, want not_allocated", name, err)
		}
	}
	if _, err := h.Release(ctx, last); message.CodeOf(err) != message.NotAllocated {
		t.Errorf("release through a stale handle: got %v, want not_allocated", err)
	}
	if err := h.Free(ctx, stale.Address); message.CodeOf(err) != message.AlreadyFree {
		t.Errorf("free through a stale handle: got %v, want already_free", err)
	}

	word := make([]byte, 8)
	check(t, h.ReadAt(ok(client.WithHandles(t.Context(), successor.Handle))(t), word, last))
	if !bytes.Equal(word, make([]byte, 8)) {
		t.Errorf("the successor's last word is %q", word)
	}
}

func TestHandleReachesOnlyItsAllocation(t *testing.T) {
	for kind, size := range map[string]uint64{"plain": 64, "spanning": 3 << 19} {
		testcluster.Subtest(t, kind, func(t *testing.T) {
			c := testcluster.New(t, 1, testcluster.Companies(2), func(s *message.Settings) { s.Memory = 2 << 20 })
			h, other := c.Dial(0).Heap, c.Dial(0).Heap
			x := ok(h.Malloc(t.Context(), size))(t)
			if found := ok(other.Lookup(t.Context(), x.Address))(t); found.Handle != x.Handle || (len(x.Blocks) > 1) != (kind == "spanning") {
				t.Fatalf("Malloc has returned %+v, and Lookup %+v", x, found)
			}
			ctx := ok(client.WithHandles(t.Context(), x.Handle))(t)
			for name, use := range handleUses {
				if err := use(ctx, h, x.Address, x.Address+message.Addr(size-8)); err != nil {
					t.Errorf("%s through a valid handle: %v", name, err)
				}
			}

			check(t, other.Free(t.Context(), x.Address))
			wantStale(t, h, x.Handle, ok(other.Malloc(t.Context(), size))(t))
		})
	}
}

// The holder of a lease serves requests from its cache, which knows no serials.
func TestHandleUnderALease(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		h, ctx := testcluster.New(t, 1, writeBack).Dial(0).Heap, t.Context()
		stale := ok(h.Malloc(ctx, 64))(t)
		check(t, h.Free(ctx, stale.Address))
		x := ok(h.Malloc(ctx, 64))(t)
		ok(h.Lease(ctx, x.Address, "w", 30*time.Second))(t)
		check(t, h.ReadAt(ctx, make([]byte, 64), x.Address)) // fills the cache

		absorbed := false
		h.SetTrace(func(e client.Event) {
			absorbed = absorbed || (e.Message != nil && e.Message.Op == message.OK && e.Message.Flags&message.WriteBack != 0)
		})
		ok(h.WriteAt(ok(client.WithHandles(ctx, x.Handle))(t), []byte("mine"), x.Address))(t)
		h.SetTrace(nil)
		if !absorbed {
			t.Error("a write through a valid handle has bypassed the cache")
		}
		wantStale(t, h, stale.Handle, x)
	})
}

func TestHandleReleasesOnlyItsLease(t *testing.T) {
	for kind, size := range map[string]uint64{"plain": 64, "spanning": 3 << 19} {
		testcluster.Subtest(t, kind, func(t *testing.T) {
			c := testcluster.New(t, 1, testcluster.Companies(2), func(s *message.Settings) { s.Memory = 2 << 20 })
			h, ctx := c.Dial(0).Heap, t.Context()
			stale := ok(h.Malloc(ctx, size))(t)
			check(t, h.Free(ctx, stale.Address))
			x := ok(h.Malloc(ctx, size))(t)
			last := stale.Address + message.Addr(size-1)
			lease := ok(h.Lease(ctx, last, "w", 30*time.Second))(t)

			_, err := h.Release(ok(client.WithHandles(ctx, stale.Handle))(t), last)
			wantCode(t, "a release through the stale handle", err, message.NotAllocated)
			if got := ok(h.Release(ok(client.WithHandles(ctx, x.Handle))(t), last))(t); got.Token != lease.Token {
				t.Errorf("the valid handle has released %+v, want %+v", got, lease)
			}
		})
	}
}

func TestHandlesOfPreallocatedBlocks(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := testcluster.New(t, 1, func(s *message.Settings) { s.Runs = 64 })
		for _, h := range []*client.Heap{c.Heap(), c.Dial(0).Heap} {
			sharing := map[uint64]int{} // only the blocks of a run share a serial
			for range 100 {
				x := ok(h.Malloc(t.Context(), 32))(t)
				ok(h.WriteAt(ok(client.WithHandles(t.Context(), x.Handle))(t), []byte("mine"), x.Address))(t)
				sharing[x.Handle.Serial]++
			}
			if len(sharing) == 100 || sharing[0] != 0 {
				t.Errorf("no block came from a run, or one has no serial: %v", sharing)
			}
		}
	})
}

func TestHandlesAcrossARestore(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		h, ctx := testcluster.New(t, 1).Dial(0).Heap, t.Context()
		kept := ok(h.Malloc(ctx, 64))(t)
		snapshot := ok(h.Snap(ctx, ""))(t)
		check(t, h.Free(ctx, kept.Address))
		later := ok(h.Malloc(ctx, 64))(t)
		ok(h.Restore(ctx, snapshot.ID))(t)
		wantStale(t, h, later.Handle, kept)
	})
}

func TestShellLastAddressReachesOnlyItsAllocation(t *testing.T) {
	for name, script := range map[string]string{
		"free":     "m 64\nf 0x500000001000\npause\n",
		"abort":    "begin\nm 64\nabort\npause\n",
		"listing":  "m 64\nt\nf 0x500000001000\npause\n",
		"dump":     "m 64\nd _\nf 0x500000001000\npause\n",
		"restore":  "pause\nsnap\nf theirs\nm 64\nsnap restore last --yes\n",
		"snapshot": "m 64\nsnap\nf _\npause\nsnap t last\n",
	} {
		testcluster.Subtest(t, name, func(t *testing.T) {
			l := newShellLauncher(t, 1, testcluster.Companies(1))
			// The script waits at the line "pause" while another client allocates, because the shell's own `m` would move `_`.
			before, after, _ := strings.Cut(script, "pause\n")
			said := l.runScriptWithPause(before, after+"who _\nw _ 8 intruder\nf _\n", func() {
				x := ok(l.conn.MallocNamed(t.Context(), 64, "theirs"))(t)
				ok(l.conn.WriteAt(t.Context(), []byte("precious"), x.Address))(t)
			})
			wantText(t, script, said, "no longer exists", " allocated ")
			wantText(t, "the other client's block", l.do("r theirs 8"), "precious")
		})
	}
}

// runScriptWithPause is runScript that calls pause when the shell has run the first part, and asks for the second.
func (l *shellLauncher) runScriptWithPause(first, second string, pause func()) string {
	in := io.MultiReader(strings.NewReader(first), pauseReader(pause), strings.NewReader(second))
	_, out, said := l.run(repl.Options{In: in, Timeout: time.Minute})
	return out + said
}

// pauseReader is an empty reader that calls a function.
type pauseReader func()

func (pause pauseReader) Read([]byte) (int, error) {
	pause()
	return 0, io.EOF
}
