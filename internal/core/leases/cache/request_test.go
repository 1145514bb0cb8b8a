package cache

import "testing"

// CACHE9: the grant of the node's own next lease would fence a flush in flight, such as the one before a CAS. Dirty bytes are
// therefore flushed before the request is sent, even under expired leases, and no new ones are buffered meanwhile.
func TestNothingIsDirtyDuringLeaseRequest(t *testing.T) {
	r := newFixture(t)
	r.grant(5, "wb", 0, 2)
	r.grant(6, "wb", 4, 1)
	r.fill(0, 2)
	r.fill(4, 1)
	r.absorb(0, 0, "12345678")
	r.absorb(4, 0, "over")
	w, flying, _ := r.Begin(base, 8, r.now)
	r.Expire(r.now)
	q := r.BeginRequest(addr(0, 0), 0)
	pieces, ready := r.ReadyToRequest(q)
	if ready || len(pieces) != 1 || pieces[0].Token != 6 { // a later page, which may belong to the same block
		t.Fatalf("ready %v, and %v to be written back", ready, pieces)
	}
	r.completeFlush(pieces...)
	_, ready = r.ReadyToRequest(q)
	r.equal("ready while a piece is in flight", ready, false)
	r.completeFlush(flying...)
	_, ready = r.ReadyToRequest(q)
	r.equal("ready", ready, true)
	r.End(w, Written, []byte("87654321"))
	r.equal("absorbed", r.Buffer(addr(1, 0), none, []byte("x"), r.clock), NotBuffered)
	r.equal("asking", r.Requesting(addr(1, 0), 1), true)
	r.grant(7, "wb", 0, 2)
	r.equal("absorbed before the request has ended", r.Buffer(addr(1, 0), none, []byte("x"), r.clock), NotBuffered)
	r.EndRequest(q, true)
	r.absorb(1, 0, "x")
	r.equal("asking", r.Requesting(addr(1, 0), 1), false)
}

// CACHE9: a LEASE without a reply may have been granted. The existing leases on its pages stop absorbing writes. Later leases and
// leases on other pages still absorb them.
func TestLeaseRequestWithUnknownOutcome(t *testing.T) {
	r := newFixture(t)
	r.grant(5, "wb", 0, 2)
	r.grant(6, "wb", 2, 1)
	r.fill(0, 2)
	r.fill(2, 1)
	q := r.BeginRequest(addr(0, 0), 2*ps)
	_, ready := r.ReadyToRequest(q)
	r.equal("ready", ready, true)
	r.EndRequest(q, false)
	r.equal("absorbed", r.Buffer(addr(0, 0), none, []byte("x"), r.clock), NotBuffered)
	r.absorb(2, 0, "beside")
	r.expectHit(0, 0, r.at(addr(0, 0), 8))
	r.grant(8, "wb", 0, 2)
	r.absorb(0, 0, "new")
	q = r.BeginRequest(addr(0, 0), 2*ps)
	pieces, _ := r.ReadyToRequest(q)
	r.completeFlush(pieces...)
	r.EndRequest(q, true) // rejected: the existing lease is unaffected
	r.absorb(0, 0, "newer")
	r.EndRequest(r.BeginRequest(0, 0), true) // invalid address
}
