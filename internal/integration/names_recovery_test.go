package integration_test

import (
	"slices"
	"sync"
	"testing"

	"dmalloc/client"
	"dmalloc/internal/core/company"
	"dmalloc/internal/server/company/owner"
	"dmalloc/internal/server/service"
	"dmalloc/internal/testing/testcluster"
	"dmalloc/message"
)

// purged waits until the directory itself has no entry for a name.
func (c *nameTest) purged(name string) {
	c.t.Helper()
	c.Wait("the purge of "+name, func() bool {
		_, found := testcluster.Must[*message.Directory](c.t)(c.heap.Decided(c.ctx)).Named(name)
		return !found
	})
}

// logOnly has company 1 log a message without the steps that its leader would run before and after, as if the leader had died.
func (c *nameTest) logOnly(m *message.Message) (a *message.Message) {
	c.t.Helper()
	m.Company = 1
	c.Wait("an entry in company 1", func() bool {
		for _, n := range c.Nodes {
			if r := testcluster.Private[*owner.Host](n).Replica(1); r != nil && r.Leads() {
				answer := make(chan *message.Message, 1)
				r.Do(m, func(a *message.Message) { answer <- a })
				a = <-answer
			}
		}
		return a != nil && a.Index != 0
	})
	return a
}

func TestLeadersFinishInterruptedNames(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := newNameTest(t)
		prepare := func(key byte) message.Addr {
			m := message.New(message.MALLOC)
			m.Client, m.Seq, m.Low, m.Size, m.Data = message.ClientID{key}, 1, 1, 64, []byte("lock")
			return c.logOnly(m).Address
		}
		a := prepare(1)
		c.Wait("the name", func() bool { _, err := c.heap.Named(c.ctx, "lock"); return err == nil })
		c.resolves("lock", a)
		prepare(2)
		c.Wait("the rejection", func() bool {
			pending := 0
			for _, n := range c.Nodes {
				service.View(testcluster.Private[*owner.Host](n).Replica(1), func(c *company.Company) { pending += len(c.PendingNames()) })
			}
			return pending == 0
		})
		c.allocated(a)

		free := message.New(message.FREE)
		free.Client, free.Seq, free.Address = message.ClientID{3}, 1, a
		c.expect(message.Done, c.logOnly(free).Err())
		c.resolves("lock", 0)
		c.purged("lock")

		// The clients that were interrupted get the outcomes that the leader reached without them.
		if got := c.malloc(1, "lock"); got != a {
			t.Errorf("the repetition returned %s, want %s", got, a)
		}
		_, err := c.heap.Idempotent(message.ClientID{2}).MallocNamed(c.ctx, 64, "lock")
		c.expect(message.Taken, err)
		c.allocated()
	})
}

func TestOneOfManyGetsAName(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := newNameTest(t)
		var wg sync.WaitGroup
		var won [30]message.Addr
		for i := range won {
			wg.Go(func() {
				heap := c.Nodes[message.NodeID(i%3)].Heap()
				if i%2 == 0 {
					heap = heap.Idempotent(message.ClientID{byte(i + 1)})
				}
				x, err := heap.MallocNamed(c.ctx, 64, "lock")
				if won[i] = x.Address; err != nil && message.CodeOf(err) != message.Taken {
					t.Error(err)
				}
			})
		}
		wg.Wait()
		winners := slices.DeleteFunc(won[:], func(a message.Addr) bool { return a == 0 })
		if len(winners) != 1 {
			t.Fatalf("the name was given to %v", winners)
		}
		c.resolves("lock", winners[0])
		c.allocated(winners...)
	})
}

func TestNamesOfEveryKindOfAllocation(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := newNameTest(t, func(s *message.Settings) { s.Runs = 64 })
		capacity := testcluster.Must[*message.Directory](t)(c.heap.Directory(c.ctx)).Companies[1].Capacity
		large := testcluster.Must[message.Allocation](t)(c.heap.MallocWith(c.ctx, capacity+message.PageSize, client.MallocOptions{Name: "large", Acks: message.AcksAll}))
		if len(large.Blocks) < 2 {
			t.Fatalf("%+v does not span companies", large)
		}
		c.resolves("large", large.Address)
		c.expect(message.InvalidArgument, c.heap.Name(c.ctx, "inside", large.Address+16))
		c.expect(message.Taken, c.heap.Name(c.ctx, "second", large.Address))
		c.expect(message.NotAllocated, c.heap.Name(c.ctx, "outside", 5))

		shared := testcluster.Must[message.Mapped](t)(c.heap.Map(c.ctx, "shared", message.PageSize))
		burst := c.Burst(c.ctx, c.Nodes[0], 1)
		small := burst[len(burst)-1]
		c.expect(message.Done, c.heap.Name(c.ctx, "small", small))
		for name, a := range map[string]message.Addr{"large": large.Address, "shared": shared.Address, "small": small} {
			c.resolves(name, a)
			c.expect(message.Done, c.heap.Free(c.ctx, a))
			c.resolves(name, 0)
			c.purged(name)
		}
	})
}

// On a full heap a taken name is still reported as taken, and a refused request leaves the name free.
func TestNamesOnAFullHeap(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := newNameTest(t)
		lock := c.malloc(1, "lock")
		const tooMuch = 1 << 32
		_, err := c.heap.MallocNamed(c.ctx, tooMuch, "lock")
		c.expect(message.Taken, err)
		for _, heap := range []*client.Heap{c.heap, c.heap.Idempotent(message.ClientID{2})} {
			_, err = heap.MallocNamed(c.ctx, tooMuch, "large")
			c.expect(message.OutOfMemory, err)
		}
		c.resolves("large", 0)
		c.allocated(lock)
	})
}
