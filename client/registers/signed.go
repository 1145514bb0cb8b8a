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

	"dmalloc/internal/client/rpc"
	"dmalloc/internal/client/scope"
	"dmalloc/internal/core/registers/signed"
	"dmalloc/internal/transport/sigcache"
	"dmalloc/message"
)

// This file reads and writes signed registers. A replica permits each writer only one open write per register (SIGNED6). If a
// caller gives up on a write that has already chosen its tag, the write is abandoned but still open. The client remembers it in
// signer.unfinished, and must finish it before its next write to that register. withWriteLock does so.
//
// runAndAccuse runs an operation against the replicas, and reports the liars that the operation has exposed.

// maxUnfinished is how many abandoned writes may wait for the next write to their register. Beyond it, every write first
// finishes one of them.
const maxUnfinished = 64

// signer is a client's state for signed registers.
type signer struct {
	key      func() signed.Key                  // the key that signs this client's writes; generated on first use, and never stored
	listing  chan struct{}                      // semaphore: its holder asks the directory to add the key to its writers (ListKey)
	listed   atomic.Bool                        // the directory has been asked to do so
	trust    atomic.Pointer[signed.Trust]       // caches the result of RegisterClient.trust
	lastUsed atomic.Pointer[message.RegisterID] // the register last read or written, which Status audits

	mu         sync.Mutex // guards what follows
	locks      map[message.RegisterID]*writeLock
	unfinished map[message.RegisterID]*signed.Operation // writes that were abandoned after they chose their tag
	accused    map[message.Member]time.Time             // when this client last accused each member
}

// writeLock serializes a client's writes to one register, because replicas permit each key one open write (SIGNED6).
type writeLock struct {
	held  chan struct{} // semaphore
	users int           // the writes that hold the lock or wait for it
}

func newSigner() *signer {
	return &signer{
		key: sync.OnceValue(func() signed.Key {
			seed := newNonce()
			return sigcache.Key{PrivateKey: signed.NewKey(seed[:ed25519.SeedSize])}
		}),
		listing:    make(chan struct{}, 1),
		locks:      map[message.RegisterID]*writeLock{},
		unfinished: map[message.RegisterID]*signed.Operation{},
		accused:    map[message.Member]time.Time{},
	}
}

func newNonce() (n signed.Nonce) {
	_, _ = rand.Read(n[:]) // it cannot fail
	return n
}

// trust returns the members and keys of the newest known directory.
func (rc RegisterClient) trust() *signed.Trust {
	s := rc.shared.signer
	d := rc.rpc.Directory()
	for {
		old := s.trust.Load()
		if old != nil && old.Directory >= d.Epoch { // old.Directory is the epoch of the directory that old was built from
			return old
		}
		s.trust.CompareAndSwap(old, signed.NewTrust(d, sigcache.Verify))
	}
}

// readSigned reads a signed register.
func (rc RegisterClient) readSigned(ctx context.Context, id message.RegisterID) (Register, error) {
	rc.shared.signer.lastUsed.Store(&id)
	op := signed.NewRead(rc.trust(), id, newNonce())
	const writes = false // a read needs no writer key
	r, err := rc.runAndAccuse(ctx, op, writes)
	if err != nil {
		return Register{}, withOutcome(err, "nothing was read")
	}
	return rc.finishRead(id, Register{Address: id.Address, Value: r.Value, Tag: r.Tag, Rounds: op.Rounds()})
}

// writeSigned writes a signed register. Its error says whether the write may still take effect.
func (rc RegisterClient) writeSigned(ctx context.Context, id message.RegisterID, value []byte) (message.Tag, error) {
	if len(value) > message.MaxSigned {
		return message.Tag{}, signed.TooLong(id, len(value))
	}
	s := rc.shared.signer
	s.lastUsed.Store(&id)

	// Make sure that the directory lists this client's key, and that abandoned writes do not pile up.
	err := ListKey(ctx, rc)
	other, tooMany := s.tooManyUnfinished()
	if tooMany && err == nil {
		err = rc.withWriteLock(ctx, other, func() {}) // taking the lock finishes the abandoned write
	}

	var op *signed.Operation // nil if the write has not begun
	var r signed.Record
	var writeErr error // of the write itself, whereas err is from the steps before it
	if err == nil {
		err = rc.withWriteLock(ctx, id, func() {
			op = signed.NewWrite(rc.trust(), id, newNonce(), s.key(), slices.Clone(value)) // op may outlive this call
			r, writeErr = rc.runSignedWrite(ctx, id, op)
		})
	}

	// The outcome depends on how far the write has come. Each case assumes that those before it do not apply.
	switch {
	case err == nil && writeErr == nil:
		return r.Tag, nil
	case op != nil && op.Chosen(): // the write has chosen its tag, so a replica may have its value
		return message.Tag{}, withOutcome(writeErr, "the outcome is unknown: the write may still take effect")
	case op != nil: // the write has failed before it chose a tag
		err = writeErr
	}
	return message.Tag{}, withOutcome(err, "nothing was changed")
}

// runSignedWrite runs a write while the register's writeLock is held. If the write is abandoned after it chose its tag, it
// is recorded, and the next write finishes it.
func (rc RegisterClient) runSignedWrite(ctx context.Context, id message.RegisterID, op *signed.Operation) (signed.Record, error) {
	const writes = true // the directory must list this client's key
	r, err := rc.runAndAccuse(ctx, op, writes)

	s := rc.shared.signer
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.unfinished, id)
	if op.Chosen() && !op.Done() {
		s.unfinished[id] = op
	}
	return r, err
}

// tooManyUnfinished reports whether more than maxUnfinished writes are abandoned, and returns the register of any one of them.
func (s *signer) tooManyUnfinished() (id message.RegisterID, many bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for id = range s.unfinished {
		break
	}
	return id, len(s.unfinished) > maxUnfinished
}

// withWriteLock calls do after this client's earlier writes to the register have completed. It finishes an abandoned one
// itself.
func (rc RegisterClient) withWriteLock(ctx context.Context, id message.RegisterID, do func()) error {
	s := rc.shared.signer
	// Find or create the register's lock. The last user deletes it.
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
		lock.users--
		if lock.users == 0 {
			delete(s.locks, id)
		}
	}()

	select {
	case lock.held <- struct{}{}:
		defer func() { <-lock.held }()
	case <-ctx.Done():
		return rpc.Expired(ctx, "waiting for this client's earlier writes to "+registerName(id), "nothing was changed")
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

// canceledOrUnavailable returns the error of a wait that ended with ctx.
func canceledOrUnavailable(ctx context.Context, format string, args ...any) error {
	if errors.Is(ctx.Err(), context.Canceled) {
		return message.Errorf(message.Canceled, "canceled")
	}
	return message.Errorf(message.Unavailable, format, args...)
}

// withOutcome appends to err what is known of the operation's outcome.
func withOutcome(err error, known string) error {
	return message.Errorf(message.CodeOf(err), "%v; %s", err, known)
}

// CopyRegister copies a signed register to its new replicas during the membership change of an epoch. It returns the tag
// that they then have.
func CopyRegister(ctx context.Context, rc RegisterClient, id message.RegisterID, epoch uint64) (message.Tag, error) {
	if err := scope.Refuse(ctx); err != nil {
		return message.Tag{}, err
	}
	if rc.trust().Registers.Epoch < epoch {
		rc.rpc.CurrentDirectory(ctx) // updates the cached directory, and so the trust
	}
	t := rc.trust()
	if t.Registers.Epoch != epoch {
		return message.Tag{}, message.Errorf(message.Stale, "%s was not copied: the register epoch is %d, not %d", id, t.Registers.Epoch, epoch)
	}

	const writes = false // a copy stores an existing certified value, and needs no writer key
	r, err := rc.runAndAccuse(ctx, signed.NewCopy(t, id, newNonce()), writes)
	return r.Tag, err
}
