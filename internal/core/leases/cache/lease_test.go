package cache

import (
	"reflect"
	"testing"
	"time"

	"dmalloc/message"
)

func TestUntil(t *testing.T) {
	for _, x := range []struct {
		ms   uint64
		want time.Duration
	}{
		{10_000, 9880 * time.Millisecond},
		{message.MaxLease, 29_680 * time.Millisecond},
		{message.MaxLease * 100, 29_680 * time.Millisecond},
		{20, -200 * time.Microsecond},
	} {
		if got := Until(second, x.ms); got != second+x.want {
			t.Errorf("a lease of %d ms is used for %v; want %v", x.ms, got-second, x.want)
		}
	}
}

// The holder counts from when it sent the LEASE, and stops early (LEASE11).
func TestUseEndsBeforeTheLease(t *testing.T) {
	r := newFixture(t)
	sent := r.now
	r.now += 9 * second // a slow reply
	if ok, _ := r.Granted(lease(5, "r", 0, 1), sent, r.now); !ok {
		t.Fatal("not granted")
	}
	r.fill(0, 1)
	r.now = sent + 9880*time.Millisecond - 1
	r.expectHit(0, 0, r.at(base, 16))
	r.now++
	r.expectMiss(0)
	if ok, _ := r.Granted(lease(6, "r", 2, 1), sent, r.now); ok {
		t.Error("a lease that had expired on arrival is used")
	}
}

// A holder that is paused between copying and replying must notice the expiry, so it reads the clock after the copy (LEASE12).
func TestPausedBetweenCheckAndAnswer(t *testing.T) {
	for _, size := range []int{16, ps + 16} {
		r := newFixture(t)
		r.grant(5, "r", 0, 2)
		r.fill(0, 2)
		p := make([]byte, size)
		calls := 0
		ok := r.Read(base, none, p, func() time.Duration {
			if calls++; calls == 1 && p[1] == r.leader[1] && p[size-1] == r.leader[size-1] {
				return 10 * second // paused after the copy
			}
			return 0
		})
		if ok || calls == 0 {
			t.Errorf("%d bytes were answered after the lease, or the clock was read %d times before they were copied", size, calls)
		}
	}
}

func TestRefusedGrants(t *testing.T) {
	for _, x := range []struct {
		name string
		edit func(l *message.Lease)
	}{
		{"no token", func(l *message.Lease) { l.Token = 0 }},
		{"no mode", func(l *message.Lease) { l.Mode = "" }},
		{"unknown mode", func(l *message.Lease) { l.Mode = "x" }},
		{"another company", func(l *message.Lease) { l.Company = 2 }},
		{"no company", func(l *message.Lease) { l.Company, l.Address = 0, 0 }},
		{"half a page", func(l *message.Lease) { l.Address += 16 }},
		{"no size", func(l *message.Lease) { l.Size = 0 }},
		{"half a page more", func(l *message.Lease) { l.Size += 16 }},
		{"beyond the window", func(l *message.Lease) { l.Size = message.WindowSize }},
		{"beyond everything", func(l *message.Lease) { l.Size = 1<<64 - ps }},
		{"no length", func(l *message.Lease) { l.LengthMS = 0 }},
	} {
		r := newFixture(t)
		l := lease(5, "r", 0, 1)
		x.edit(&l)
		if ok, _ := r.Granted(l, r.now, r.now); ok {
			t.Errorf("%s: the lease is used", x.name)
		}
		r.equal("leases after "+x.name, r.Stats().Leases, uint64(0))
	}
}

// A REVOKE can overtake the grant of its lease (LEASE15).
func TestRevokeBeforeTheGrant(t *testing.T) {
	for _, size := range []uint64{ps, 0} { // with and without a range in the REVOKE
		r := newFixture(t)
		if pieces := r.Revoke(leaseRef(5, addr(0, 0), size)); pieces != nil || !r.Gone(leaseRef(5, addr(0, 0), 0)) {
			t.Fatal("revoking a lease that was never held does not complete at once")
		}
		for token := uint64(4); token <= 5; token++ {
			if ok, _ := r.Granted(lease(token, "r", 0, 1), r.now, r.now); ok {
				t.Errorf("lease %d is used after 5 was revoked", token)
			}
		}
		r.grant(6, "r", 0, 1)
	}
}

// The revoked lease replaced an older lease of this node, but its grant has not arrived yet.
func TestRevokeOfUnseenReplacement(t *testing.T) {
	for _, size := range []uint64{ps, 0} {
		r := newFixture(t)
		r.grant(5, "wb", 0, 1)
		r.grant(6, "r", 1, 1)
		r.fill(0, 1)
		r.fill(1, 1)
		r.absorb(0, 0, "mine")
		pieces := r.Revoke(leaseRef(7, addr(0, 0), size))
		r.expectMiss(0)
		r.equal("gone", r.Gone(leaseRef(7, addr(0, 0), size)), false)
		if lost := r.Flushed(pieces[0], Fenced); len(lost) != 1 {
			t.Errorf("%v is lost", lost)
		}
		r.equal("gone after the loss was reported", r.Gone(leaseRef(7, addr(0, 0), size)), true)
		if _, ok := r.read(1, 0, 8); ok != (size > 0) {
			t.Errorf("the neighboring page is a hit: %v", ok)
		}
	}
}

// A RELEASE races with a REVOKE, and a retried request then delivers the grant again.
func TestRevokeRacesWithRelease(t *testing.T) {
	r := newFixture(t)
	r.grant(5, "r", 0, 1)
	r.fill(0, 1)
	r.Release(leaseRef(5, addr(0, 0), 0))
	r.expectMiss(0)
	r.Revoke(leaseRef(5, addr(0, 0), ps))
	r.equal("gone", r.Gone(leaseRef(5, addr(0, 0), 0)), true)
	if ok, _ := r.Granted(lease(5, "r", 0, 1), r.now, r.now); ok {
		t.Error("a released lease is used again")
	}
}

func TestGrantTwice(t *testing.T) {
	r := newFixture(t)
	r.grant(5, "r", 0, 1)
	if ok, _ := r.Granted(lease(5, "r", 0, 1), r.now+second, r.now+second); !ok {
		t.Error("a duplicate grant ends the lease")
	}
	r.equal("time left", r.Held(0)[0].LeftMS, uint64(9880))
}

// The replies to two LEASEs arrive out of order.
func TestOlderGrantComesLater(t *testing.T) {
	r := newFixture(t)
	r.grant(9, "w", 0, 2)
	if ok, _ := r.Granted(lease(7, "r", 0, 1), r.now, r.now); ok {
		t.Error("an older lease takes the place of a newer one")
	}
	r.equal("leases", r.Stats().Leases, uint64(1))
}

// A new lease inherits cached pages only if the old lease is still usable.
func TestReplacedLease(t *testing.T) {
	r := newFixture(t)
	r.grant(5, "wb", 1, 1)
	r.fill(1, 1)
	r.absorb(1, 0, "mine")
	late := r.want(1, 1)
	r.grant(7, "wb", 0, 3)
	r.expectHit(1, 0, []byte("mine"))
	if r.EndFill(late, late.Address, r.at(late.Address, ps), block()) {
		t.Error("a fill of the old lease was kept")
	}
	pieces := r.FlushAll()
	if len(pieces) != 1 || pieces[0].Token != 7 {
		t.Fatalf("%v is to be written back", pieces)
	}
	r.equal("the old lease is gone", r.Gone(leaseRef(5, addr(0, 0), 0)), true)
	r.now = 10 * second
	ok, lost := r.Granted(lease(8, "wb", 0, 3), r.now, r.now)
	r.expectMiss(1)
	if !ok || lost != nil { // Flushed reports the loss of bytes in flight
		t.Errorf("%v, lost %v", ok, lost)
	}
	if lost := r.Flushed(pieces[0], Fenced); !reflect.DeepEqual(lost, []Range{{addr(1, 0), 4}}) {
		t.Errorf("%v is lost", lost)
	}
}

func TestLeaseReplacedDuringFlush(t *testing.T) {
	for _, outcome := range []Outcome{Written, Refused, Fenced, Unknown} {
		r := newFixture(t)
		r.grant(5, "wb", 0, 1)
		r.fill(0, 1)
		r.absorb(0, 0, "mine")
		old := r.FlushAll()
		r.grant(7, "wb", 0, 1)
		if lost := r.Flushed(old[0], outcome); lost != nil {
			t.Errorf("outcome %d: %v is lost, but the new lease has it", outcome, lost)
		}
		r.completeFlush(r.FlushAll()...)
		r.expectHit(0, 0, []byte("mine"))
		r.equal("unwritten", r.Unwritten(base, ps), uint64(0))
		r.equal("at the leader", string(r.leader[:4]), "mine")
	}
}

func TestDowngradeLosesDirtyBytes(t *testing.T) {
	r := newFixture(t)
	r.grant(5, "wb", 0, 1)
	r.fill(0, 1)
	r.absorb(0, 8, "mine")
	ok, lost := r.Granted(lease(7, "r", 0, 1), r.now, r.now)
	if !ok || !reflect.DeepEqual(lost, []Range{{addr(0, 8), 4}}) {
		t.Errorf("%v, lost %v", ok, lost)
	}
	r.expectMiss(0)
	r.equal("lost", r.Stats().Lost, uint64(4))
}

// Merging floors may forbid more tokens, but never fewer (CACHE7).
func TestManyRevoked(t *testing.T) {
	r := newFixture(t)
	for i := range 3 * maxFloors {
		r.Revoke(leaseRef(uint64(i+1), addr(2*i, 0), ps))
	}
	for i := range 3 * maxFloors {
		if ok, _ := r.Granted(lease(uint64(i+1), "r", 2*i, 1), r.now, r.now); ok {
			t.Fatalf("lease %d is used", i+1)
		}
	}
	r.equal("floors", len(r.companies[1].floors), maxFloors)
	r.grant(uint64(3*maxFloors+1), "r", 0, 1)
}

func TestTooManyLeases(t *testing.T) {
	r := newFixture(t)
	for i := range MaxLeases {
		r.grant(uint64(i+1), "r", i, 1)
	}
	if ok, _ := r.Granted(lease(MaxLeases+1, "r", MaxLeases, 1), r.now, r.now); ok {
		t.Error("one lease too many is used")
	}
	r.Release(leaseRef(7, addr(6, 0), ps))
	r.grant(MaxLeases+2, "r", MaxLeases, 1)
	if lost := r.Drop(); lost != nil || r.Stats().Leases != 0 || r.Stats().Bytes != 0 {
		t.Errorf("%v lost, %+v", lost, r.Stats())
	}
}

func TestHeld(t *testing.T) {
	r := newFixture(t)
	r.grant(9, "w", 4, 2)
	r.grant(5, "r", 0, 1)
	r.now = 2 * second
	got := r.Held(r.now)
	if len(got) != 2 || got[0].Token != 5 || got[1].Token != 9 || got[1].LeftMS != 7880 || got[1].Size != 2*ps {
		t.Errorf("%+v", got)
	}
	r.Release(leaseRef(5, addr(0, 0), 0))
	r.equal("leases", len(r.Held(r.now)), 1)
	r.equal("leases after all have expired", len(r.Held(10*second)), 0)
}

func TestInvalidArguments(t *testing.T) {
	r := newFixture(t)
	r.Revoke(message.Lease{Company: 99, Token: 5})
	r.Release(message.Lease{Token: 5})
	r.Abandon(message.Lease{Company: message.MaxCompany + 1, Token: 1})
	r.equal("gone", r.Gone(message.Lease{Company: 1 << 31, Token: 5}), true)
	r.equal("filled", r.EndFill(Fill{}, base, []byte("x"), block()), false)
	r.End(&Write{}, Written, nil)
	r.Flushed(DirtyRange{}, Written)
	for _, a := range []message.Addr{0, base, message.HeapBase, message.HeapBase + message.WindowSize - 8, 1<<64 - 1} {
		for _, n := range []int{0, 1, 16, message.MaxData, 2 * message.MaxData} {
			r.equal("read", r.Read(a, none, make([]byte, n), r.clock), false)
			r.equal("absorbed", r.Buffer(a, none, make([]byte, n), r.clock), NotBuffered)
			_, ok := r.BeginFill(a, uint64(n))
			r.equal("wanted", ok, false)
			w, _, _ := r.Begin(a, uint64(n), 0)
			r.equal("begun", w == nil, true)
			r.equal("flush", len(r.Flush(a, 1<<64-1)), 0)
		}
	}
}

// At and Any report a lease only while it is held.
func TestAt(t *testing.T) {
	c := New(1 << 20)
	l := message.Lease{Company: 1, Address: message.CompanyID(1).Base() + message.PageSize, Size: 2 * message.PageSize, Mode: "w", Token: 5, LengthMS: 1000}
	if _, ok := c.At(l.Address, 0); ok || c.Any() {
		t.Error("an empty cache holds something")
	}
	if ok, _ := c.Granted(l, 0, 0); !ok {
		t.Fatal("not granted")
	}
	for _, x := range []struct {
		at  message.Addr
		now time.Duration
		ok  bool
	}{
		{l.Address, 0, true},
		{l.Address + 2*message.PageSize - 1, 0, true},
		{l.Address - 1, 0, false},
		{l.Address + 2*message.PageSize, 0, false},
		{l.Address, Until(0, 1000), false},
		{0, 0, false},
	} {
		if got, ok := c.At(x.at, x.now); ok != x.ok || ok && (got.Token != 5 || got.LeftMS != 970) {
			t.Errorf("%+v: %+v %v", x, got, ok)
		}
	}
	c.Abandon(l)
	if _, ok := c.At(l.Address, 0); ok || c.Any() {
		t.Error("it is still there")
	}
}
