package integration_test

import (
	"bytes"
	"context"
	"crypto/rand"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"dmalloc/client"
	"dmalloc/internal/testing/slow"
	"dmalloc/internal/testing/testcluster"
	"dmalloc/message"
)

// keyedSpan is a cluster with three companies, and a size that needs all of them and does not fit twice.
type keyedSpan struct {
	*testcluster.Cluster
	t    *testing.T
	size uint64
}

func newKeyedSpan(t *testing.T) keyedSpan {
	c := testcluster.New(t, 3, testcluster.Companies(3))
	return keyedSpan{c, t, companyCapacity(t, c) * 5 / 2}
}

func companyCapacity(t *testing.T, c *testcluster.Cluster) uint64 {
	return testcluster.Must[*message.Directory](t)(c.Heap().Directory(t.Context())).Companies[1].Capacity
}

func newSpanKey() message.ClientID { return message.ClientID([]byte(rand.Text())) }

func (s keyedSpan) malloc(ctx context.Context, h *client.Heap, key message.ClientID) (message.Allocation, error) {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	return h.Idempotent(key).Malloc(ctx, s.size)
}

// interrupt makes an attempt that is canceled at the first message for which stop is true. It reports whether there was one.
func (s keyedSpan) interrupt(key message.ClientID, stop func(*message.Message) bool) bool {
	ctx, cancel := context.WithCancel(s.t.Context())
	defer cancel()
	conn := s.Dial(0)
	defer conn.Close()
	conn.SetTrace(func(e client.Event) {
		if e.Message != nil && stop(e.Message) {
			cancel()
		}
	})
	_, err := s.malloc(ctx, conn.Heap, key)
	if err != nil && ctx.Err() == nil {
		s.t.Fatal(err)
	}
	return ctx.Err() != nil
}

// finish retries at every node, checks that there is one complete allocation, and frees it.
func (s keyedSpan) finish(key message.ClientID) {
	s.t.Helper()
	ctx := s.t.Context()
	x := testcluster.Must[message.Allocation](s.t)(s.malloc(ctx, s.Heap(), key))
	for _, b := range x.Blocks {
		got := make([]byte, 4)
		testcluster.Must[uint64](s.t)(s.Heap().WriteAt(ctx, []byte("part"), b.Address))
		if err := s.Heap().ReadAt(ctx, got, b.Address); err != nil || !bytes.Equal(got, []byte("part")) {
			s.t.Fatalf("the block in company %s holds %q, %v", b.Company, got, err)
		}
	}

	retry := func(allocations int) {
		s.t.Helper()
		for id, n := range s.Nodes {
			if got, err := s.malloc(ctx, n.Heap(), key); err != nil || got.Handle != x.Handle || len(got.Blocks) != 3 {
				s.t.Fatalf("a retry at node %s returned %+v, %v; want %+v", id, got, err, x)
			}
		}
		if all := s.Allocated(ctx, s.Any()); len(all) != allocations {
			s.t.Fatalf("the heap has the allocations %v; want %d", all, allocations)
		}
	}
	retry(1)
	if err := s.Heap().Free(ctx, x.Address); err != nil {
		s.t.Fatal(err)
	}
	retry(0)
}

func TestKeyedSpanningMallocIsInterruptedAtEachMessage(t *testing.T) {
	slow.Thorough(t)
	testcluster.Run(t, func(t *testing.T) {
		s := newKeyedSpan(t)
		for at, interrupted := int64(1), true; interrupted; at++ {
			key := newSpanKey()
			var seen atomic.Int64
			interrupted = s.interrupt(key, func(m *message.Message) bool { return m.Op.Logged() && seen.Add(1) == at })
			if at == 1 && !interrupted {
				t.Fatal("the trace has no logged message")
			}
			s.finish(key)
		}
	})
}

func TestKeyedSpanningMallocsOverlap(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		s, key := newKeyedSpan(t), newSpanKey()
		var attempts sync.WaitGroup
		for _, n := range s.Nodes {
			attempts.Go(func() {
				if _, err := s.malloc(t.Context(), n.Heap(), key); err != nil {
					t.Error(err)
				}
			})
		}
		attempts.Wait()
		s.finish(key)
	})
}

// The attempts keep the stored replies to RESERVE alive for longer than the home remembers that it has aborted their transaction.
// A clock advances only with its log, so a busy directory has forgotten the plan by then, and an idle one has not.
func TestKeyedSpanningMallocOutlastsItsAbort(t *testing.T) {
	slow.Thorough(t)
	for _, directory := range []string{"busy", "idle"} {
		testcluster.Subtest(t, directory+" directory", func(t *testing.T) {
			s, key := newKeyedSpan(t), newSpanKey()
			var clocks []message.Addr
			for c := range message.CompanyID(3) {
				x := testcluster.Must[message.Allocation](t)(s.Heap().MallocIn(t.Context(), c+1, 1, "clock"+c.String()))
				clocks = append(clocks, x.Address)
			}
			for range 2 {
				var reserves atomic.Int64
				if !s.interrupt(key, func(m *message.Message) bool { return m.Op == message.RESERVE && reserves.Add(1) == 2 }) {
					t.Fatal("the attempt was not interrupted")
				}
				for range message.ClientExpiry * 3 / 5 / time.Minute {
					time.Sleep(time.Minute)
					for _, a := range clocks {
						testcluster.Must[uint64](t)(s.Heap().WriteAt(t.Context(), []byte{1}, a))
					}
					if directory == "busy" { // a keyed Pin is a log entry there
						nothing := func() ([]byte, error) { return nil, nil }
						testcluster.Must[[]byte](t)(s.Heap().Idempotent(newSpanKey()).Pin(t.Context(), "clock", nothing))
					}
				}
			}
			if err := s.Heap().FreeBatch(t.Context(), clocks); err != nil {
				t.Fatal(err)
			}
			s.finish(key)
		})
	}
}

func TestKeyedSpanningMallocIgnoresANewCompany(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		s, key := newKeyedSpan(t), newSpanKey()
		s.size = 8 << 20
		for c := range message.CompanyID(3) { // leave half of that size in each
			x, err := s.Heap().MallocIn(t.Context(), c+1, companyCapacity(t, s.Cluster)-s.size/2, "filler"+c.String())
			testcluster.Must[message.Allocation](t)(x, err)
		}
		first := testcluster.Must[message.Allocation](t)(s.malloc(t.Context(), s.Heap(), key))
		s.Join(1)
		s.WaitDirectory("a new company that has the space", func(d *message.Directory) bool {
			return len(d.Companies) > 4 && d.Companies[4].Capacity > s.size
		})
		for id, n := range s.Nodes {
			if got, err := s.malloc(t.Context(), n.Heap(), key); err != nil || got.Handle != first.Handle {
				t.Errorf("a retry at node %s returned %+v, %v; want %+v", id, got, err, first)
			}
		}
	})
}

func TestKeyedSpanningMallocRepeatsItsRefusal(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		s, key := newKeyedSpan(t), newSpanKey()
		other := testcluster.Must[message.Allocation](t)(s.Heap().Malloc(t.Context(), s.size))
		_, full := s.malloc(t.Context(), s.Heap(), key)
		if err := s.Heap().Free(t.Context(), other.Address); err != nil {
			t.Fatal(err)
		}
		_, again := s.malloc(t.Context(), s.Heap(), key)
		if message.CodeOf(full) != message.OutOfMemory || message.CodeOf(again) != message.OutOfMemory {
			t.Errorf("in a full heap: %v; its retry: %v", full, again)
		}
	})
}

// Python recognizes the refusal by its words, and allocates without a key.
func TestKeyedMallocDoesNotSpanDuringAnUpgrade(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := testcluster.Start(t, testcluster.Config{
			Nodes:    3,
			Options:  []testcluster.Option{testcluster.Companies(3), testcluster.Format(message.PreviousFormat)},
			Supports: message.PreviousFormat,
		})
		_, err := c.Heap().Idempotent(newSpanKey()).Malloc(t.Context(), companyCapacity(t, c)*2)
		if message.CodeOf(err) != message.OutOfMemory || !strings.Contains(err.Error(), "idempotency key") {
			t.Error(err)
		}
	})
}
