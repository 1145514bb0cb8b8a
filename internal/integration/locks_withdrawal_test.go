package integration_test

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"dmalloc/client"
	"dmalloc/internal/server/company/owner"
	"dmalloc/internal/server/service"
	"dmalloc/internal/server/tables/lockqueue"
	"dmalloc/internal/sys/stall"
	"dmalloc/internal/testing/memnet"
	"dmalloc/internal/testing/slow"
	"dmalloc/internal/testing/testcluster"
	"dmalloc/message"
	"dmalloc/node"
)

// lockQueueHost lets a test put its own lock queue in front of a node's replicas.
type lockQueueHost struct {
	service.Host
	t      *testing.T
	owners *owner.Host
}

func (h lockQueueHost) Replica(c message.CompanyID) *owner.Replica               { return h.owners.Replica(c) }
func (h lockQueueHost) Context() context.Context                                 { return h.t.Context() }
func (lockQueueHost) Go(f func()) bool                                           { go f(); return true }
func (lockQueueHost) RejectLate(*message.Message, stall.Moment) *message.Message { return nil }

// LOCKQUEUE2
func TestLockWithdrawalFollowsAcquisitions(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		n := testcluster.New(t, 1, testcluster.Companies(1)).Any()
		acquire(t, n.Heap(), "awaits the election")
		for last := range 2 {
			proposed := make(chan func(), 4)
			q := lockqueue.New(lockQueueHost{t: t, owners: testcluster.Private[*owner.Host](n)}, testcluster.Private[*stall.Watch](n))
			change := q.AwaitTurn(func(m *message.Message, reply service.Reply) {
				proposed <- func() { reply(m.Answer(message.Done, "")) }
			})
			key := []byte(message.LockTable + "x")
			send := func(item message.Item) {
				m := message.New(message.CHANGE)
				message.Set(m, message.LockRequest{DelayMS: 500})
				m.Company, item.Key = message.LockCompany, key
				m.Data = message.AppendItem(message.AppendItem(nil, &message.Item{Kind: message.CheckKey, Key: key}), &item)
				change(m, func(*message.Message) {})
			}
			send(message.Item{Kind: message.SetKey}) // in flight
			send(message.Item{Kind: message.SetKey}) // queued
			send(message.Item{Kind: message.CheckKey})
			answers := []func(){<-proposed, <-proposed}
			for want, answer := range []func(){answers[1-last], answers[last]} {
				answer()
				if time.Sleep(10 * time.Millisecond); len(proposed) != want {
					t.Errorf("%d checks were proposed after %d of 2 acquisitions were answered", len(proposed), want+1)
				}
			}
		}
	})
}

func TestCloseLeavesNoLock(t *testing.T) {
	slow.Skip(t)
	for _, x := range []struct{ roundTrip, sync time.Duration }{{4 * time.Millisecond, 0}, {4 * time.Millisecond, time.Second}, {600 * time.Millisecond, time.Second}} {
		t.Run(fmt.Sprint(x.roundTrip, x.sync), func(t *testing.T) {
			testcluster.Run(t, func(t *testing.T) {
				var syncTime atomic.Int64
				c := testcluster.Start(t, testcluster.Config{Nodes: 1, Options: []testcluster.Option{testcluster.Companies(1)},
					Network: memnet.NewWide(0, []time.Duration{x.roundTrip / 4}),
					Node:    func(cfg *node.Config) { cfg.AwaitDisk = func() { time.Sleep(time.Duration(syncTime.Load())) } }})
				closing := c.Dial(0)
				_, err := closing.Lock(t.Context(), "held", longLock)
				check(t, err)
				syncTime.Store(int64(x.sync))
				ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
				defer cancel()
				var calls sync.WaitGroup
				for _, name := range []string{"held", "free", "also free"} {
					calls.Go(func() { _, _ = closing.Lock(ctx, name, longLock) })
					time.Sleep(time.Millisecond + x.sync/10)
				}
				closing.Close()
				calls.Wait()
				if ctx.Err() != nil {
					t.Error("Close did not end the calls")
				}
				syncTime.Store(0)
				time.Sleep(2 * time.Second)
				if left, _, err := c.Heap().Locks(t.Context(), "", 0); err != nil || len(left) > 0 {
					t.Errorf("these locks are left: %+v, %v", left, err)
				}
			})
		})
	}
}

// LOCKQUEUE3
func TestLockWaitersOnTheFeedGetTheirTurn(t *testing.T) {
	slow.Skip(t)
	for _, x := range []struct {
		roundTrip  time.Duration
		overtakers int64
	}{{4 * time.Millisecond, 0}, {100 * time.Millisecond, 60}} {
		t.Run(x.roundTrip.String(), func(t *testing.T) {
			testcluster.Run(t, func(t *testing.T) {
				c := testcluster.Start(t, testcluster.Config{Nodes: 1, Options: []testcluster.Option{testcluster.Companies(1)},
					Network: memnet.NewWide(0, []time.Duration{x.roundTrip / 4}),
					Node:    func(cfg *node.Config) { cfg.AwaitDisk = func() { time.Sleep(5 * time.Millisecond) } }})
				near, far := c.Heap(), c.Dial(0).Heap
				token := acquire(t, near, "hot")
				done := awaitWaiter(t.Context(), far, "hot", longLock)
				time.Sleep(2 * time.Second)
				acquire(t, near, "other") // ends the poll of the feed, so that a distant client gets the next changes together
				check(t, near.ReleaseLock(t.Context(), "hot", token))
				var turns atomic.Int64
				var rivals sync.WaitGroup
				for range 2 {
					rivals.Go(func() {
						for turns.Load() <= x.overtakers {
							got, err := near.AcquireLock(t.Context(), "hot", client.LockOptions{Wait: time.Second})
							if err != nil {
								return
							}
							turns.Add(1)
							time.Sleep(time.Millisecond)
							_ = near.ReleaseLock(t.Context(), "hot", got.Token)
						}
					})
				}
				rivals.Wait()
				if check(t, (<-done).err); turns.Load() > x.overtakers {
					t.Errorf("%d newcomers went first", turns.Load())
				}
			})
		})
	}
}
