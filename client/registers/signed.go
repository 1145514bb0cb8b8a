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

// mostLeft is how many writes that were given up wait for the next write of their own register. Beyond it each write finishes one.
const mostLeft = 64

// signing is what a Heap knows for signed registers.
type signing struct {
	key     func() signed.Key // drawn when it is first needed, and never kept
	listing chan struct{}     // one slot: who has it asks the directory to list the key
	listed  atomic.Bool       // it has asked
	trust   atomic.Pointer[signed.Trust]
	last    atomic.Pointer[message.RegisterID] // that was read or written: Status audits it

	mu      sync.Mutex // guards what follows
	turns   map[message.RegisterID]*writeTurn
	left    map[message.RegisterID]*signed.Operation
	accused map[message.Member]time.Time
}

// writeTurn lets the writes of one register pass one by one: replicas permit a key no more (SIGNED6).
type writeTurn struct {
	taken chan struct{} // one slot
	users int
}

func newSigning() *signing {
	return &signing{listing: make(chan struct{}, 1), turns: map[message.RegisterID]*writeTurn{}, left: map[message.RegisterID]*signed.Operation{},
		accused: map[message.Member]time.Time{},
		key: sync.OnceValue(func() signed.Key {
			seed := salt()
			return sigcache.Key{PrivateKey: signed.NewKey(seed[:ed25519.SeedSize])}
		})}
}

func salt() (n signed.Nonce) {
	_, _ = rand.Read(n[:]) // it cannot fail
	return n
}

// trust is that of the newest directory.
func (h RegisterClient) trust() *signed.Trust {
	for s, d := h.regs.signs, h.backend.Directory(); ; {
		old := s.trust.Load()
		if old != nil && old.Directory >= d.Epoch {
			return old
		}
		s.trust.CompareAndSwap(old, signed.NewTrust(d, sigcache.Verify))
	}
}

func (h RegisterClient) readSigned(ctx context.Context, id message.RegisterID) (Register, error) {
	h.regs.signs.last.Store(&id)
	op := signed.NewRead(h.trust(), id, salt())
	r, err := h.drive(ctx, op, false)
	if err != nil {
		return Register{}, outcomeOf(err, "nothing was read")
	}
	return h.wasRead(id, Register{Address: id.Address, Value: r.Value, Tag: r.Tag, Rounds: op.Rounds()})
}

func (h RegisterClient) writeSigned(ctx context.Context, id message.RegisterID, value []byte) (message.Tag, error) {
	if len(value) > message.MaxSigned {
		return message.Tag{}, signed.TooLong(id, len(value))
	}
	s := h.regs.signs
	s.last.Store(&id)
	err := ListKey(ctx, h)
	if other, many := s.tooManyLeft(); many && err == nil {
		err = h.inTurn(ctx, other, func() {})
	}
	var op *signed.Operation
	var r signed.Record
	var failed error
	if err == nil {
		err = h.inTurn(ctx, id, func() {
			op = signed.NewWrite(h.trust(), id, salt(), s.key(), slices.Clone(value)) // it may outlive this call
			r, failed = h.write(ctx, id, op)
		})
	}
	switch {
	case err == nil && failed == nil:
		return r.Tag, nil
	case op != nil && op.Chosen():
		return message.Tag{}, outcomeOf(failed, "whether it was written cannot be known yet: it may still appear")
	case op != nil:
		err = failed
	}
	return message.Tag{}, outcomeOf(err, "nothing was written")
}

// write drives a write whose turn it is, and leaves it to the next one if it has to be finished.
func (h RegisterClient) write(ctx context.Context, id message.RegisterID, op *signed.Operation) (signed.Record, error) {
	r, err := h.drive(ctx, op, true)
	s := h.regs.signs
	s.mu.Lock()
	defer s.mu.Unlock()
	if delete(s.left, id); op.Chosen() && !op.Done() {
		s.left[id] = op
	}
	return r, err
}

func (s *signing) tooManyLeft() (id message.RegisterID, many bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for id = range s.left {
		break
	}
	return id, len(s.left) > mostLeft
}

// inTurn calls do when this client's earlier writes of a register have ended, also one that was given up.
func (h RegisterClient) inTurn(ctx context.Context, id message.RegisterID, do func()) error {
	s := h.regs.signs
	s.mu.Lock()
	t := s.turns[id]
	if t == nil {
		t = &writeTurn{taken: make(chan struct{}, 1)}
		s.turns[id] = t
	}
	t.users++
	s.mu.Unlock()
	defer func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		if t.users--; t.users == 0 {
			delete(s.turns, id)
		}
	}()
	select {
	case t.taken <- struct{}{}:
		defer func() { <-t.taken }()
	case <-ctx.Done():
		return rpc.Expired(ctx, "waiting for this client's earlier writes to "+registerName(id), "nothing was written")
	}
	s.mu.Lock()
	left := s.left[id]
	s.mu.Unlock()
	if left != nil {
		if _, err := h.write(ctx, id, left); err != nil {
			return err
		}
	}
	do()
	return nil
}

// gaveUp is the error of a wait that ctx has ended.
func gaveUp(ctx context.Context, format string, args ...any) error {
	if errors.Is(ctx.Err(), context.Canceled) {
		return message.Errorf(message.Canceled, "canceled")
	}
	return message.Errorf(message.Unavailable, format, args...)
}

// outcomeOf adds to an error what is known of its operation.
func outcomeOf(err error, known string) error {
	return message.Errorf(message.CodeOf(err), "%v; %s", err, known)
}

// CopyRegister brings a signed register to its new replicas, in the epoch of a change of members. It returns the tag that they have then.
func CopyRegister(ctx context.Context, h RegisterClient, id message.RegisterID, epoch uint64) (message.Tag, error) {
	if err := scope.Refuse(ctx); err != nil {
		return message.Tag{}, err
	}
	if h.trust().Registers.Epoch < epoch {
		rpc.CurrentDirectory(ctx, h.backend)
	}
	t := h.trust()
	if t.Registers.Epoch != epoch {
		return message.Tag{}, message.Errorf(message.Stale, "%s was not copied: the registers are at epoch %d, not at %d", id, t.Registers.Epoch, epoch)
	}
	r, err := h.drive(ctx, signed.NewCopy(t, id, salt()), false)
	return r.Tag, err
}
