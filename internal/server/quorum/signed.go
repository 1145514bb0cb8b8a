package quorum

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"dmalloc/internal/core/register"
	"dmalloc/internal/core/signed"
	"dmalloc/internal/server/quorum/disk"
	"dmalloc/internal/sigcache"
	"dmalloc/message"
)

// Coordinator does operations on signed registers for the Keeper. The node's own client has it.
type Coordinator interface {
	// CopyRegister brings a register to its new replicas, in the epoch of a change, and returns the tag that they have then.
	CopyRegister(ctx context.Context, id message.RegisterID, epoch uint64) (message.Tag, error)
	// AuditRegister tests the replicas of a register, and tells them of the liars that it finds.
	AuditRegister(ctx context.Context, id message.RegisterID)
}

// Signing is what a Keeper of signed registers needs beside.
type Signing struct {
	Key       signed.Key
	Directory *message.Directory // as it is known at the start
	Client    Coordinator
}

// signing is the part of a Keeper that only signed registers have.
type signingState struct {
	Signing
	trust    atomic.Pointer[signed.Trust]
	promises *disk.Store             // by register; the timestamp counts their changes
	toAudit  chan message.RegisterID // one slot: a register that is to be audited

	mu       sync.Mutex // guards what follows
	pending  map[message.RegisterID]*pendingPromises
	evidence []signed.Evidence
}

// promised are promises on their way to the disk.
type pendingPromises struct {
	signed.Promises
	version uint64
	waiting int // requests
}

// LearnKeys takes in the keys of a directory, before Learn gets its configuration.
func (k *Keeper) LearnKeys(d *message.Directory) {
	for k.signing != nil {
		old := k.signing.trust.Load()
		if old != nil && old.Directory >= d.Epoch || k.signing.trust.CompareAndSwap(old, signed.NewTrust(d, sigcache.Verify)) {
			return
		}
	}
}

// answerSigned does REGSHOW, REGPERMIT and REGSTORE. An answer is signed before the disk is waited for, and sent after that.
func (k *Keeper) handleSigned(m *message.Message, reply func(*message.Message)) {
	q, err := signed.ParseRequest(m)
	r := signed.Replica{Trust: k.signing.trust.Load(), Self: k.cfg.Self, Key: k.signing.Key}
	if err == nil {
		err = r.Judge(&q)
	}
	if err == nil {
		err = k.checkEpoch(q.Epoch)
	}
	if err != nil && m.Epoch > r.Directory {
		k.refreshDirectory(func() {})
		err = message.Errorf(message.Busy, "node %s is fetching a newer directory; nothing was changed; try again", k.cfg.Self.Node)
	}
	if err != nil {
		reply(m.Fail(err))
		return
	}
	var response signed.Reply
	done := func(err error) {
		if err == nil {
			err = k.checkEpoch(q.Epoch) // REGISTER7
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
		k.Count(m.Seq, m.Low)
		response, err = k.show(r, &q)
		done(err)
	case message.REGSTORE:
		response = r.Stored(&q)
		k.storeSigned(q.Register, &q.Record, done)
	default:
		response = r.Permitted(&q)
		k.persistPromise(r, &q, done)
	}
}

// serves is nil if the epoch is this replica's, and on its disk. A put that is done before it is asked is therefore shown in every
// later epoch: QUORUM2.
func (k *Keeper) checkEpoch(epoch uint64) error {
	switch own := k.Registers().Epoch; {
	case own > epoch:
		k.counts.stale.Add(1)
		return message.Errorf(message.Stale, "node %s is in register epoch %d", k.cfg.Self.Node, own)
	case k.durableEpoch.Load() < epoch:
		return message.Errorf(message.Busy, "a new register configuration is being written to disk")
	}
	return nil
}

// record reads a signed register from the disk.
func (k *Keeper) readRecord(id message.RegisterID) (signed.Record, error) {
	have, found, err := k.store.Get(id, message.MaxData)
	if err != nil || !found {
		return signed.Record{}, err
	}
	return signed.ParseRecord(have.Value)
}

func (k *Keeper) show(r signed.Replica, q *signed.Request) (signed.Reply, error) {
	if lie := k.liar.nextLie(); lie != 0 {
		return r.ShownAsItIs(q, k.falseRecord(lie, q.Register)), nil
	}
	have, err := k.readRecord(q.Register)
	return r.Shown(q, have), err
}

// keepSigned stores a record that was checked.
func (k *Keeper) storeSigned(id message.RegisterID, r *signed.Record, done func(error)) {
	if have, _, _ := k.store.Tag(id); r.Tag.Compare(have) <= 0 {
		done(nil)
		return
	}
	k.rememberOld(id)
	k.store.PutSince(k.cfg.Gap.Now(), id, r.Tag, r.Append(nil), done)
	select {
	case k.signing.toAudit <- id:
	default:
	}
}

// promise calls done when the disk has what a permit commits this replica to: QUORUM5.
func (k *Keeper) persistPromise(r signed.Replica, q *signed.Request, done func(error)) {
	s := k.signing
	p, now, err := s.updatePromises(r, q)
	if err != nil || p == nil {
		done(err)
		return
	}
	// A later version has all that this one still needs, so they may pass each other.
	s.promises.Put(q.Register, message.Tag{TS: now.version}, now.Append(nil), func(err error) {
		s.mu.Lock()
		if p.waiting--; p.waiting == 0 {
			delete(s.pending, q.Register)
		}
		s.mu.Unlock()
		done(err)
	})
}

// promise changes the promises of a register. It returns the row of pending that has to be given back, or nil if the disk has them.
func (s *signingState) updatePromises(r signed.Replica, q *signed.Request) (p *pendingPromises, now pendingPromises, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if p = s.pending[q.Register]; p == nil {
		have, _, err := s.promises.Get(q.Register, message.MaxData)
		if p = (&pendingPromises{version: have.Tag.TS}); err == nil {
			p.Promises, err = signed.ParsePromises(have.Value)
		}
		if err != nil {
			return nil, now, err
		}
	}
	next, err := r.Promise(q, p.Promises)
	changed := !next.Equal(p.Promises)
	if err != nil || !changed && p.waiting == 0 {
		return nil, now, err
	}
	if changed {
		p.Promises = next
		p.version++
	}
	p.waiting++
	s.pending[q.Register] = p
	return p, *p, nil
}

// auditEvery is the least time between two audits by one node. Each costs about as much as eight reads.
const auditInterval = time.Second

// audit tests the other replicas with registers that were written lately. While nothing is written it does nothing.
func (k *Keeper) audit() {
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

// fetchSigned asks a member for a register, and checks its certificate. It returns the record as it is kept.
func (k *Keeper) fetchSigned(ctx context.Context, peer message.Member, id message.RegisterID, epoch uint64) (message.Tag, []byte, error) {
	q := signed.Request{Op: message.REGSHOW, Register: id, Epoch: epoch, Most: message.MaxSigned} // a certificate needs no nonce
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

// quorum is how many of a group make one.
func (k *Keeper) quorumSize(group []message.Member) int {
	if k.signing != nil {
		return signed.Quorum(len(group))
	}
	return register.Quorum(len(group))
}

// valueSize is the size of a value that takes so many bytes on the disk.
func (k *Keeper) valueSize(stored int) uint64 {
	if k.signing != nil {
		stored -= signed.Overhead(k.Registers().Replicas)
	}
	return uint64(stored)
}
