package client

import (
	"context"
	"crypto/sha256"
	"encoding/binary"
	"encoding/json"
	dice "math/rand/v2"
	"sync"
	"sync/atomic"

	"dmalloc/client/internal/scope"
	"dmalloc/internal/core/directory"
	"dmalloc/message"
)

// Companies and the directory deduplicate messages by client id and sequence number. A keyed request consists of several
// messages and lookups, so a repetition gets the first outcome only if it takes the same path. Three rules ensure that:
//
//   - What a request looks up before its commit point (a name, a table, a snapshot id) is pinned: the directory stores the
//     first result under the key, and repetitions use that one. It refuses them once the company that a pinned address or
//     table uses has been restored or recovered.
//   - After a remembered refusal, only the refusal decides whether another message is sent. A fresh read never does.
//   - Steps that must run again in each attempt, such as holding companies for a snapshot, are sent without the key.

// requestKey is what all Heaps that work on one keyed request share.
type requestKey struct {
	id     message.ClientID
	stage  atomic.Uint64 // counts the calls of subkey, so that several changes on one Heap do not share their pins
	tables sync.Map      // pinned definitions by name, as a *message.Directory with at most that table
}

// sub derives the client id for one step of the request.
func (k *requestKey) sub(label string) message.ClientID {
	sum := sha256.Sum256(append(binary.LittleEndian.AppendUint64(k.id[:], k.stage.Load()), label...))
	return message.ClientID(sum[:len(k.id)])
}

// Idempotent returns a Heap for a single request that changes something. The cluster knows the request by id: repeated with
// the same id, even by another process, it is done once and has the same outcome. Draw the id at random and keep it until
// the request has succeeded. Malloc then takes one company only, and fails with OutOfMemory if no company has enough room.
//
// docs/retries.md lists the changes that this covers, and says how long the cluster remembers an id. Other changes are
// applied each time they are called.
func (h *Heap) Idempotent(id message.ClientID) *Heap {
	k := h.derive(id, true)
	k.key = &requestKey{id: id}
	return k
}

// derive returns a Heap with another client id that shares the connections and caches of h. If repeatable, companies keep
// all its answers, because another process may send the same numbers.
func (h *Heap) derive(id message.ClientID, repeatable bool) *Heap {
	h.mu.Lock()
	defer h.mu.Unlock()
	k := &Heap{cfg: h.cfg, id: id, parent: h.unkeyed(), leaders: h.leaders, rooms: map[message.CompanyID]room{},
		notice: h.notice, regs: h.regs, pace: h.pace, leases: h.leases, guest: h.guest, after: h.after, watched: h.watched}
	k.bind(h)
	d := h.directory()
	k.dir.Store(d)
	k.trace.Store(h.trace.Load())
	k.seqs.reset()
	k.seqs.pinned = repeatable
	k.setRooms(d)
	return k
}

// unkeyed returns the Heap for steps that must not be replayed.
func (h *Heap) unkeyed() *Heap {
	if h.parent != nil {
		return h.parent
	}
	return h
}

// subkey returns a keyed Heap whose messages are numbered independently of the request's other steps.
func (h *Heap) subkey(label string) *Heap {
	if h.key == nil {
		return h
	}
	h.key.stage.Add(1)
	h.key.tables.Clear()
	return h.Idempotent(h.key.sub(label))
}

// pins says whether the request has a key, and the directory can store its lookups.
func (h *Heap) pins() bool { return h.key != nil && directory.CanDeduplicate(h.directory()) == nil }

// keyedInDirectory is pins for a change that relies on it, so it does not trust a cached directory of an older format.
func (h *Heap) keyedInDirectory(ctx context.Context) (bool, error) {
	if h.key == nil || h.pins() {
		return h.key != nil, nil
	}
	_, err := h.decided(ctx)
	return h.pins(), err
}

// isOutcome says whether err is nil or a final refusal. After other errors the same request may still succeed.
func isOutcome(err error) bool {
	switch message.CodeOf(err) {
	case message.Timeout, message.Unavailable, message.Canceled, message.Busy, message.Stale, message.Retry, message.NotLeader,
		message.Leased, message.Fenced, message.Internal, message.Corrupt:
		return false
	}
	return true
}

func (h *Heap) newRecord(label string, step uint64, data []byte) *message.Message {
	m := message.New(message.RECORD)
	m.Client, m.Seq, m.Low, m.Value, m.Data = h.key.sub(label), 1, 1, step, data
	return m
}

// sendRecord sends a RECORD for one step of the request. It returns the stored answer, which may be a refusal, or nil if a query
// found none.
func (h *Heap) sendRecord(ctx context.Context, label string, step uint64, data []byte, refusal error) (*message.Message, error) {
	m := h.newRecord(label, step, data)
	if refusal != nil {
		a := m.Fail(refusal)
		m.Value, m.Size, m.Data = message.RecordRefusal, uint64(a.Status), []byte(a.Text)
	}
	a, err := h.again(ctx, 0, m)
	if err != nil || a.Status == message.Done && a.Length == 1 {
		return nil, err
	}
	return a, nil
}

// recall returns the result that was pinned under a label, if there is one.
func recall[T any](ctx context.Context, h *Heap, label string) (v T, found bool, err error) {
	a, err := h.sendRecord(ctx, label, message.RecordQuery, nil, nil)
	if a == nil {
		return v, false, err
	}
	v, err = decodePinned[T](a)
	return v, true, err
}

func decodePinned[T any](a *message.Message) (v T, err error) {
	if err = a.Err(); err == nil {
		err = json.Unmarshal(a.Data, &v)
	}
	return v, err
}

// pinned calls f, and returns the first outcome that f had in any attempt at this request. Without a key it just calls f.
func pinned[T any](ctx context.Context, h *Heap, label string, f func() (T, error)) (T, error) {
	v, err := f()
	if !h.pins() || !isOutcome(err) {
		return v, err
	}
	data := message.JSON(v)
	if len(data) > message.MaxData {
		return v, message.Errorf(message.InvalidArgument, "a result of %s is too large to be remembered under a key", message.SizeText(uint64(len(data))))
	}
	a, err := h.sendRecord(ctx, label, message.RecordResult, data, err)
	if err != nil {
		return v, err
	}
	return decodePinned[T](a)
}

// pinnedIn is pinned for a lookup in the heap. f also returns the company that it has found something in, from a directory that
// was read before the company answered. That is nil for a snapshot, which cannot change.
func pinnedIn[T any](ctx context.Context, h *Heap, label string, f func() (T, *message.Company, error)) (T, error) {
	v, c, err := f()
	if err != nil || c == nil || !h.pins() {
		return pinned(ctx, h, label, func() (T, error) { return v, err })
	}
	m := h.newRecord(label, message.RecordLookup, message.JSON(v))
	m.Size, m.Length = uint64(c.ID), c.Generation
	a, err := h.again(ctx, 0, m)
	if err != nil {
		return v, err
	}
	return decodePinned[T](a)
}

// homeIn returns the company of an address, or nil if d has none.
func homeIn(d *message.Directory, a message.Addr) *message.Company {
	if id, ok := a.Company(); ok {
		return d.Company(id)
	}
	return nil
}

// PinAllocation is Lookup. On a Heap from Idempotent it returns the first result that any repetition of the request had. TooOld
// means that the allocation's company has been restored or recovered since.
func (f ForNodes) PinAllocation(ctx context.Context, a message.Addr) (message.Allocation, error) {
	if err := scope.Refuse(ctx); err != nil {
		return message.Allocation{}, err
	}
	if !f.h.pins() {
		return f.h.unkeyed().Lookup(ctx, a)
	}
	return pinnedIn(ctx, f.h, "allocation "+a.String(), func() (x message.Allocation, _ *message.Company, err error) {
		d, err := f.h.decided(ctx)
		if err != nil {
			return x, nil, err
		}
		x, err = f.h.unkeyed().Lookup(ctx, a)
		return x, homeIn(d, a), err
	})
}

// Pin calls lookUp and returns its result. On a Heap from Idempotent it returns the first result, or final refusal, that any
// repetition of the request had under this label. The result outlasts a restore, so it must not describe the heap.
func (f ForNodes) Pin(ctx context.Context, label string, lookUp func() ([]byte, error)) ([]byte, error) {
	if err := scope.Refuse(ctx); err != nil {
		return nil, err
	}
	return pinned(ctx, f.h, "caller: "+label, lookUp)
}

// CanRemember says whether a Heap from Idempotent deduplicates changes of the directory or, with register, register writes.
// Unsupported means that the cluster needs an upgrade for that, and InvalidArgument that its registers are signed.
func (f ForNodes) CanRemember(ctx context.Context, register bool) error {
	if err := scope.Refuse(ctx); err != nil {
		return err
	}
	if register && f.h.directory().Settings.Signed {
		return message.Errorf(message.InvalidArgument, "a write to a signed register takes no idempotency key, because only the node that signed a write can repeat it; nothing was written; send it without the key")
	}
	return f.h.supports(ctx, directory.CanDeduplicate)
}

// Labels of the two steps of decideOnce.
const (
	commitLabel = "commit"
	resultLabel = "result"
)

// commitPoint sends the one directory message of a change that carries the request's key.
type commitPoint struct {
	op      message.Op
	client  message.ClientID
	attempt uint64 // random; the answer has that of the attempt that was applied
}

// is says whether m commits the change. A RESTORE with value 1 only cancels earlier plans.
func (p *commitPoint) is(m *message.Message) bool {
	return p != nil && m.Op == p.op && (m.Op != message.RESTORE || m.Value == 0)
}

// send fails if a concurrent attempt has committed, so that this attempt releases what it has prepared.
func (p *commitPoint) send(ctx context.Context, h *Heap, m *message.Message) error {
	m.Client, m.Seq, m.Low, m.Token = p.client, 1, 1, p.attempt
	a, err := h.again(ctx, 0, m)
	switch {
	case err != nil:
		return err
	case a.Status == message.Done && a.Token != p.attempt:
		return message.Errorf(message.Aborted, "another attempt with the same key has made this change")
	}
	return a.Err()
}

// decideOnce runs a change whose commit point is one directory message of op, sent with Heap.directly. On a keyed Heap, all
// attempts have one outcome: a refusal by run's own checks competes for the same answer slot as the commit message.
//
// If another attempt has committed but has not stored its result, resume finishes the change. It gets the data of the
// message that was applied.
func decideOnce[T any](ctx context.Context, h *Heap, op message.Op, run func(*Heap) (T, error), resume func(*Heap, []byte) (T, error)) (v T, err error) {
	if keyed, err := h.keyedInDirectory(ctx); err != nil {
		return v, err
	} else if !keyed {
		return run(h.unkeyed()) // a change inside another change is not that one's commit point
	}
	h = h.subkey("change")
	if v, found, err := recall[T](ctx, h, resultLabel); found || err != nil {
		return v, err
	}
	return pinned(ctx, h, resultLabel, func() (v T, err error) {
		first, err := h.sendRecord(ctx, commitLabel, message.RecordQuery, nil, nil)
		if err != nil {
			return v, err
		}
		if first == nil {
			attempt := h.derive(newID(), false)
			attempt.commits = &commitPoint{op, h.key.sub(commitLabel), dice.Uint64() | 1}
			if v, err = run(attempt); err == nil || ctx.Err() != nil && !isOutcome(err) {
				return v, err
			}
			failed := err
			if isOutcome(failed) {
				first, err = h.sendRecord(ctx, commitLabel, message.RecordRefusal, nil, failed)
			} else { // a concurrent attempt may be the cause: its restore, for example, replaces the companies
				first, _ = h.sendRecord(ctx, commitLabel, message.RecordQuery, nil, nil)
			}
			if first == nil {
				return v, err
			}
		}
		if err := first.Err(); err != nil {
			return v, err
		}
		return resume(h.unkeyed(), first.Data)
	})
}

// changeOnce is decideOnce for a change that has no result and is complete at its commit point.
func changeOnce(ctx context.Context, h *Heap, op message.Op, run func(*Heap) error) error {
	_, err := decideOnce(ctx, h, op,
		func(h *Heap) (struct{}, error) { return struct{}{}, run(h) },
		func(*Heap, []byte) (struct{}, error) { return struct{}{}, nil })
	return err
}

// defineOnce is decideOnce for a change that creates or redefines a table or a namespace.
func (h *Heap) defineOnce(ctx context.Context, run func(*Heap) (message.Table, error)) (message.Table, error) {
	return decideOnce(ctx, h, message.TABLEADD, run, func(h *Heap, data []byte) (t message.Table, err error) {
		if err := json.Unmarshal(data, &t); err != nil {
			return t, err
		}
		d, err := h.decided(ctx)
		if err != nil || d.Table(t.Name) == nil { // it may have been removed since
			return t, err
		}
		s, err := h.shelved(d, t.Name)
		if err != nil {
			return t, err
		}
		if s.writable() != nil {
			err = h.seal(ctx, s)
		}
		return s.Table, err
	})
}

// supports checks that the cluster's format has a feature. The cached directory may be from before an upgrade, so only the
// current one can refuse.
func (h *Heap) supports(ctx context.Context, check func(*message.Directory) error) error {
	if check(h.directory()) == nil {
		return nil
	}
	return check(h.current(ctx))
}
