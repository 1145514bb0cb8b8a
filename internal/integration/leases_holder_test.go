package integration_test

import (
	"bytes"
	"context"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"dmalloc/internal/sys/coalesce"
	"dmalloc/internal/testing/testcluster"
	"dmalloc/message"
)

func writeBack(s *message.Settings) { s.WriteBack = true }

// Renewing a lease while writing under it loses no absorbed write, although the new lease fences the old token.
func TestRenewalLosesNoWrites(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		n := testcluster.New(t, 1, writeBack).Any()
		ctx, cancel := context.WithTimeout(t.Context(), 60*time.Second)
		defer cancel()
		x, err := n.Heap().Malloc(ctx, 3*message.PageSize)
		if err != nil {
			t.Fatal(err)
		}
		renew := func() error { _, err := n.Heap().Lease(ctx, x.Address, "w", 30*time.Second); return err }
		if err := renew(); err != nil {
			t.Fatal(err)
		}
		// Requests to a node in the same process take no virtual time. All three loops wake on the same ticks, and race from there.
		// A write can revoke a grant before the node has installed it. The renewal is then retried after a whole number of
		// milliseconds, which must not be a tick, or it could lose that race every time.
		const tick = 1009 * time.Microsecond
		pace := func(i, perTick int) {
			if i%perTick == 0 {
				time.Sleep(coalesce.Until(tick))
			}
		}
		stop := make(chan struct{})
		var others sync.WaitGroup
		others.Go(func() { // each addition first writes back the dirty bytes of its page
			for i := 0; ; i++ {
				pace(i, 8)
				select {
				case <-stop:
					return
				default:
				}
				if _, err := n.Heap().FetchAdd(ctx, x.Address+64, 1); err != nil {
					t.Errorf("add: %v", err)
					return
				}
			}
		})
		others.Go(func() {
			for i := range 300 {
				pace(i, 4)
				if err := renew(); err != nil {
					t.Errorf("lease: %v", err)
					break
				}
			}
			close(stop)
		})
		var last []byte
		for i := byte(1); ; i++ {
			pace(int(i), 128)
			last = bytes.Repeat([]byte{i}, 32)
			if _, err := n.Heap().Write(ctx, last, x.Address); err != nil {
				t.Fatalf("write: %v", err)
			}
			select {
			case <-stop:
			default:
				continue
			}
			break
		}
		others.Wait()
		if lost := n.Status().Cache.Lost; lost != 0 {
			t.Errorf("%d bytes that were absorbed are lost", lost)
		}
		// If a renewal's response came too late, the lease has already ended, and everything was written back before.
		if _, err := n.Heap().Release(ctx, x.Address); err != nil && message.CodeOf(err) != message.Fenced {
			t.Fatal(err)
		}
		if lost := n.Status().Cache.Lost; lost != 0 {
			t.Errorf("%d bytes that were absorbed are lost in the end", lost)
		}
		got := make([]byte, len(last))
		if err := n.Heap().ReadAt(ctx, got, x.Address); err != nil || !bytes.Equal(got, last) {
			t.Errorf("the log has %d, %v; written was %d", got[0], err, last[0])
		}
	})
}

// A write that was in flight while the holder restarted is not absorbed, because the old session may have absorbed it.
func TestWriteOfAnotherSession(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		n := testcluster.New(t, 1, writeBack).Any()
		ctx, cancel := context.WithTimeout(t.Context(), 60*time.Second)
		defer cancel()
		x, err := n.Heap().Malloc(ctx, message.PageSize)
		if err != nil {
			t.Fatal(err)
		}
		l, err := n.Heap().Lease(ctx, x.Address, "w", 30*time.Second)
		if err != nil {
			t.Fatal(err)
		}
		write := func(session, seq uint64) *message.Message {
			m := message.New(message.WRITE)
			m.Company, _ = x.Address.Company()
			m.Address, m.Size, m.Data = x.Address, 4, []byte("late")
			m.Client, m.Seq, m.Low, m.Value, m.Flags = message.ClientID{9}, seq, seq, session, message.WriteBack
			return call(n, m)
		}
		if a := write(l.Session-1, 1); a.Status != message.Fenced || a.Value == l.Session || n.Status().Cache.Dirty != 0 {
			t.Errorf("of the session before: %v, %d bytes are dirty", a.Status, n.Status().Cache.Dirty)
		}
		if a := write(l.Session, 2); a.Status != message.Done || a.Flags&message.WriteBack == 0 || n.Status().Cache.Dirty == 0 {
			t.Errorf("of this session: %v", a.Err())
		}
	})
}

// RELEASE reports the writes that were lost because the leader ended the lease before they were written back.
func TestReleaseReportsLostWrites(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		n := testcluster.Smoke(t, 1, writeBack).Any()
		ctx, cancel := context.WithTimeout(t.Context(), 60*time.Second)
		defer cancel()
		x, err := n.Heap().Malloc(ctx, message.PageSize)
		if err != nil {
			t.Fatal(err)
		}
		l, err := n.Heap().Lease(ctx, x.Address, "w", 30*time.Second)
		if err != nil {
			t.Fatal(err)
		}
		if w, err := n.Heap().Write(ctx, []byte("gone"), x.Address); err != nil || !w.WriteBack {
			t.Fatal(w, err)
		}
		end := message.New(message.RELEASE) // with the token it bypasses the holder, as if the lease had expired
		end.Company, end.Token, end.Final, end.Address, end.Size = l.Company, l.Token, l.Holder, l.Address, l.Size
		if err := call(n, end).Err(); err != nil {
			t.Fatal(err)
		}
		if got, err := n.Heap().Release(ctx, x.Address); message.CodeOf(err) != message.Fenced || got.Token != l.Token || !strings.Contains(err.Error(), " 4 bytes at "+x.Address.String()) {
			t.Errorf("release: %+v, %v", got, err)
		}
		if _, err := n.Heap().Sync(ctx, 0); err != nil {
			t.Errorf("sync says it once more: %v", err)
		}
	})
}

// After a recovery, a holder reads its own writes from the cache, although it has seen log indexes of the old generation.
func TestLeaseAfterRecovery(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		h := testcluster.New(t, 5)
		ctx, cancel := context.WithTimeout(context.Background(), 2*time.Minute)
		defer cancel()
		holder := h.Nodes[4].Heap()
		x, err := h.Nodes[0].Heap().Malloc(ctx, 64)
		if err != nil {
			t.Fatal(err)
		}
		a := x.Address
		if c, _ := a.Company(); c != 1 {
			t.Fatalf("%s is not in company 1, whose owners this stops", a)
		}
		if _, err := holder.Lease(ctx, a, "w", 30*time.Second); err != nil {
			t.Fatal(err)
		}
		for range 50 { // raises the highest index that the holder has seen
			if _, err := holder.WriteAt(ctx, []byte("before"), a); err != nil {
				t.Fatal(err)
			}
		}
		before, _ := holder.Leases(ctx)
		if _, err := holder.Release(ctx, a); err != nil {
			t.Fatal(err)
		}
		h.Stop(1)
		h.Stop(2)
		if _, err := h.Nodes[0].Heap().Recover(ctx, 1, true); err != nil {
			t.Fatal(err)
		}
		l, err := holder.Lease(ctx, a, "w", 30*time.Second)
		if err != nil {
			t.Fatal(err)
		}
		if len(before) == 0 || l.Token <= before[0].Token+1<<32 {
			t.Errorf("token %d after %v: those that were lost may be given again", l.Token, before)
		}
		p := make([]byte, 5)
		if err := holder.ReadAt(ctx, p, a); err != nil { // fills the cache
			t.Fatal(err)
		}
		if _, err := holder.WriteAt(ctx, []byte("after"), a); err != nil {
			t.Fatal(err)
		}
		if err := holder.ReadAt(ctx, p, a); err != nil || string(p) != "after" {
			t.Errorf("it reads %q, %v, of what it has written", p, err)
		}
	})
}

// A client resends a RELEASE that is slow, here because the company has no majority. The copies must share the outcome of the
// original, which has already taken the lease out of the cache.
func TestCopiesOfASlowRelease(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := testcluster.New(t, 3)
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		n := c.Nodes[0]
		x := testcluster.Must[message.Allocation](t)(n.Heap().Malloc(ctx, message.PageSize))
		l := testcluster.Must[message.Lease](t)(n.Heap().Lease(ctx, x.Address, "r", 30*time.Second))
		c.Isolate(0, true)
		defer c.Isolate(0, false)
		replies := make(chan *message.Message, 10)
		for range cap(replies) {
			m := message.New(message.RELEASE)
			m.Client, m.Seq, m.Low, m.Company, m.Address = message.ClientID{1}, 1, 1, l.Company, l.Address
			n.Handle(m, func(a *message.Message) { replies <- a })
			time.Sleep(5 * time.Millisecond)
		}
		if a := <-replies; a.Status == message.Fenced {
			t.Error(a.Err())
		}
	})
}

// A sync whose reply is lost must not hide the loss of cached writes.
func TestRetriedSyncReportsLostWrites(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		h, ctx := testcluster.New(t, 1, writeBack), t.Context()
		conn := h.Dial(0)
		x := ok(conn.Malloc(ctx, message.PageSize))(t)
		l := ok(conn.Lease(ctx, x.Address, "w", 30*time.Second))(t)
		ok(conn.Write(ctx, []byte("gone"), x.Address))(t)
		end := message.New(message.RELEASE) // as if the lease had expired
		end.Company, end.Token, end.Final, end.Address, end.Size = l.Company, l.Token, l.Holder, l.Address, l.Size
		if err := call(h.Any(), end).Err(); err != nil {
			t.Fatal(err)
		}
		h.Network.Block(h.Host(0), h.Clients, true)
		time.AfterFunc(100*time.Millisecond, func() {
			h.Clients.DropConnections()
			h.Network.Block(h.Host(0), h.Clients, false)
		})
		if _, err := conn.Sync(ctx, 0); message.CodeOf(err) != message.Fenced {
			t.Errorf("the first sync returned %v, expected fenced", err)
		}
		if _, err := conn.Sync(ctx, 0); err != nil {
			t.Errorf("the next sync returned %v", err)
		}
	})
}

// A sync must not confirm a write that was only in the cache of a crashed process.
func TestSyncAfterACrash(t *testing.T) {
	for name, want := range map[string]message.Code{"cached": message.Fenced, "damaged record": message.Fenced, "expired": message.Done, "synced": message.Done} {
		t.Run(name, func(t *testing.T) {
			testcluster.Run(t, func(t *testing.T) {
				h, ctx := testcluster.New(t, 1, writeBack), t.Context()
				conn := h.Dial(0)
				samePage := []message.Addr{ok(conn.Malloc(ctx, 64))(t).Address, ok(conn.Malloc(ctx, 64))(t).Address}
				ok(conn.Lease(ctx, samePage[0], "w", 2*time.Second))(t)
				for _, a := range samePage {
					ok(conn.Write(ctx, []byte("cached"), a))(t)
				}
				switch name {
				case "expired":
					time.Sleep(3 * time.Second)
				case "synced":
					ok(conn.Sync(ctx, 0))(t)
				}
				h.Kill(0)
				if name == "damaged record" {
					if err := os.WriteFile(filepath.Join(h.Dir(0), "unflushed.json"), []byte("{}"), 0o600); err != nil {
						t.Fatal(err)
					}
				}
				for _, want := range []message.Code{want, message.Done} {
					h.Ready(h.Restart(0))
					for _, a := range append(samePage, 0) {
						if _, err := h.Dial(0).Sync(ctx, a); message.CodeOf(err) != want {
							t.Errorf("sync %s returned %v, expected %s", a, err, want)
						}
					}
					time.Sleep(time.Second)
					h.Kill(0)
				}
			})
		})
	}
}

// The holder stops last, when it no longer has a majority.
func TestStoppingAllNodesKeepsCachedWrites(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		h, ctx := testcluster.New(t, 3, writeBack), t.Context()
		conn := h.Dial(2)
		a := ok(conn.Malloc(ctx, 3))(t).Address
		ok(conn.Lease(ctx, a, "w", 30*time.Second))(t)
		ok(conn.Write(ctx, []byte("new"), a))(t)
		for id := range message.NodeID(3) {
			h.Stop(id)
		}
		for id := range message.NodeID(3) {
			h.Restart(id)
		}
		h.AwaitStart()
		conn, got := h.Dial(2), make([]byte, 3)
		if err := conn.ReadAt(ctx, got, a); err != nil || string(got) != "new" {
			t.Errorf("read %q: %v", got, err)
		}
		ok(conn.Sync(ctx, 0))(t)
	})
}
