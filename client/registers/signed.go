package registers

import (
	"context"
	"crypto/ed25519"
	"crypto/rand"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"dmalloc/client/internal/rpc"
	"dmalloc/client/internal/scope"
	"dmalloc/internal/core/signed"
	"dmalloc/internal/sigcache"
	"dmalloc/message"
)

// maxUnfinished is how many writes that were given up wait for the next write of their own register. Beyond it each write finishes one.
const maxUnfinished = 64

// signer is what a Heap knows for signed registers.
type signer struct {
	key      func() signed.Key // drawn when it is first needed, and never kept
	listing  chan struct{}     // one slot: who has it asks the directory to list the key
	listed   atomic.Bool       // it has asked
	trust    atomic.Pointer[signed.Trust]
	lastUsed atomic.Pointer[message.RegisterID] // that was read or written: Status audits it

	mu         sync.Mutex // guards what follows
	locks      map[message.RegisterID]*writeLock
	unfinished map[message.RegisterID]*signed.Operation
	accused    map[message.Member]time.Time
}

// writeLock lets the writes of one register pass one by one: replicas permit a key no more (SIGNED6).
type writeLock struct {
	held  chan struct{} // one slot
	users int
}

func newSigner() *signer {
	return &signer{listing: make(chan struct{}, 1), locks: map[message.RegisterID]*writeLock{}, unfinished: map[message.RegisterID]*signed.Operation{},
		accused: map[message.Member]time.Time{},
		key: sync.OnceValue(func() signed.Key {
			seed := newNonce()
			return sigcache.Key{PrivateKey: signed.NewKey(seed[:ed25519.SeedSize])}
		})}
}

func newNonce() (n signed.Nonce) {
	_, _ = rand.Read(n[:]) // it cannot fail
	return n
}

// trust is that of the newest directory.
func (rc RegisterClient) trust() *signed.Trust {
	for s, d := rc.shared.signer, rc.backend.Directory(); ; {
		old := s.trust.Load()
		if old != nil && old.Directory >= d.Epoch {
			return old
		}
		s.trust.CompareAndSwap(old, signed.NewTrust(d, sigcache.Verify))
	}
}

func (rc RegisterClient) readSigned(ctx context.Context, id message.RegisterID) (Register, error) {
	rc.shared.signer.lastUsed.Store(&id)
	op := signed.NewRead(rc.trust(), id, newNonce())
	r, err := rc.runAndAccuse(ctx, op, false)
	if err != nil {
		return Register{}, withOutcome(err, "nothing was read")
	}
	return rc.finishRead(id, Register{Address: id.Address, Value: r.Value, Tag: r.Tag, Rounds: op.Rounds()})
}

func (rc RegisterClient) writeSigned(ctx context.Context, id message.RegisterID, value []byte) (message.Tag, error) {
	if len(value) > message.MaxSigned {
		return message.Tag{}, signed.TooLong(id, len(value))
	}
	s := rc.shared.signer
	s.lastUsed.Store(&id)
	err := ListKey(ctx, rc)
	if other, many := s.tooManyUnfinished(); many && err == nil {
		err = rc.withWriteLock(ctx, other, func() {})
	}
	var op *signed.Operation
	var r signed.Record
	var failed error
	if err == nil {
		err = rc.withWriteLock(ctx, id, func() {
			op = signed.NewWrite(rc.trust(), id, newNonce(), s.key(), slices.Clone(value)) // it may outlive this call
			r, failed = rc.runSignedWrite(ctx, id, op)
		})
	}
	switch {
	case err == nil && failed == nil:
		return r.Tag, nil
	case op != nil && op.Chosen():
		return message.Tag{}, withOutcome(failed, "whether it was written cannot be known yet: it may still appear")
	case op != nil:
		err = failed
	}
	return message.Tag{}, withOutcome(err, "nothing was written")
}

// runSignedWrite drives a write whose turn it is, and leaves it to the next one if it has to be finished.
func (rc RegisterClient) runSignedWrite(ctx context.Context, id message.RegisterID, op *signed.Operation) (signed.Record, error) {
	r, err := rc.runAndAccuse(ctx, op, true)
	s := rc.shared.signer
	s.mu.Lock()
	defer s.mu.Unlock()
	if delete(s.unfinished, id); op.Chosen() && !op.Done() {
		s.unfinished[id] = op
	}
	return r, err
}

func (s *signer) tooManyUnfinished() (id message.RegisterID, many bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for id = range s.unfinished {
		break
	}
	return id, len(s.unfinished) > maxUnfinished
}

// withWriteLock calls do when this client's earlier writes of a register have ended, also one that was given up.
func (rc RegisterClient) withWriteLock(ctx context.Context, id message.RegisterID, do func()) error {
	s := rc.shared.signer
	s.mu.Lock()
	lock := s.locks[id]
	if lock == nil {
		lock = &writeLock{held: make(chan struct{}, 1)}
		s.locks[id] = lock
	}
	lock.users++
	s.mu.Unlock()
	defer func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		if lock.users--; lock.users == 0 {
			delete(s.locks, id)
		}
	}()
	select {
	case lock.held <- struct{}{}:
		defer func() { <-lock.held }()
	case <-ctx.Done():
		return rpc.Expired(ctx, "waiting for this client's earlier writes to "+registerName(id), "nothing was written")
	}
	s.mu.Lock()
	unfinished := s.unfinished[id]
	s.mu.Unlock()
	if unfinished != nil {
		if _, err := rc.runSignedWrite(ctx, id, unfinished); err != nil {
			return err
		}
	}
	do()
	return nil
}

// canceledOrUnavailable is the error of a wait that ctx has ended.
func canceledOrUnavailable(ctx context.Context, format string, args ...any) error {
	if errors.Is(ctx.Err(), context.Canceled) {
		return message.Errorf(message.Canceled, "canceled")
	}
	return message.Errorf(message.Unavailable, format, args...)
}

// withOutcome adds to an error what is known of its operation.
func withOutcome(err error, known string) error {
	return message.Errorf(message.CodeOf(err), "%v; %s", err, known)
}

// CopyRegister brings a signed register to its new replicas, in the epoch of a change of members. It returns the tag that they have then.
func CopyRegister(ctx context.Context, rc RegisterClient, id message.RegisterID, epoch uint64) (message.Tag, error) {
	if err := scope.Refuse(ctx); err != nil {
		return message.Tag{}, err
	}
	if rc.trust().Registers.Epoch < epoch {
		rpc.CurrentDirectory(ctx, rc.backend)
	}
	t := rc.trust()
	if t.Registers.Epoch != epoch {
		return message.Tag{}, message.Errorf(message.Stale, "%s was not copied: the registers are at epoch %d, not at %d", id, t.Registers.Epoch, epoch)
	}
	r, err := rc.runAndAccuse(ctx, signed.NewCopy(t, id, newNonce()), false)
	return r.Tag, err
}
