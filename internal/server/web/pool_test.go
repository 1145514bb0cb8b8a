package web

import (
	"context"
	"net"
	"net/netip"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

// occupy holds a part of a pool for a working request of the caller that ask uses.
func occupy(t *testing.T, p *pool, n int64) *share {
	t.Helper()
	s := p.newShare(&request{caller: identity{token: anonymous}})
	if !s.tryGrow(n) {
		t.Fatalf("the pool has no room for %d", n)
	}
	return s
}

func TestPoolReserves(t *testing.T) {
	p := newPool(64, time.Second)
	var shares []*share
	fill := func(token *credential, address byte) (n int) {
		for {
			s := p.newShare(&request{caller: identity{token, netip.AddrFrom4([4]byte{10, 0, 0, address})}})
			if !s.tryGrow(1) {
				return n
			}
			shares, n = append(shares, s), n+1
		}
	}
	a, b, c, d := &credential{}, &credential{}, &credential{}, &credential{}
	for i, step := range []struct {
		token   *credential
		address byte
		want    int
	}{{a, 1, 64}, {a, 2, 8}, {a, 3, 8}, {a, 4, 0}, {b, 1, 8}, {c, 1, 8}, {d, 1, 0}} {
		if got := fill(step.token, step.address); got != step.want {
			t.Errorf("step %d got %d; want %d", i, got, step.want)
		}
	}
	for _, s := range shares {
		s.release()
	}
	if p.used != 0 || len(p.holders)+len(p.byCaller)+len(p.byToken) != 0 {
		t.Errorf("after all releases: %+v", p)
	}
}

// Shares that grow in steps all finish, also beside a holder that stays, and exceed the limit by one request at most.
func TestGrowingSharesDoNotDeadlock(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const limit, largest = 32, 16
		p := newPool(limit, time.Hour)
		occupy(t, p, 4)
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		var wg sync.WaitGroup
		for range 100 {
			wg.Go(func() {
				s := p.newShare(&request{caller: identity{token: anonymous}})
				defer s.release()
				for size := int64(1); size <= largest; size *= growth {
					if err := s.grow(ctx, size); err != nil || p.inUse() > limit+largest {
						t.Errorf("growing to %d: %v, with %d in use", size, err, p.inUse())
						return
					}
					time.Sleep(time.Millisecond)
				}
			})
		}
		wg.Wait()
	})
}

func TestNetworkOf(t *testing.T) {
	for address, want := range map[string]string{"10.0.0.7": "10.0.0.7", "::ffff:10.0.0.7": "10.0.0.7", "2001:db8:1:2:3:4:5:6": "2001:db8:1:2::"} {
		if got := networkOf(&net.TCPAddr{IP: net.ParseIP(address)}); got.String() != want {
			t.Errorf("%s: %s; want %s", address, got, want)
		}
	}
}

func TestHolderGrowsBeforeNewRequestsBegin(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newPool(32, time.Hour)
		other, holder := occupy(t, p, 24), occupy(t, p, 8)
		newcomer := p.newShare(holder.request)
		for _, s := range []*share{newcomer, holder} {
			go func() { _ = s.grow(t.Context(), 20) }() // the newcomer waits until the test ends
			synctest.Wait()
		}

		other.release()
		synctest.Wait()
		if holder.held() != 20 || newcomer.held() != 0 {
			t.Errorf("the holder has %d, and the newcomer %d; want 20 and 0", holder.held(), newcomer.held())
		}
	})
}
