package quorum

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"dmalloc/internal/core/registers"
	"dmalloc/internal/core/registers/signed"
	"dmalloc/internal/server/registers/quorum/disk"
	"dmalloc/internal/transport/sigcache"
	"dmalloc/message"
)

// This file is the replica side of signed registers, which tolerate lying replicas. A writer first collects permits for its tag
// and value from a quorum (REGPERMIT), and then stores the value with these permits as its certificate (REGSTORE). A reader gets
// both (REGSHOW). For each permit, a replica durably records a promise, which keeps it from issuing a conflicting permit later.
//
// Package signed has the rules, and this file adds the storage. A register's promises are one value in a second store. While
// that value is being written, the next request must already see it, so signingState.pending holds it in memory until then. Each
// change gives the value a higher version. The version serves as its tag in the store, which keeps the value with the highest
// tag.

// Coordinator runs operations on signed registers for the Server. The node's own client implements it.
type Coordinator interface {
	// CopyRegister copies a register to its new replicas, in the epoch of a membership change, and returns the tag that they then
	// have.
	CopyRegister(ctx context.Context, id message.RegisterID, epoch uint64) (message.Tag, error)
	// AuditRegister tests the replicas of a register, and reports any liars that it finds to them.
	AuditRegister(ctx context.Context, id message.RegisterID)
}

// Signing is the additional configuration for signed registers.
type Signing struct {
	Key       signed.Key
	Directory *message.Directory // the directory as known at startup
	Client    Coordinator
}

// signingState is the part of a Server that exists only with signed registers.
type signingState struct {
	Signing
	trust    atomic.Pointer[signed.Trust] // the members and their keys, from the newest directory
	promises *disk.Store                  // each register's promises, with their version in Tag.TS
	toAudit  chan message.RegisterID      // capacity 1; storeSigned offers a register that was just written, and audit takes it

	mu       sync.Mutex                              // guards the fields below
	pending  map[message.RegisterID]*pendingPromises // the registers whose promises are being written
	evidence []signed.Evidence                       // proofs that members have lied; see handleLiars
}

// pendingPromises holds a register's promises while they are being written to disk.
type pendingPromises struct {
	signed.Promises
	version uint64 // increases with each change, and is stored as the tag
	waiting int    // the requests that wait for a write; the last of them removes the entry from signingState.pending
}

// LearnKeys adopts the keys of a directory, if it is newer. Call it before passing that directory's configuration to Learn.
func (k *Server) LearnKeys(d *message.Directory) {
	for k.signing != nil { // does nothing for plain registers; otherwise repeats until the swap succeeds or is unnecessary
		old := k.signing.trust.Load()
		if old != nil && old.Directory >= d.Epoch {
			return
		}
		trust := signed.NewTrust(d, sigcache.Verify)
		if k.signing.trust.CompareAndSwap(old, trust) {
			return
		}
	}
}

// handleSigned serves REGSHOW, REGPERMIT and REGSTORE. It builds and signs the response before waiting for the disk, and sends it
// afterward.
func (k *Server) handleSigned(m *message.Message, reply func(*message.Message)) {
	q, err := signed.ParseRequest(m)
	r := signed.Replica{Trust: k.signing.trust.Load(), Self: k.cfg.Self, Key: k.signing.Key}
	if err == nil {
		err = r.Validate(&q)
	}
	if err == nil {
		err = k.checkEpoch(q.Epoch)
	}
	if err != nil && m.Epoch > r.Directory {
		// m.Epoch is the epoch of the caller's directory, and r.Directory that of this node's. (q.Epoch is a register epoch.) The
		// caller's directory is newer, and may make the request valid.
		k.refreshDirectory(func() {})
		err = message.Errorf(message.Busy, "node %s is fetching a newer directory; nothing was changed; try again", k.cfg.Self.Node)
	}
	if err != nil {
		reply(m.Fail(err))
		return
	}

	// done sends the response once the request's effect is durable.
	var response signed.Reply
	done := func(err error) {
		if err == nil {
			err = k.checkEpoch(q.Epoch) // the epoch may have ended meanwhile (REGISTER7)
		}
		if err != nil {
			reply(m.Fail(err))
			return
		}
		a := m.Answer(message.Done, "")
		a.Data = response.Append(nil)
		reply(a)
	}

	switch m.Op {
	case message.REGSHOW:
		k.RecordReads(m.ReadCounts())
		response, err = k.show(r, &q)
		done(err)
	case message.REGSTORE:
		response = r.Stored(&q)
		k.storeSigned(q.Register, &q.Record, done)
	default: // REGPERMIT
		response = r.Permitted(&q)
		k.persistPromise(r, &q, done)
	}
}

// checkEpoch returns an error if this replica has moved past epoch, or has not yet made it durable. A put that is durable before
// this check passes is therefore visible in every later epoch (QUORUM2).
func (k *Server) checkEpoch(epoch uint64) error {
	own := k.Registers().Epoch
	switch {
	case own > epoch:
		k.counts.stale.Add(1)
		return message.Errorf(message.Stale, "node %s is in register epoch %d", k.cfg.Self.Node, own)
	case k.durableEpoch.Load() < epoch:
		return message.Errorf(message.Busy, "a new register configuration is being written to disk")
	}
	return nil
}

// readRecord reads a signed register from disk. It returns the zero record if the register was never written.
func (k *Server) readRecord(id message.RegisterID) (signed.Record, error) {
	have, found, err := k.store.Get(id, message.MaxData)
	if err != nil || !found {
		return signed.Record{}, err
	}
	return signed.ParseRecord(have.Value)
}

// show returns the reply to REGSHOW.
func (k *Server) show(r signed.Replica, q *signed.Request) (signed.Reply, error) {
	if lie := k.liar.nextLie(); lie != 0 { // an injected fault
		// ShownAsItIs allows a value that does not match its certificate.
		return r.ShownAsItIs(q, k.falseRecord(lie, q.Register)), nil
	}
	have, err := k.readRecord(q.Register)
	return r.Shown(q, have), err
}

// storeSigned stores a record that the caller has verified, and offers the register for an audit.
func (k *Server) storeSigned(id message.RegisterID, r *signed.Record, done func(error)) {
	have, _, _ := k.store.Tag(id)
	if r.Tag.Compare(have) <= 0 { // the replica already has this value or a newer one
		done(nil)
		return
	}

	k.rememberOld(id) // only for the injected fault `lie`
	k.store.PutSince(k.cfg.Stalls.Now(), id, r.Tag, r.Append(nil), done)
	select {
	case k.signing.toAudit <- id:
	default:
	}
}

// persistPromise records the promise that a permit implies, and calls done once it is durable (QUORUM5).
func (k *Server) persistPromise(r signed.Replica, q *signed.Request, done func(error)) {
	s := k.signing
	p, snapshot, err := s.updatePromises(r, q)
	if err != nil || p == nil { // p is nil if nothing needs to be written
		done(err)
		return
	}

	// Another request may write a later version first. That is safe: the store keeps the higher version, which includes every
	// promise of this one that still matters.
	s.promises.Put(q.Register, message.Tag{TS: snapshot.version}, snapshot.Append(nil), func(err error) {
		s.mu.Lock()
		p.waiting--
		if p.waiting == 0 {
			delete(s.pending, q.Register)
		}
		s.mu.Unlock()
		done(err)
	})
}

// updatePromises applies a permit request to a register's promises. If they need to be written, it returns two things: their
// entry in s.pending, and a copy of that entry, which the caller can write without holding s.mu. After the write, the caller must
// decrease the entry's count of waiting requests. The entry is nil if the promises are already durable.
func (s *signingState) updatePromises(r signed.Replica, q *signed.Request) (*pendingPromises, pendingPromises, error) {
	s.mu.Lock()
	defer s.mu.Unlock()

	p, err := s.loadPromises(q.Register)
	if err != nil {
		return nil, pendingPromises{}, err
	}

	next, err := r.Promise(q, p.Promises) // fails if the permit would conflict with an earlier promise
	changed := !next.Equal(p.Promises)
	alreadyDurable := !changed && p.waiting == 0 // otherwise even an unchanged request must wait for a write (QUORUM5)
	if err != nil || alreadyDurable {
		return nil, pendingPromises{}, err
	}

	if changed {
		p.Promises = next
		p.version++
	}
	p.waiting++
	s.pending[q.Register] = p
	return p, *p, nil
}

// loadPromises returns the latest promises of a register: those that are being written, or else those on disk. The caller holds
// s.mu.
func (s *signingState) loadPromises(id message.RegisterID) (*pendingPromises, error) {
	if p := s.pending[id]; p != nil {
		return p, nil
	}

	stored, _, err := s.promises.Get(id, message.MaxData)
	if err != nil {
		return nil, err
	}
	promises, err := signed.ParsePromises(stored.Value)
	if err != nil {
		return nil, err
	}
	return &pendingPromises{Promises: promises, version: stored.Tag.TS}, nil
}

// auditInterval is the minimum time between two audits by one node. An audit costs about as much as eight reads.
const auditInterval = time.Second

// audit tests the other replicas for lies, using recently written registers. It is idle while nothing is written.
func (k *Server) audit() {
	for {
		select {
		case <-k.ctx.Done():
			return
		case id := <-k.signing.toAudit:
			k.signing.Client.AuditRegister(k.ctx, id)
		}
		select {
		case <-k.ctx.Done():
		case <-time.After(auditInterval):
		}
	}
}

// fetchSigned fetches a register from a member and verifies its certificate. It returns the record in its stored encoding.
func (k *Server) fetchSigned(
	ctx context.Context,
	peer message.Member,
	id message.RegisterID,
	epoch uint64,
) (message.Tag, []byte, error) {
	// The request needs no nonce, because the certificate is valid no matter when the reply was sent.
	q := signed.Request{Op: message.REGSHOW, Register: id, Epoch: epoch, MaxSize: message.MaxSigned}
	m, err := k.call(ctx, peer.Node, q.Message())
	if err != nil {
		return message.Tag{}, nil, err
	}

	a, err := signed.ParseReply(m.Data)
	if err == nil {
		err = k.signing.trust.Load().Check(id, &a.Record)
	}
	if err != nil {
		return message.Tag{}, nil, fmt.Errorf("node %s listed %s but did not return it: %w", peer.Node, id, err)
	}
	return a.Record.Tag, a.Record.Append(nil), nil
}

// quorumSize returns the size of a quorum of group.
func (k *Server) quorumSize(group []message.Member) int {
	if k.signing != nil {
		return signed.Quorum(len(group))
	}
	return registers.Quorum(len(group))
}

// valueSize returns the size of a value, given its stored size, which includes any certificate.
func (k *Server) valueSize(stored int, tag message.Tag) uint64 {
	if k.signing != nil {
		certifiedIn := tag.Op // the epoch of the certificate, whose size depends on the number of replicas at that time
		stored -= signed.Overhead(k.Registers().LayoutAt(certifiedIn).Replicas)
	}
	return uint64(stored)
}
