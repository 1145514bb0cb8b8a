package integration_test

import (
	"context"
	"errors"
	"testing"

	"dmalloc/client"
	"dmalloc/internal/testing/testcluster"
	"dmalloc/message"
)

func wordAt(ctx context.Context, t *testing.T, h *client.Conn, a message.Addr) byte {
	t.Helper()
	var word [8]byte
	check(t, h.ReadAt(ctx, word[:], a))
	return word[0]
}

func wantCode(t *testing.T, what string, err error, code message.Code) {
	t.Helper()
	if message.CodeOf(err) != code {
		t.Errorf("%s: got %v, want %s", what, err, code)
	}
}

// The heap's memory methods take part in the transaction of their context: their changes show inside it, and outside only
// after it has committed.
func TestMemoryJoinsTransaction(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := startCluster(t, 2, 64<<20)
		ctx, h := c.ctx, c.dial()
		a, freed := ok(h.Malloc(ctx, 8))(t).Address, ok(h.Malloc(ctx, 8))(t).Address
		for _, result := range []error{errors.New("abort"), nil} {
			var made message.Addr
			var leaked context.Context
			err := h.Atomically(ctx, func(tx *client.Tx) error {
				derived, cancel := context.WithCancel(tx)
				defer cancel()
				leaked = context.WithoutCancel(derived)
				ok(h.WriteAt(derived, []byte{5}, a))(t)
				if old := ok(h.FetchAdd(derived, a, 2))(t); old != 5 {
					t.Errorf("FetchAdd found %d, want 5", old)
				}
				for _, want := range []bool{true, false} {
					if was, swapped, err := h.CompareAndSwap(derived, a, 7, 9); err != nil || swapped != want || (was == 7) != want {
						t.Errorf("CompareAndSwap found %d, swapped: %t, %v", was, swapped, err)
					}
				}
				made = ok(h.Malloc(derived, 100))(t).Address
				ok(h.WriteAt(derived, []byte{1}, made))(t)
				check(t, h.Free(derived, freed))
				if inside, outside := wordAt(derived, t, h, a), wordAt(ctx, t, h, a); inside != 9 || outside != 0 {
					t.Errorf("the word is %d inside the transaction and %d outside", inside, outside)
				}
				_, err := c.dial().WriteAt(tx, []byte{1}, a)
				wantCode(t, "a write through another client", err, message.InvalidArgument)
				return result
			})
			if !errors.Is(err, result) {
				t.Fatal(err)
			}
			_, noMade := h.Lookup(ctx, made)
			_, noFreed := h.Lookup(ctx, freed)
			if committed, word := result == nil, wordAt(ctx, t, h, a); (word == 9) != committed || (noMade == nil) != committed || (noFreed != nil) != committed {
				t.Errorf("committed: %t; the word is %d, the new block: %v, the freed block: %v", committed, word, noMade, noFreed)
			}
			_, err = h.WriteAt(leaked, []byte{1}, a)
			wantCode(t, "a write after the transaction", err, message.InvalidArgument)
		}
	})
}

// A read through the heap is validated at commit like one through the Tx.
func TestJoinedReadIsValidated(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := startCluster(t, 2, 64<<20)
		ctx, h := c.ctx, c.dial()
		a, b := ok(h.Malloc(ctx, 8))(t).Address, ok(h.Malloc(ctx, 8))(t).Address
		s := ok(h.Begin(ctx))(t)
		tx := ok(s.Tx(ctx))(t)
		ok(h.WriteAt(tx, []byte{wordAt(tx, t, h, a) + 1}, b))(t)
		check(t, s.Add(tx, b, 1)) // a session accepts its own transaction as the context
		made := ok(h.Malloc(tx, 8))(t).Address
		ok(h.WriteAt(ctx, []byte{3}, a))(t)
		_, err := s.Commit(tx)
		wantCode(t, "the commit", err, message.Conflict)
		if _, err := h.Lookup(ctx, made); err == nil || wordAt(ctx, t, h, b) != 0 {
			t.Error("the failed transaction has left changes")
		}
		_, err = h.WriteAt(tx, []byte{1}, b)
		wantCode(t, "a write after the session", err, message.InvalidArgument)
	})
}

// Under WithPast, reads see the snapshot, also inside a transaction that copies from it.
func TestMemoryReadsSnapshot(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := startCluster(t, 2, 64<<20)
		ctx, h := c.ctx, c.dial()
		old := ok(h.MallocNamed(ctx, 8, "old"))(t).Address
		ok(h.WriteAt(ctx, []byte{1}, old))(t)
		past := ok(h.Past(ctx, ok(h.Snap(ctx, ""))(t).ID))(t)
		ok(h.WriteAt(ctx, []byte{2}, old))(t)
		check(t, h.Unname(ctx, "old"))
		newer := ok(h.Malloc(ctx, 8))(t).Address

		then := client.WithPast(ctx, past)
		if word := wordAt(then, t, h, ok(h.Named(then, "old"))(t)); word != 1 {
			t.Errorf("the snapshot has %d, want 1", word)
		}
		if all := ok(h.Table(then, 0, 10))(t); len(all) != 1 || all[0].Address != old {
			t.Errorf("the snapshot lists %v", all)
		}
		_, err := h.Lookup(then, newer)
		wantCode(t, "a later allocation", err, message.NotAllocated)
		check(t, h.Atomically(ctx, func(tx *client.Tx) error {
			return tx.WriteAt([]byte{wordAt(client.WithPast(tx, past), t, h, old)}, newer)
		}))
		if word := wordAt(ctx, t, h, newer); word != 1 {
			t.Errorf("the transaction copied %d, want 1", word)
		}
	})
}
