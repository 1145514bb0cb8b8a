package leases

import (
	"testing"

	"dmalloc/message"
)

// script drives the cluster of model_test.go through one fixed order of events.
type script struct {
	*cluster
	t       *testing.T
	current int // index of the leader
}

func newScript(t *testing.T) *script {
	return &script{newCluster(none, &scenario{}), t, 0}
}

// request sends a LEASE from holder i.
func (s *script) request(i int, l Lease) packet {
	l.Node, l.Session = message.NodeID(i), 1
	f := packet{kind: requested, holder: int8(i), lease: l, sent: s.now}
	s.send(f)
	return f
}

// apply applies a LEASE, and returns its reply if it was granted.
func (s *script) apply(f packet) (answer packet, ok bool) {
	before := s.table.Last()
	s.grant(f, s.current)
	s.verify()
	if s.table.Last() == before {
		return packet{}, false
	}
	return s.inFlight[len(s.inFlight)-1], true
}

// deliver delivers a message in flight.
func (s *script) deliver(f packet) {
	s.t.Helper()
	s.dequeue(f)
	s.arrive(f)
	s.verify()
}

// acquire requests, grants and delivers a lease in one step.
func (s *script) acquire(i int, l Lease) Lease {
	s.t.Helper()
	answer, ok := s.apply(s.request(i, l))
	if !ok {
		s.t.Fatalf("holder %d does not get %+v", i, l)
	}
	s.deliver(answer)
	return answer.lease
}

// revokes returns the REVOKEs in flight.
func (s *script) revokes() (all []packet) {
	for _, f := range s.inFlight {
		if f.kind == revoke {
			all = append(all, f)
		}
	}
	return all
}

// verify checks the model's safety properties.
func (s *script) verify() {
	s.t.Helper()
	if s.check(); s.violation != "" {
		s.t.Fatal(s.violation)
	}
}

func (s *script) advance(milliseconds int64) {
	s.now += milliseconds
	s.verify()
}

// expireDue has the leader expire the leases that are due, and returns the number that remain.
func (s *script) expireDue() int {
	s.t.Helper()
	s.expire(s.current)
	s.verify()
	return s.table.Len()
}

// newLeader switches to a new leader that loaded its state from a snapshot.
func (s *script) newLeader() {
	s.changeLeader()
	s.current = len(s.leaders) - 1
}

// tryWrite submits a WRITE with a token, and reports whether it was applied.
func (s *script) tryWrite(i int, token uint64) bool {
	s.version++
	f := packet{kind: put, holder: int8(i), value: s.version, lease: Lease{Token: token}}
	s.send(f)
	s.write(f, s.current)
	s.verify()
	return s.committed[0] == f.value
}

// withLeaderChanges runs a race once without a leader change, and once with a leader change before each step.
func withLeaderChanges(t *testing.T, steps int, race func(s *script, lose func(step int))) {
	for lost := range steps + 1 {
		s := newScript(t)
		race(s, func(step int) {
			if step == lost-1 {
				s.newLeader()
				s.verify()
			}
		})
	}
}

// awaitExpiry advances the clock until the leader has expired a lease, even if messages were lost.
func (s *script) awaitExpiry(token uint64) {
	s.t.Helper()
	for range 3 {
		s.advance(long)
		s.expireDue()
	}
	if _, ok := s.table.Get(token); ok {
		s.t.Fatalf("the lease with token %d never ends", token)
	}
}

// The holder releases a lease while it is being revoked.
func TestRevokeRacesWithRelease(t *testing.T) {
	withLeaderChanges(t, 4, func(s *script, lose func(int)) {
		old := s.acquire(0, toRead)
		want := s.request(1, toWrite)
		lose(0)
		s.apply(want)
		lose(1)
		s.holders[0].giveUp()
		s.send(packet{kind: released, lease: old})
		release := s.inFlight[len(s.inFlight)-1]
		for _, f := range s.revokes() {
			s.deliver(f)
		}
		lose(2)
		s.deliver(release)
		lose(3)
		if _, ok := s.apply(want); !ok {
			t.Error("the released pages are not free")
		}
		s.deliver(release) // again
		if s.expireDue() != 1 {
			t.Error("a late RELEASE ended another lease")
		}
	})
}

// LEASE15: a holder that receives the REVOKE before the grant does not accept the grant.
func TestRevokeComesBeforeTheGrant(t *testing.T) {
	withLeaderChanges(t, 2, func(s *script, lose func(int)) {
		answer, _ := s.apply(s.request(0, toRead))
		want := s.request(1, toWrite)
		lose(0)
		s.apply(want)
		for _, f := range s.revokes() {
			s.deliver(f)
		}
		lose(1)
		s.expireDue()
		s.deliver(answer)
		if s.holders[0].has {
			t.Error("the holder took a lease that it had agreed to give up")
		}
		s.awaitExpiry(answer.lease.Token)
		if _, ok := s.apply(want); !ok {
			t.Error("the next request is not granted")
		}
	})
}

// LEASE2: a late flush is rejected, even if the holder has a newer lease or no other node has one.
func TestFlushAfterExpiry(t *testing.T) {
	withLeaderChanges(t, 2, func(s *script, lose func(int)) {
		old := s.acquire(0, toWrite)
		if !s.tryWrite(0, old.Token) {
			t.Error("the holder cannot write")
		}
		lose(0)
		s.awaitExpiry(old.Token)
		if s.tryWrite(0, old.Token) {
			t.Error("a write under a lease that has ended was done")
		}
		lose(1)
		now := s.acquire(1, toWrite)
		if s.tryWrite(0, old.Token) || !s.tryWrite(1, now.Token) {
			t.Error("the older token is accepted, or the newer one is rejected")
		}
		s.awaitExpiry(now.Token)
		again := s.acquire(0, toWrite)
		if s.tryWrite(0, old.Token) || !s.tryWrite(0, again.Token) {
			t.Error("the older token is accepted, or the newer one is rejected")
		}
	})
}

// Two holders of shared leases both request exclusive ones. The shared leases must end first, and then each gets its turn.
func TestTwoUpgrades(t *testing.T) {
	withLeaderChanges(t, 3, func(s *script, lose func(int)) {
		s.acquire(0, toRead)
		s.acquire(1, toRead)
		a, b := s.request(0, toWrite), s.request(1, toWrite)
		s.apply(a)
		s.apply(b)
		lose(0)
		for _, f := range s.revokes() { // to both
			s.deliver(f)
		}
		lose(1)
		s.expireDue()
		for token := range uint64(2) {
			if _, ok := s.table.Get(token + 1); ok {
				s.awaitExpiry(token + 1) // the reply to the REVOKE went to the previous leader
			}
		}
		answer, ok := s.apply(a)
		if !ok {
			t.Fatal("nobody gets it")
		}
		s.deliver(answer)
		if _, ok := s.apply(b); ok {
			t.Fatal("both got it")
		}
		lose(2)
		s.awaitExpiry(answer.lease.Token)
		if _, ok := s.apply(b); !ok {
			t.Error("the second never gets its turn")
		}
	})
}

// LEASE12: the holder pauses for longer than its lease between checking the clock and replying.
func TestPausedBeforeTheAnswer(t *testing.T) {
	withLeaderChanges(t, 1, func(s *script, lose func(int)) {
		old := s.acquire(0, toRead)
		h := &s.holders[0]
		h.cached[0], h.reading, h.token = s.committed[0], true, old.Token
		lose(0)
		s.awaitExpiry(old.Token)
		now := s.acquire(1, toWrite)
		if !s.tryWrite(1, now.Token) {
			t.Error("the new holder cannot write")
		}
		s.answer(0) // fails if the holder returns the copied bytes
		s.verify()
	})
}

// A page is evicted while its lease is being revoked. Fetching it again must not put it back in the cache.
func TestEvictedUnderRevoke(t *testing.T) {
	withLeaderChanges(t, 2, func(s *script, lose func(int)) {
		old := s.acquire(0, toRead)
		want := s.request(1, toWrite)
		s.apply(want)
		h := &s.holders[0]
		h.cached[0] = s.committed[0]
		lose(0)
		h.cached[0] = -1 // evicted; the fill completes after the REVOKE
		for _, f := range s.revokes() {
			s.deliver(f)
		}
		if s.usable(h) || h.cached[0] != -1 {
			t.Error("the holder uses a revoked lease")
		}
		lose(1)
		s.expireDue()
		if _, stands := s.table.Get(old.Token); stands {
			s.awaitExpiry(old.Token)
		}
		if _, ok := s.apply(want); !ok {
			t.Error("the next request is not granted")
		}
	})
}

// LEASE13: a new leader waits the full length of an inherited lease, even if its predecessor had almost finished waiting. The
// predecessor's later decisions are rejected (LEASE4).
func TestNewLeaderWaits(t *testing.T) {
	s := newScript(t)
	old := s.acquire(0, toRead)
	s.advance(long - 100)
	s.newLeader()
	want := s.request(1, toWrite)
	s.advance(100)
	s.arrive(packet{kind: expired, leader: 0, lease: old})
	s.grant(want, 0)
	if s.expireDue() != 1 || s.table.Last() != old.Token {
		t.Error("the deposed leader's decision took effect, or the new one does not wait")
	}
	s.advance(long - 200)
	if s.expireDue() != 1 {
		t.Error("the new leader does not wait for long enough")
	}
	s.advance(100)
	if s.expireDue() != 0 {
		t.Error("the new leader waits for too long")
	}
}

// A request from a restarted process immediately ends the leases of its previous session.
func TestNewerSession(t *testing.T) {
	s := newScript(t)
	l := toWriteBoth
	l.Session = 3
	if out := s.table.Grant(0, l); out.Code != message.Done {
		t.Fatal(out)
	}
	l.First, l.Pages, l.Session = 1, 1, 4
	out := s.table.Grant(0, l)
	if out.Code != message.Done || len(out.Ended) != 1 || s.table.MayWrite(1, 0, 1) || !s.table.MayWrite(2, 1, 1) {
		t.Errorf("%+v", out)
	}
	l.Session = 3
	if out := s.table.Grant(0, l); out.Code != message.Fenced {
		t.Errorf("request from the older session: %+v", out)
	}
}
