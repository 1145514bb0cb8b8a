package evicted

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"math"
	"slices"

	"dmalloc/internal/core/company/ordered"
	"dmalloc/internal/core/integrity"
	"dmalloc/message"
)

// A company stores the reply to each request, so that a retry gets that reply instead of being applied again. The table of
// replies is bounded, though. When a retry finds no reply, the company must decide whether the request is new, or its reply is
// gone. A Set has two kinds of evidence for that:
//
//   - A horizon is a time. Every reply that was last used after it is still there. So a request that was first sent after the
//     horizon is new, and one that was sent earlier is refused. This costs one number, but works only if the retry states its
//     age.
//   - A tombstone is a small record of one attempt whose replies were evicted. It refuses all other attempts with the same
//     idempotency key, whether or not they state an age.
//
// An attempt (message.Attempt) identifies one try at a request, by the hash of its idempotency key and an ID. It may also state
// the request's age. All times are readings of the replicated clock that the table passes in, in milliseconds.
//
// The table calls Add when it evicts replies. For a request without a reply, it asks Refuses. It also asks RefusesClient, which
// covers requests without an Attempt, and MayHaveLost, which covers the replies that a recovery has lost.
//
// An attempt's ID has 32 bits:
//
//	upper 24 bits   random, or all ones (the constant several)
//	low byte        the hash of the caller (CallerOf), or Timed; ID%callers extracts it, and it selects the tombstone's queue

const (
	// MaxTombstones bounds a Set to about 12 MiB, times its Weight.
	MaxTombstones = 1 << 18
	// MaxEncoded bounds the result of Append.
	MaxEncoded = headSize + message.MaxWeight*MaxTombstones*tombstoneSize

	// lifetime is how long replies and tombstones are kept, in milliseconds.
	lifetime = uint64(message.ClientExpiry / 1e6)
	// transit is how long a retry is assumed to take from its sender to the leader's queue. Its age does not include that time.
	transit = 1000
	// callers is the number of queues. Callers whose hashes collide share one.
	callers = 256
	// several is a reserved attempt ID, which stands for more than one attempt. Its low byte is left free for the caller. No real
	// attempt has it, so a tombstone with this ID refuses every attempt.
	several = math.MaxUint32 &^ (callers - 1)

	headSize      = 24 // bytes of the three encoded horizons
	tombstoneSize = 20 // bytes of an encoded tombstone
)

// AtMostOnce reports whether an operation relies on its stored reply. The other logged operations are safe to apply twice, because
// a transaction, a token or an epoch identifies them.
func AtMostOnce(op message.Op) bool {
	switch op {
	case message.MALLOC, message.FREE, message.WRITE, message.CAS, message.ADD,
		message.CHANGE, message.BATCH, message.MAP,
		message.RESERVE, message.COMMIT, message.PREPARE:
		return true
	}
	// So does any operation that clients may send to the directory.
	return op.Spec().Target == message.ToDirectory && op.Spec().From == message.FromAnyone
}

// Allocates reports whether m is an allocation that any company could serve.
func Allocates(m *message.Message) bool {
	batchOfMallocs := m.Op == message.BATCH && m.Value == uint64(message.MALLOC) // Value is the operation of a batch's elements
	return m.Op == message.MALLOC || m.Op == message.RESERVE || batchOfMallocs
}

// KeyOf returns the Attempt.Key for an idempotency key.
func KeyOf(id message.ClientID) uint64 {
	sum := sha256.Sum256(id[:])
	return binary.LittleEndian.Uint64(sum[:]) | 1 // 0 would mean no key
}

// Timed is used in place of the caller's hash by all requests that state their age. The age normally suffices to refuse their
// retries, and their tombstones only guard against a wrong one, so these are evicted first.
const Timed = 0

// CallerOf returns the hash of a caller's name. It is between 1 and 255, and so never Timed.
func CallerOf(name string) uint8 { return 1 + sha256.Sum256([]byte(name))[0]%(callers-1) }

// NewID returns the Attempt.ID for a random number and the hash of a caller.
func NewID(random uint32, caller uint8) uint32 {
	number := 1 + random%(several/callers-1) // neither 0 nor the upper bits of several
	return number*callers | uint32(caller)
}

// Join combines two attempts that have stored replies under the same client ID. The table remembers only one Attempt for each
// client, and passes it to Add when it evicts that client. first is what it remembers so far, and next is the new attempt. If
// their IDs differ, the result has the ID several, so that its tombstone refuses both.
func Join(first, next message.Attempt) message.Attempt {
	next.Age = 0 // only the key and the ID are remembered
	switch {
	case next.Key == 0:
		return first
	case first.Key != 0 && first.ID != next.ID:
		next.ID = several | max(first.ID%callers, next.ID%callers) // max prefers a real caller to Timed
	}
	return next
}

// Horizon is the latest time at which any evicted reply was used, plus 1. The offset leaves 0 to mean that none was evicted.
type Horizon uint64

// Window returns for how many milliseconds replies are known to be kept: the time since the horizon, and at most their lifetime.
func (h Horizon) Window(clock uint64) uint64 {
	if h == 0 {
		return lifetime
	}
	return min(clock-uint64(h-1), lifetime)
}

// tombstone records that the replies of an attempt with an idempotency key were evicted.
type tombstone struct {
	key     uint64 // the attempt's Attempt.Key
	used    uint64 // when the replies were last used
	attempt uint32 // the attempt's ID, whose low byte is its caller
	sum     uint32 // of the other fields
}

// damaged names a Set in an integrity.Damage.
const damaged = "the record of evicted replies"

func (x tombstone) checksum() uint32 {
	return integrity.Hash(0).Words(x.key, x.used, uint64(x.attempt)).Sum()
}

// checked returns x after it has checked the sum.
func (x tombstone) checked() tombstone {
	if x.sum != x.checksum() {
		integrity.Fail(damaged)
	}
	return x
}

// tally summarizes the tombstones of one key. attempts is the XOR of their IDs, which can be updated when one is added or
// removed. So tally{1, id} means that the key has exactly one tombstone, that of the attempt id.
type tally struct{ count, attempts uint32 }

// keyTally is an item of the index. The index is no map, because a map would miss a key with a flipped bit without notice.
type keyTally struct {
	key uint64
	tally
}

func newIndex() ordered.Tree[keyTally] {
	less := func(a, b keyTally) bool { return a.key < b.key }
	sum := func(x keyTally) uint32 {
		return integrity.Hash(0).Words(x.key, uint64(x.count), uint64(x.attempts)).Sum()
	}
	return ordered.NewChecked(damaged, less, sum)
}

// Set is what is known about the evicted replies of one table. The zero value is empty.
//
// It checks its tombstones for damage. The table's checksum must cover the exported fields.
type Set struct {
	Replies  Horizon // of the replies that the table has evicted; Add advances it
	Keys     Horizon // of the tombstones that have been evicted or have expired, except the Timed ones; pop advances it
	Recovery Horizon // of the replies that the last recovery may have lost; the company sets it when it is recovered

	Weight int // multiplies MaxTombstones; 0 counts as 1; it is not encoded, so the table sets it before it calls Add

	// queues has the tombstones of each caller, oldest first. A queue is only appended to and cut at the front, so clones can
	// share its array. queues and byKey are nil while there are no tombstones.
	queues [][]tombstone
	byKey  ordered.Tree[keyTally] // an index of the same tombstones
	count  integrity.Number[int]  // the number of tombstones in all queues
}

func (s *Set) len() int { return s.count.Get(damaged) }

func (s *Set) tallyOf(key uint64) tally {
	if s.byKey == nil || key == 0 {
		return tally{}
	}
	x, _ := s.byKey.Get(keyTally{key: key})
	return x.tally
}

// Add notes that the replies of an attempt were evicted. They were last used at the given time.
func (s *Set) Add(a message.Attempt, used, clock uint64) {
	s.Replies = max(s.Replies, Horizon(used+1))
	t := s.tallyOf(a.Key)
	needsTombstone := a.Key != 0 && a.ID != 0 && clock-used <= lifetime
	hasTombstone := t.count > 1 || t == tally{1, a.ID} // two tombstones of a key already refuse every attempt: EVICTED2
	if !needsTombstone || hasTombstone {
		return
	}

	if s.len() >= max(s.Weight, 1)*MaxTombstones {
		s.pop(s.callerToEvict())
	}
	s.push(tombstone{key: a.Key, used: used, attempt: a.ID})
}

// callerToEvict returns the caller that loses its oldest tombstone when the set is full: EVICTED3.
func (s *Set) callerToEvict() int {
	if len(s.queues[Timed]) > 0 {
		return Timed
	}

	busiest := Timed
	for i := range callers {
		if len(s.queues[i]) > len(s.queues[busiest]) {
			busiest = i
		}
	}
	return busiest
}

// push adds a tombstone as the newest of its caller.
func (s *Set) push(x tombstone) {
	if s.byKey == nil {
		s.queues = make([][]tombstone, callers)
		s.byKey = newIndex()
	}

	t := s.tallyOf(x.key)
	s.byKey.ReplaceOrInsert(keyTally{x.key, tally{t.count + 1, t.attempts ^ x.attempt}})
	x.sum = x.checksum()
	s.queues[x.attempt%callers] = append(s.queues[x.attempt%callers], x)
	s.count.Add(1)
}

// pop removes the oldest tombstone of a caller.
func (s *Set) pop(caller int) {
	x := s.queues[caller][0].checked()
	s.queues[caller] = s.queues[caller][1:]
	if len(s.queues[caller]) == 0 {
		s.queues[caller] = nil
	}

	if t := s.tallyOf(x.key); t.count > 1 {
		s.byKey.ReplaceOrInsert(keyTally{x.key, tally{t.count - 1, t.attempts ^ x.attempt}})
	} else {
		s.byKey.Delete(keyTally{key: x.key})
	}

	if caller != Timed {
		s.Keys = max(s.Keys, Horizon(x.used+1))
	}

	s.count.Add(-1)
	if s.len() == 0 {
		s.queues, s.byKey = nil, nil
	}
}

// Expire removes the tombstones that are older than message.ClientExpiry.
func (s *Set) Expire(clock uint64) {
	for i := 0; i < len(s.queues); i++ {
		// If pop removes the last tombstone, it sets s.queues to nil, so s.len must be tested first.
		for s.len() > 0 && len(s.queues[i]) > 0 && clock-s.queues[i][0].checked().used > lifetime {
			s.pop(i)
		}
	}
}

// Refuses reports whether a request without a stored reply may have had one. since is the horizon that applies to the request. It
// is s.Replies if the table does not have the request's client, and otherwise the value that s.Replies had when the client was
// added.
func (s *Set) Refuses(a message.Attempt, since Horizon, clock uint64) bool {
	// clock-(since-1) is how long ago the newest evicted reply was last used. A request that is at least that old may have had its
	// reply evicted. An Age of 0 means that the request states none.
	if a.Age != 0 && since != 0 && uint64(a.Age)+transit >= clock-uint64(since-1) { // EVICTED1
		return true
	}

	// Otherwise it is refused if its key has a tombstone, unless the only one is this attempt's own.
	t := s.tallyOf(a.Key)
	return t.count != 0 && t != tally{1, a.ID} // EVICTED4
}

// OfClient returns a substitute Attempt for a request of which none is known (EVICTED6).
func OfClient(id message.ClientID) message.Attempt {
	return message.Attempt{Key: KeyOf(id), ID: several | uint32(CallerOf(""))}
}

// RefusesClient is the check for the tombstones of OfClient, which are keyed by client ID (EVICTED6). It reports whether m may
// have an idempotency key, and its client ID has such a tombstone.
//
// A request without an Attempt does not say whether it has a key, so that is inferred from m.Low, with which a client
// acknowledges the replies to all lower request numbers. A request with a key never acknowledges any, so its Low stays 1.
func (s *Set) RefusesClient(m *message.Message) bool {
	mayHaveKey := m.Attempt == (message.Attempt{}) && m.Low == 1
	keyed := m.Attempt.Key != 0 || (mayHaveKey && AtMostOnce(m.Op))
	// The Attempt that is looked up has no age, so Refuses needs neither a horizon nor the clock.
	return keyed && s.len() > 0 && s.Refuses(message.Attempt{Key: KeyOf(m.Client), ID: m.Attempt.ID}, 0, 0)
}

// MayHaveLost reports whether a request without a stored reply may have been applied before a recovery, and still be in effect
// (EVICTED5). The age needs no margin for transit, because the company was down for some time before it was recovered.
func (s *Set) MayHaveLost(m *message.Message, clock uint64) bool {
	return s.predatesRecovery(m.Attempt, clock) && leavesCompany(m)
}

// MayHaveLostPrepare is MayHaveLost for two more kinds of request, if they have an idempotency key:
//
//   - A PREPARE. The retry of a transaction prepares again, even if its home company, which decides it, has committed it. If that
//     PREPARE met a conflict, the client would go on to a new attempt, and the home would apply the transaction twice.
//   - An allocation. Its lost reply may have referred the client to another company, where the allocation still exists.
func (s *Set) MayHaveLostPrepare(m *message.Message, clock uint64) bool {
	return (m.Op == message.PREPARE || Allocates(m)) && m.Attempt.Key != 0 && s.predatesRecovery(m.Attempt, clock)
}

// predatesRecovery reports whether a request's age says that it was first sent before the last recovery.
func (s *Set) predatesRecovery(a message.Attempt, clock uint64) bool {
	return s.Recovery != 0 && a.Age != 0 && uint64(a.Age) >= clock-uint64(s.Recovery-1)
}

// leavesCompany reports whether the effect of a request can reach another company, and so outlive this company's loss of the
// reply. That is so for the commit of a transaction with other participants (m.Txn), and for changes of keys, all of which can
// move to another company unless they are locks. Other effects are lost together with their replies, so those requests may run
// again.
func leavesCompany(m *message.Message) bool {
	if m.Op != message.CHANGE {
		return m.Op == message.BATCH && m.Value == uint64(message.CHANGE) // a batch of changes of keys
	}
	items, _ := message.ParseItems(m.Data) // the company refuses invalid items anyway
	isMovableKey := func(x message.Item) bool {
		return len(x.Key) > 0 && !bytes.HasPrefix(x.Key, []byte(message.LockTable))
	}
	return !m.Txn.IsZero() || slices.ContainsFunc(items, isMovableKey)
}

// Refusal is the text of the TooOld reply to a request whose reply may have been evicted or lost.
const Refusal = "the cluster no longer has the result of this request, which was first sent too long ago or before a recovery; " +
	"it was not applied again, but an earlier attempt may have succeeded; check the data before you send it as a new request"

// Scrub checks the given number of tombstones. from is 0 or the result next of the previous call.
func (s *Set) Scrub(from uint64, tombstones int) (next uint64, done bool) {
	if s.len() == 0 {
		return 0, true
	}

	// A position is a caller in the low byte, and above it an index in that caller's queue.
	caller, i := from%callers, int(from/callers)
	for tombstones = max(tombstones, 1); caller < callers; caller++ {
		for queue := s.queues[caller]; i < len(queue); i++ {
			if tombstones == 0 {
				return uint64(i)*callers + caller, false
			}
			s.tallyOf(queue[i].checked().key)
			tombstones--
		}
		i = 0
	}
	return 0, true
}

// Clone returns a copy for Append, which may run while s changes. It costs a few words for each caller.
func (s *Set) Clone() *Set {
	return &Set{Replies: s.Replies, Keys: s.Keys, Recovery: s.Recovery, queues: slices.Clone(s.queues)}
}

// Append encodes the three horizons, and then the key, time and attempt of each tombstone, by caller and age. Numbers are
// little-endian.
func (s *Set) Append(b []byte) []byte {
	le := binary.LittleEndian
	for _, h := range []Horizon{s.Replies, s.Keys, s.Recovery} {
		b = le.AppendUint64(b, uint64(h))
	}
	for _, q := range s.queues {
		for _, x := range q {
			b = le.AppendUint64(b, x.checked().key)
			b = le.AppendUint64(b, x.used)
			b = le.AppendUint32(b, x.attempt)
		}
	}
	return b
}

// Parse decodes a Set whose owner has the given clock.
func Parse(b []byte, clock uint64) (s Set, err error) {
	corrupt := message.Errorf(message.Corrupt, "the record of evicted replies is corrupt")
	if len(b) < headSize || len(b) > MaxEncoded || (len(b)-headSize)%tombstoneSize != 0 {
		return s, corrupt
	}

	le := binary.LittleEndian
	s.Replies = Horizon(le.Uint64(b))
	s.Keys = Horizon(le.Uint64(b[8:]))
	s.Recovery = Horizon(le.Uint64(b[16:]))
	if newest := max(s.Replies, s.Keys, s.Recovery); newest != 0 && uint64(newest-1) > clock {
		return Set{}, corrupt
	}

	caller := uint32(0) // of the previous tombstone
	for p := range slices.Chunk(b[headSize:], tombstoneSize) {
		x := tombstone{key: le.Uint64(p), used: le.Uint64(p[8:]), attempt: le.Uint32(p[16:])}
		outOfOrder := x.attempt%callers < caller
		if x.key == 0 || x.attempt == 0 || x.used > clock || outOfOrder {
			return Set{}, corrupt
		}
		caller = x.attempt % callers
		s.push(x)
	}
	return s, nil
}
