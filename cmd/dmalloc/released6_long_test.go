//go:build long

package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"dmalloc/client"
	"dmalloc/client/copy"
)

func TestFormat6DataDirectory(t *testing.T) {
	t.Parallel()
	l := startFormat6(t)
	ctx, heap := t.Context(), l.dial(0)
	l.must("kv get new-stock later")
	if r, err := heap.ReadRegister(ctx, 2); err != nil || string(r.Value) != "later" {
		t.Errorf("register 2 has %q (error %v)", r.Value, err)
	}
	l.must("reg w 2 new register")
	expectFormat6Data(t, l)

	for _, g := range format6Generations {
		name := g.prefix + "-lock"
		expectDeadline(t, name, g.lockDeadline, func() (time.Duration, error) {
			held, err := heap.GetLock(ctx, name)
			if err == nil && (held.Holder != "alice" || held.Token != g.token) {
				t.Errorf("%s is %+v, but alice held it with token %d", name, held, g.token)
			}
			return held.Left, err
		})
		_ = heap.ReleaseLock(ctx, name, g.token) // it may have expired
		if next, err := heap.AcquireLock(ctx, name, client.LockOptions{Wait: client.NoWait}); err != nil || next.Token <= g.token {
			t.Errorf("the token of %s after %d is %d (error %v)", name, g.token, next.Token, err)
		}

		pages := g.prefix + "-pages"
		pager, err := heap.AcquireLock(ctx, "pager:"+pages, client.LockOptions{TTL: time.Hour})
		if err != nil {
			t.Fatal(err)
		}
		if batch, err := heap.PollPager(ctx, pages, pager.Token, client.PagerPoll{}); err != nil || string(batch.Options) != `{"greeting":"hello"}` {
			t.Errorf("the pager of %s gets the options %s (error %v)", pages, batch.Options, err)
		}
	}

	// The nodes have kept their keys, so those that they report now verify the released receipt.
	keys := filepath.Join(t.TempDir(), "keys")
	l.must("keys " + keys)
	expectOutput(t, []string{"verify", format6 + ".tlog-proof", "--keys", keys}, "write of 6 bytes")

	// What is written now is there after a restart, and the restore removes it again.
	for _, line := range []string{"f old-first", "reg w 2 changed", "kill all --power --yes"} {
		l.must(line)
	}
	if l.do("r old-first 5").OK {
		t.Error("an allocation that was freed is back after a restart")
	}
	l.must("snap check")
	l.must("snap restore " + format6Snapshot + " --yes")
	if a := l.do("kv get new-stock later"); a.Error.Code != "missing" {
		t.Errorf("the restore did not remove the key that was added after the snapshot: %+v", a)
	}
	expectFormat6Data(t, l)
}

func TestFormat6OfflineCopy(t *testing.T) {
	t.Parallel()
	ctx, heap, path := t.Context(), startFormat6(t).dial(0), filepath.Join(t.TempDir(), "shop.copy")
	stored, err := os.ReadFile(format6 + ".copy")
	if err == nil {
		err = os.WriteFile(path, stored, 0o600)
	}
	if err != nil {
		t.Fatal(err)
	}
	c, err := copy.Open(ctx, path, heap, copy.Options{})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	if err := c.Sync(ctx); err != nil {
		t.Fatal(err)
	}
	if d, _, err := heap.Document(ctx, "new-todo/groceries"); err != nil || len(d.Entries) != 2 || !strings.Contains(string(d.Entries[1].Body), "added offline") {
		t.Errorf("after the offline edit was sent, the document is %+v (error %v)", d, err)
	}
}
