package integration_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"dmalloc/client"
	"dmalloc/internal/testing/slow"
	"dmalloc/internal/testing/testcluster"
	"dmalloc/internal/testing/testcluster/fixture"
	"dmalloc/message"
)

// longLock does not expire during a test.
var longLock = client.LockOptions{TTL: time.Hour}

func acquire(t *testing.T, h *client.Heap, name string) uint64 {
	t.Helper()
	return testcluster.Must[client.LockInfo](t)(h.AcquireLock(t.Context(), name, longLock)).Token
}

func wantLost(t *testing.T, what string, err error) {
	t.Helper()
	if !errors.Is(err, client.ErrLockLost) {
		t.Errorf("%s: got %v, want ErrLockLost", what, err)
	}
}

// countRequests counts the requests of one operation that a client sends.
func countRequests(h *client.Heap, ops ...message.Op) *atomic.Int64 {
	n := new(atomic.Int64)
	var seen sync.Map // a logged request keeps its number when it is sent again
	h.SetTrace(func(e client.Event) {
		if m := e.Message; m != nil && slices.Contains(ops, m.Op) {
			if _, again := seen.LoadOrStore(m.Seq, true); !again {
				n.Add(1)
			}
		}
	})
	return n
}

// awaitWaiter starts an acquisition, and returns once it waits. The channel receives its result.
func awaitWaiter(ctx context.Context, h *client.Heap, name string, o client.LockOptions) <-chan lockResult {
	waiting, done := make(chan struct{}), make(chan lockResult, 1)
	o.Waiting = func(client.LockInfo) { close(waiting) }
	go func() {
		got, err := h.AcquireLock(ctx, name, o)
		done <- lockResult{got, err}
	}()
	select {
	case <-waiting:
	case r := <-done:
		done <- r
	}
	return done
}

type lockResult struct {
	client.LockInfo
	err error
}

func TestLocks(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		a := testcluster.NewAPI(t, 3, testcluster.Companies(3))
		h := a.Heap()
		ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
		defer cancel()
		beforeLocks := testcluster.Must[client.CreatedSnapshot](t)(h.Snap(ctx, "")).ID

		step(t, "one request each", func(t *testing.T) {
			c := a.Dial(1)
			n := countRequests(c.Heap, message.CHANGE, message.GET, message.FEED, message.RECORD)
			l := testcluster.Must[*client.Lock](t)(c.Lock(ctx, "cheap", longLock))
			check(t, l.Unlock(l.Context()))
			check(t, l.Unlock(ctx))
			if n.Load() != 2 {
				t.Errorf("lock and unlock sent %d requests, want 2", n.Load())
			}
		})

		step(t, "invalid tokens", func(t *testing.T) {
			token := acquire(t, h, "tokens")
			for _, bad := range []uint64{0, client.AnyVersion, client.ExistingVersion} {
				for _, err := range []error{h.ReleaseLock(ctx, "tokens", bad), h.RenewLock(ctx, "tokens", bad, 0),
					h.Atomically(ctx, func(tx *client.Tx) error { return h.RequireLock(tx, "free", bad) })} {
					if message.CodeOf(err) != message.InvalidArgument {
						t.Errorf("token %d: %v", bad, err)
					}
				}
			}
			wantLost(t, "another token", h.ReleaseLock(ctx, "tokens", token+1))
			check(t, h.ReleaseLock(ctx, "tokens", token))
			wantLost(t, "second release", h.ReleaseLock(ctx, "tokens", token))
		})

		step(t, "expiry wakes a waiter and fences the holder", func(t *testing.T) {
			old := acquire(t, h, "expiring")
			done := awaitWaiter(ctx, a.Dial(2).Heap, "expiring", longLock)
			check(t, h.RenewLock(ctx, "expiring", old, client.MinLockTTL))
			if r := <-done; r.err != nil || r.Token <= old {
				t.Fatalf("the waiter got token %d after %d: %v", r.Token, old, r.err)
			}
			wantLost(t, "renewal", h.RenewLock(ctx, "expiring", old, 0))
		})

		step(t, "transactions", func(t *testing.T) {
			var words []message.Addr // in different companies
			for range 3 {
				words = append(words, testcluster.Must[message.Allocation](t)(h.Malloc(ctx, 1<<20)).Address)
			}
			l := testcluster.Must[*client.Lock](t)(h.Lock(ctx, "guard", longLock))
			defer l.Unlock(ctx)
			for _, word := range words {
				check(t, l.Atomically(ctx, func(tx *client.Tx) error {
					return errors.Join(h.RenewLock(ctx, "guard", l.Token(), time.Hour), tx.Store(word, 1))
				}))
			}
			check(t, h.ReleaseLock(ctx, "guard", l.Token()))
			acquire(t, h, "guard")
			for _, word := range words {
				for what, f := range map[string]func(*client.Tx) error{
					"write":   func(tx *client.Tx) error { return tx.Store(word, 2) },
					"read":    func(tx *client.Tx) error { _, err := tx.Load(word); return err },
					"nothing": func(*client.Tx) error { return nil },
					"failure": func(*client.Tx) error { return errors.New("based on stale data") },
				} {
					runs := 0
					wantLost(t, what, l.Atomically(ctx, func(tx *client.Tx) error { runs++; return f(tx) }))
					if runs != 1 {
						t.Errorf("%s ran %d times", what, runs)
					}
				}
				s := testcluster.Must[*client.Session](t)(h.Begin(ctx))
				check(t, errors.Join(s.Add(ctx, word, 1), h.RequireLock(testcluster.Must[*client.Tx](t)(s.Tx(ctx)), "guard", l.Token())))
				_, err := s.Commit(ctx)
				wantLost(t, "session", err)
				_, _, err = h.Transact(ctx, client.Transaction{If: []client.TxCheck{{Lock: "guard", Token: l.Token()}}, Do: []client.TxChange{{Kind: client.TxAdd, Address: word, Delta: 1}}})
				wantLost(t, "Transact", err)
				if n, err := h.FetchAdd(ctx, word, 0); n != 1 || err != nil {
					t.Errorf("a former holder changed the word to %d: %v", n, err)
				}
				check(t, h.Free(ctx, word))
			}
		})

		step(t, "waiters are served in order", func(t *testing.T) {
			c := a.Dial(1)
			token := acquire(t, h, "queue")
			n := countRequests(c.Heap, message.CHANGE)
			quitter, quit := context.WithCancel(ctx)
			gaveUp := awaitWaiter(quitter, c.Heap, "queue", longLock)
			var all []<-chan lockResult
			for range 40 {
				all = append(all, awaitWaiter(ctx, c.Heap, "queue", longLock))
			}
			if quit(); message.CodeOf((<-gaveUp).err) != message.Canceled {
				t.Error("the first waiter was not canceled")
			}
			for i, done := range all {
				check(t, h.ReleaseLock(ctx, "queue", token))
				r := <-done
				if r.err != nil || r.Token <= token {
					t.Fatalf("waiter %d got token %d after %d: %v", i, r.Token, token, r.err)
				}
				token = r.Token
			}
			if n.Load() > 3*int64(len(all)) { // a herd would send about 800
				t.Errorf("%d waiters sent %d attempts", len(all), n.Load())
			}
		})

		step(t, "mutual exclusion", func(t *testing.T) {
			var inside atomic.Int64
			var wg sync.WaitGroup
			for i := range 9 {
				wg.Go(func() {
					for range 10 {
						l, err := a.Nodes[message.NodeID(i%3)].Heap().Lock(ctx, "mutex", longLock)
						if err != nil || inside.Add(1) != 1 {
							t.Errorf("a second holder, or %v", err)
							return
						}
						_, err = h.GetLock(ctx, "mutex")
						inside.Add(-1)
						if err = errors.Join(err, l.Unlock(ctx)); err != nil {
							t.Error(err)
						}
					}
				})
			}
			wg.Wait()
		})

		step(t, "a caller that gives up leaves no lock", func(t *testing.T) {
			c := a.Dial(0)
			for i := range 10 {
				name := fmt.Sprint("abandoned", i)
				impatient, giveUp := context.WithCancel(ctx)
				c.SetTrace(func(client.Event) { giveUp() }) // as soon as the request is sent
				if got, err := c.AcquireLock(impatient, name, longLock); err == nil {
					check(t, c.ReleaseLock(ctx, name, got.Token))
				}
				giveUp()
			}
			a.Wait("the abandoned locks to be released", func() bool {
				all, _, err := h.Locks(ctx, "abandoned", 1)
				return err == nil && !strings.HasPrefix(all[0].Name, "abandoned")
			})
		})

		step(t, "a retry finds the lock of its first attempt", func(t *testing.T) {
			token, id := acquire(t, h, "keyed"), message.ClientID{34}
			first := awaitWaiter(ctx, a.Nodes[0].Heap().Idempotent(id), "keyed", longLock)
			other := awaitWaiter(ctx, a.Nodes[0].Heap(), "keyed", longLock)
			retry := awaitWaiter(ctx, a.Nodes[0].Heap().Idempotent(id), "keyed", longLock)
			check(t, h.ReleaseLock(ctx, "keyed", token))
			x, y := <-first, <-retry
			if x.err != nil || x != y {
				t.Fatalf("the attempts got %+v and %+v", x, y)
			}
			check(t, h.ReleaseLock(ctx, "keyed", x.Token))
			check(t, (<-other).err)
		})

		step(t, "Close releases", func(t *testing.T) {
			c := a.Dial(2)
			l := testcluster.Must[*client.Lock](t)(c.Lock(ctx, "closing", longLock))
			c.Close()
			wantLost(t, "the context", context.Cause(l.Context()))
			acquire(t, h, "closing")
		})

		step(t, "HTTP", func(t *testing.T) {
			want := func(status int, text, request string) {
				t.Helper()
				if w := a.Send(1, request); w.Code != status || !strings.Contains(w.Body.String(), text) {
					t.Errorf("%s: got %d %s, want %d and %s", request, w.Code, w.Body, status, text)
				}
			}
			const path = " /v1/locks/web%2Fleader"
			token := fixture.JSONField(t, a.Do(t, "POST"+path+` {"ttl":"1h","holder":"web-3"}`), "token")
			guarded := `POST /v1/transactions {"if":[{"lock":"web/leader","token":"` + token + `"}],"do":[{"malloc":{"size":8}}]}`
			want(409, `"holder":"web-3","ms_left":3`, "POST"+path)
			want(409, `is held by \"web-3\"`, "POST"+path+` {"wait":"20ms"}`)
			want(200, `"token":"`+token+`","ms_left":7200000`, "PUT"+path+` {"token":"`+token+`","ttl":"2h"}`)
			want(200, `"holder":"web-3"`, "GET"+path)
			want(200, `{"locks":[{"name":"web/leader","token":"`+token+`","ms_left":7`, "GET /v1/locks?from=w")
			want(200, `"next":"expiring"`, "GET /v1/locks?limit=1")
			want(200, `{"tables":[]}`, "GET /v1/tables")
			want(200, `"changes":1`, guarded)
			for _, body := range []string{`{"ttl":"0s"}`, `{"ttl":10}`, `{"ttl":"25h"}`, `{"wait":"6m"}`, `{"wait":"-1s"}`, `{"holder":"a\nb"}`} {
				want(400, "invalid_argument", "POST"+path+" "+body)
			}
			want(400, "token", "DELETE"+path)
			var wg sync.WaitGroup
			wg.Go(func() { want(200, `"holder":"next"`, "POST"+path+` {"ttl":"1h","wait":"2m","holder":"next"}`) })
			want(204, "", "DELETE"+path+"?token="+token)
			wg.Wait()
			want(409, "fenced", "PUT"+path+` {"token":"`+token+`"}`)
			want(409, "fenced", "DELETE"+path+"?token="+token)
			want(412, "does not hold lock", guarded)
			want(404, "missing", "GET /v1/locks/free")
		})

		step(t, "restore", func(t *testing.T) {
			old := acquire(t, h, "restored")
			done := awaitWaiter(ctx, a.Nodes[1].Heap(), "restored", longLock)
			undo := testcluster.Must[client.Restored](t)(h.Restore(ctx, beforeLocks)).Undo.ID
			wantLost(t, "renewal", h.RenewLock(ctx, "restored", old, 0))
			kept := testcluster.Must[client.LockInfo](t)(h.GetLock(ctx, "restored"))
			check(t, h.ReleaseLock(ctx, "restored", kept.Token))
			r := <-done
			if r.err != nil || r.Token <= max(old, kept.Token) {
				t.Fatalf("the waiter got token %d after %d and %d: %v", r.Token, old, kept.Token, r.err)
			}
			testcluster.Must[client.Restored](t)(h.Restore(ctx, undo))
			if back, err := h.GetLock(ctx, "restored"); err != nil || back.Token <= r.Token || back.Left > time.Hour {
				t.Errorf("the lock of the snapshot is %+v after token %d: %v", back, r.Token, err)
			}
			for _, v := range testcluster.Must[[]client.Verified](t)(h.Verify(ctx, 1, false)) {
				if v.Wrong != "" {
					t.Error(v.Wrong)
				}
			}
		})
	})
}

func TestLocksOnFullHeap(t *testing.T) {
	slow.Thorough(t)
	testcluster.Run(t, func(t *testing.T) {
		c, ctx := testcluster.NewSmallLive(t)
		h := c.Heap()
		token := acquire(t, h, "kept")
		for size := uint64(1 << 20); size > 0; {
			if _, err := h.Malloc(ctx, size); err != nil {
				size /= 2
			}
		}
		var err error
		for i := 0; err == nil; i++ {
			_, err = h.AcquireLock(ctx, fmt.Sprintf("%0250d", i), longLock)
		}
		if message.CodeOf(err) != message.OutOfMemory {
			t.Fatal(err)
		}
		check(t, h.RenewLock(ctx, "kept", token, time.Hour))
		check(t, h.ReleaseLock(ctx, "kept", token))
	})
}

// BenchmarkLock measures an uncontended lock and unlock, and a lock that 8 goroutines of two clients pass around.
func BenchmarkLock(b *testing.B) {
	c := testcluster.New(b, 3)
	clients := []*client.Conn{c.Dial(0), c.Dial(1)}
	for _, workers := range []int{1, 8} {
		b.Run(fmt.Sprint(workers), func(b *testing.B) {
			var n atomic.Int64
			var wg sync.WaitGroup
			for i := range workers {
				wg.Go(func() {
					for n.Add(1) <= int64(b.N) {
						l, err := clients[i%2].Lock(b.Context(), "bench", longLock)
						if err == nil {
							err = l.Unlock(b.Context())
						}
						if err != nil {
							b.Error(err)
							return
						}
					}
				})
			}
			wg.Wait()
		})
	}
}
