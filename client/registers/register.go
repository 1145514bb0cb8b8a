package registers

import (
	"context"
	"crypto/sha256"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"dmalloc/internal/client/idempotency"
	"dmalloc/internal/core/cluster/ring"
	"dmalloc/internal/core/registers"
	"dmalloc/message"
)

// DefaultHedge is the default of client.Config.Hedge, the shortest hedge delay.
const DefaultHedge = 30 * time.Millisecond

const (
	maxHedge          = 200 * time.Millisecond // the longest adaptive hedge delay
	minResendInterval = 250 * time.Millisecond // first wait before unanswered requests are resent; it doubles
	maxResendInterval = time.Second
	suspicionPeriod   = time.Second // how long a replica that did not answer in time is asked last
	inlineBytes       = 16 << 10    // a read gets a value up to this size from every replica it asks, and a larger one from the first only
)

// sharedState is the state that a client shares with those derived from it.
type sharedState struct {
	cfg    Config
	writer message.ClientID // the writer ID in tags; independent of the client ID of requests to companies

	mu     sync.Mutex // guards config, place and nodes
	config message.Registers
	place  *ring.Placement // of config; nil until it is needed
	nodes  map[message.NodeID]replicaStats

	opCounter     atomic.Uint64 // numbers the operations, and rotates the replica order
	oneRoundReads atomic.Uint64 // reads that took one round, not yet reported to a node
	twoRoundReads atomic.Uint64 // likewise, for two rounds
	meanRound     atomic.Int64  // moving average of the duration of a round, in nanoseconds
	signer        *signer       // used only if registers are signed
	coordinators  sync.Pool     // those that finished with no request in flight, so nothing else refers to them
}

// observeRound adds the duration of a round to the moving average that determines the hedge delay.
func (s *sharedState) observeRound(d time.Duration) {
	old := s.meanRound.Load()
	s.meanRound.Store(old + (int64(d)-old)/8) // a lost update is harmless
}

// hedgeDelay returns how long a round may take before the remaining replicas are asked: four average rounds, within bounds.
// Under load all rounds are slow, and more requests would make them slower.
func (s *sharedState) hedgeDelay(floor time.Duration) time.Duration {
	mean := time.Duration(s.meanRound.Load())
	return max(floor, min(4*mean, maxHedge))
}

// learn adopts c if it is newer than the configuration that the client knows.
func (s *sharedState) learn(c *message.Registers) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.adopt(c)
}

// adopt is learn for a caller that holds s.mu.
func (s *sharedState) adopt(c *message.Registers) {
	knowsNone := s.config.Epoch == 0
	if knowsNone || c.Epoch > s.config.Epoch {
		s.config = c.Clone()
		s.place = nil
	}
}

// placement returns the placement of the newest configuration that the directory or a replica has shown. It computes that on first
// use, because that is expensive and most clients use no registers.
func (rc RegisterClient) placement() *ring.Placement {
	s := rc.shared
	s.mu.Lock()
	defer s.mu.Unlock()
	s.adopt(&rc.rpc.Unkeyed().Directory().Registers)
	if s.place == nil {
		s.place = ring.Place(s.config)
	}
	return s.place
}

// ReadRegister reads the register with the given address. Registers are cells outside the heap that need no leader: they are
// available while a majority of their replicas answers. The read is linearizable: it returns the value of the last write
// that completed before it began, or of a concurrent write. The caller owns the value. NotWritten means that the register
// was never written, or that a restore has undone all its writes.
func (rc RegisterClient) ReadRegister(ctx context.Context, address uint64) (Register, error) {
	return withinBudget(ctx, func(brief bool) (Register, error) {
		return rc.read(ctx, message.RegisterID{Address: address}, brief)
	})
}

// Read is ReadRegister for a register in any space, such as that of job modules. If the register is erased, it returns the tag
// of the erasure together with NotWritten, because the next write must exceed that tag.
func Read(ctx context.Context, rc RegisterClient, id message.RegisterID) (Register, error) {
	const brief = false
	return rc.read(ctx, id, brief)
}

// read implements Read. If brief is set, it fails with longValueError instead of fetching a long value.
func (rc RegisterClient) read(ctx context.Context, id message.RegisterID, brief bool) (Register, error) {
	if rc.rpc.Directory().Settings.Signed {
		if brief { // a replica always sends the value with its signatures
			return Register{}, longValueError(message.MaxData)
		}
		return rc.readSigned(ctx, id)
	}
	for {
		// A read that sees an unfinished write must write the value back. A read-only client may not supply a value, so it
		// depends on the replica that has it. Conflict means that this replica has failed since, and the read then starts again.
		got, err := rc.readOnce(ctx, id, brief)
		if message.CodeOf(err) != message.Conflict {
			return got, err
		}
	}
}

// readOnce is one attempt to read an unsigned register.
func (rc RegisterClient) readOnce(ctx context.Context, id message.RegisterID, brief bool) (Register, error) {
	run := rc.newCoordinator(id)
	defer run.close()
	run.brief = brief

	c := run.call()
	run.values = run.order.nearest(run.values[:0]) // only these return a value that is larger than inlineBytes
	c.Values = run.values
	c.Inline = inlineBytes
	if err := run.run(ctx, registers.NewRead(c)); err != nil {
		return Register{}, err
	}

	got := run.op.Result()
	return rc.finishRead(id, Register{Address: id.Address, Value: got.Value, Tag: got.Tag, Rounds: got.Rounds})
}

// finishRead counts a completed read and returns its result.
func (rc RegisterClient) finishRead(id message.RegisterID, got Register) (Register, error) {
	if got.Rounds > 1 {
		rc.shared.twoRoundReads.Add(1)
	} else {
		rc.shared.oneRoundReads.Add(1)
	}
	if got.Tag.IsZero() {
		return Register{}, message.Errorf(message.NotWritten, "%s has never been written", id)
	}
	if registers.IsErased(id, got.Value) {
		return Register{Address: id.Address, Tag: got.Tag}, erasedError(id)
	}
	return got, nil
}

func erasedError(id message.RegisterID) error {
	return message.Errorf(message.NotWritten, "%s has no value: a restore has undone its writes", id)
}

// WriteRegister writes a value to a register and returns the value's tag. The limit is message.MaxData bytes, or
// message.MaxSigned if registers are signed. The caller must not modify value during the call.
//
// InvalidArgument means that the value is too long, or is the one that marks an erased register. Forbidden means that this
// client is read-only or its key is blocked. The text of any other error says whether the write may still take effect.
func (rc RegisterClient) WriteRegister(ctx context.Context, address uint64, value []byte) (message.Tag, error) {
	id := message.RegisterID{Address: address}
	if registers.IsErased(id, value) {
		return message.Tag{}, message.Errorf(message.InvalidArgument,
			"the value for %s is reserved, because it marks an erased register; nothing was changed; write another value", id)
	}

	if rc.rpc.Directory().Settings.Signed { // a signed tag is certified for one writer, so another process could not reuse it
		if err := idempotency.Refuse(rc.rpc, "writing a signed register"); err != nil {
			return message.Tag{}, err
		}
	}
	if rc.rpc.Key() != nil && len(value) <= message.MaxData { // Write refuses a value that is too long
		return rc.writeIdempotent(ctx, id, value)
	}
	return Write(ctx, rc, id, value)
}

// writeIdempotent is WriteRegister under an idempotency key. Replicas keep no log in which they could recognize a retry. So the
// first attempt chooses the write's tag and pins (stores) it in the directory, and every attempt writes under that tag. Storing
// the same tag again has no effect, however late it arrives.
func (rc RegisterClient) writeIdempotent(ctx context.Context, id message.RegisterID, value []byte) (message.Tag, error) {
	// Use a key that is derived from the caller's. The label ties the pinned tag to this register and this value.
	rc.rpc = rc.rpc.Subkey("register")
	label := fmt.Sprintf("tag %d %x", id.Address, sha256.Sum256(value))
	tag, err := rc.chooseTag(ctx, id)
	tag, err = idempotency.Pin(ctx, rc.rpc, label, idempotency.Lookup[message.Tag]{Value: tag, Err: err})
	if err != nil {
		return message.Tag{}, err
	}

	run := rc.newCoordinator(id)
	defer run.close()
	return tag, run.run(ctx, registers.NewWriteWithTag(run.call(), tag, value))
}

// Write is WriteRegister for a register in any space. It ignores the idempotency key.
func Write(ctx context.Context, rc RegisterClient, id message.RegisterID, value []byte) (message.Tag, error) {
	if rc.rpc.Directory().Settings.Signed {
		return rc.writeSigned(ctx, id, value)
	}
	if len(value) > message.MaxData {
		return message.Tag{}, message.Errorf(message.InvalidArgument, "the value for %s is %s, but the limit is %s",
			id, message.SizeText(uint64(len(value))), message.SizeText(message.MaxData))
	}

	run := rc.newCoordinator(id)
	defer run.close()
	err := run.run(ctx, registers.NewWrite(run.call(), rc.shared.writer, run.number, value))
	return run.op.Result().Tag, err
}
