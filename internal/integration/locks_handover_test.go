package integration_test

import (
	"context"
	"sync"
	"testing"
	"time"

	"dmalloc/client"
	"dmalloc/internal/server/company/owner"
	"dmalloc/internal/testing/memnet"
	"dmalloc/internal/testing/slow"
	"dmalloc/internal/testing/testcluster"
	"dmalloc/message"
	"dmalloc/node"
)

func TestLockHandover(t *testing.T) {
	slow.Skip(t)
	testcluster.Run(t, func(t *testing.T) {
		const distance, syncTime = 2 * time.Millisecond, time.Millisecond
		const hop = 2*distance + memnet.Latency
		c := testcluster.Start(t, testcluster.Config{Nodes: 3, Options: []testcluster.Option{testcluster.Companies(1)},
			Network: memnet.NewWide(0, []time.Duration{distance}),
			Node:    func(cfg *node.Config) { cfg.AwaitDisk = func() { time.Sleep(syncTime) } }})
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		h, others := c.Dial(0).Heap, []*client.Heap{c.Dial(0).Heap, c.Dial(1).Heap, c.Dial(2).Heap}
		check(t, h.Lead(ctx, message.LockCompany, 0))
		enqueue := func(ctx context.Context, h *client.Heap, name string) <-chan lockResult {
			done := make(chan lockResult, 1)
			go func() {
				got, err := h.AcquireLock(ctx, name, longLock)
				done <- lockResult{got, err}
			}()
			time.Sleep(20 * hop)
			return done
		}
		handOver := func(name string, token uint64, to <-chan lockResult) (next, entries uint64) {
			t.Helper()
			leader := testcluster.Private[*owner.Host](c.Nodes[0]).Replica(message.LockCompany)
			before := leader.Status().Applied
			check(t, h.ReleaseLock(ctx, name, token))
			r := <-to
			if r.err != nil || r.Token <= token {
				t.Fatalf("the waiter got token %d after %d: %v", r.Token, token, r.err)
			}
			return r.Token, leader.Status().Applied - before
		}

		step(t, "one entry, in order of arrival", func(t *testing.T) {
			token := acquire(t, h, "busy")
			var waiters []<-chan lockResult
			for _, other := range others {
				waiters = append(waiters, enqueue(ctx, other, "busy"))
			}
			wantLost(t, "a wrong token", h.ReleaseLock(ctx, "busy", token+1))
			for _, w := range waiters {
				begin := time.Now()
				next, entries := handOver("busy", token, w)
				if token = next; entries != 1 || time.Since(begin) > 4*hop+2*syncTime {
					t.Errorf("the handover took %d entries and %v", entries, time.Since(begin))
				}
			}
		})

		step(t, "with an idempotency key", func(t *testing.T) {
			token := acquire(t, h, "keyed")
			if _, entries := handOver("keyed", token, enqueue(ctx, others[0].Idempotent(message.ClientID{1}), "keyed")); entries != 1 {
				t.Errorf("the handover took %d entries", entries)
			}
		})

		step(t, "LOCKQUEUE2: a waiter that has left gets nothing", func(t *testing.T) {
			closing := c.Dial(1)
			for i, waiter := range []*client.Heap{others[0], others[0].Idempotent(message.ClientID{2}), closing.Heap} {
				token := acquire(t, h, "left")
				impatient, giveUp := context.WithCancel(ctx)
				done := enqueue(impatient, waiter, "left")
				if waiter == closing.Heap {
					closing.Close()
				}
				giveUp()
				<-done
				time.Sleep(hop)
				check(t, h.ReleaseLock(ctx, "left", token))
				time.Sleep(time.Second)
				if got, err := h.GetLock(ctx, "left"); message.CodeOf(err) != message.Missing {
					t.Fatalf("after waiter %d, the lock is %+v: %v", i, got, err)
				}
			}
		})

		step(t, "LOCKQUEUE3: a newcomer does not overtake a long wait", func(t *testing.T) {
			token := acquire(t, h, "long")
			first := enqueue(ctx, others[1], "long")
			time.Sleep(3 * time.Second)
			second, begin := enqueue(ctx, others[0], "long"), time.Now()
			token, entries := handOver("long", token, first)
			t.Logf("through the feed: %d entries and %v", entries, time.Since(begin))
			handOver("long", token, second)
		})

		step(t, "LOCKQUEUE3: a client that allows no delay gets its turn", func(t *testing.T) {
			var rivals sync.WaitGroup
			defer rivals.Wait()
			busy, stop := context.WithCancel(ctx)
			defer stop()
			for _, other := range others {
				rivals.Go(func() {
					for busy.Err() == nil {
						if l, err := other.Lock(busy, "hot", longLock); err == nil {
							_ = l.Unlock(ctx)
						}
					}
				})
			}
			time.Sleep(20 * hop)
			for range 20 {
				if _, err := h.AcquireLock(ctx, "hot", client.LockOptions{Wait: client.NoWait}); err == nil {
					return
				}
			}
			t.Error("the lock was never free")
		})

		step(t, "expiry and a new leader end the delay", func(t *testing.T) {
			token := acquire(t, h, "moved")
			done, begin := enqueue(ctx, others[0], "moved"), time.Now()
			check(t, h.RenewLock(ctx, "moved", token, client.MinLockTTL))
			if token = (<-done).Token; time.Since(begin) > 2*client.MinLockTTL {
				t.Errorf("the waiter got the expired lock after %v", time.Since(begin))
			}
			done = enqueue(ctx, others[1], "moved")
			check(t, h.Lead(ctx, message.LockCompany, 1))
			handOver("moved", token, done)
		})
	})
}
