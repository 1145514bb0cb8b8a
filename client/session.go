package client

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"time"
	"unicode"
	"unicode/utf8"

	"dmalloc/client/locks"
	"dmalloc/internal/client/commit"
	"dmalloc/internal/client/rpc"
	"dmalloc/internal/client/scope"
	"dmalloc/message"
)

// Session is a transaction that lasts across calls, for interactive use and for programs that wait between its steps: see
// Heap.Begin. Only one goroutine may use it at a time.
//
//	Begin ──▶ reads and changes ──▶ Commit ──▶ done, or Conflict: nothing was changed
//	                            └─▶ Abort      Timeout, Unavailable: call Commit again; it is applied once
type Session struct {
	h           *Heap
	id          message.ClientID // the idempotency key of its commit
	tx          *Tx
	blocks      map[message.Addr]*newBlock   // its allocations (sessionalloc.go)
	named       map[string]*newBlock         // those to which the commit gives a name
	buffered    uint64                       // the bytes of its buffered reads and writes
	sent        map[message.CompanyID]uint64 // a lower bound on the bytes that the commit sends to each company
	inDoubt     bool                         // Commit was called, and its outcome is unknown
	firstCommit time.Time                    // when Commit was first called
	ended       bool
}

// Committed describes what a transaction has changed.
type Committed struct {
	Changes   int                 // the number of changes
	Companies []message.CompanyID // the companies that they are in
}

// maxSessionBytes limits the reads and writes that a session buffers. Writes are also limited per company.
const maxSessionBytes = 64 << 20

// Begin starts an optimistic transaction that lasts until Commit or Abort. It takes no locks: if others change what it has read,
// Commit fails with Conflict. If the program dies, nothing is committed. Atomically is simpler and faster, and retries by itself.
func (h *Heap) Begin(ctx context.Context) (*Session, error) {
	if err := scope.Refuse(ctx); err != nil {
		return nil, err
	}
	s := &Session{
		h:      h,
		id:     rpc.NewID(),
		blocks: map[message.Addr]*newBlock{},
		named:  map[string]*newBlock{},
		sent:   map[message.CompanyID]uint64{},
	}
	const interactive = true
	s.tx = &Tx{h: h, session: s, reserved: h.Memory.NewReservations(interactive)}
	return s, nil
}

// Tx returns the session's transaction, for functions that take one, such as those of tables. It is valid until ctx ends.
func (s *Session) Tx(ctx context.Context) (*Tx, error) {
	if err := s.tx.usable(); err != nil {
		return nil, err
	}
	if txOf(ctx) == s.tx { // the transaction cannot be its own parent
		return s.tx, nil
	}
	if err := scope.Refuse(ctx); err != nil {
		return nil, err
	}
	s.tx.ctx = ctx // a session outlives the contexts of its calls, so each call supplies its own
	return s.tx, nil
}

// ReadAt reads len(p) bytes at a, up to 1 MiB. It sees the transaction's own changes.
func (s *Session) ReadAt(ctx context.Context, p []byte, a message.Addr) error {
	tx, err := s.Tx(ctx)
	if err == nil {
		err = s.charge(len(p))
	}
	if err == nil {
		err = tx.checkNotFreed(a, uint64(len(p)))
	}
	if x := s.tx.reservationAt(a); err == nil && x != nil { // no company checks the bounds of a reserved block
		err = s.blocks[x.at].Allocation.Fits("read", a, uint64(len(p)))
	}
	if err != nil {
		return err
	}
	return tx.ReadAt(p, a)
}

// WriteAt writes p, up to 1 MiB, at a when the transaction commits.
func (s *Session) WriteAt(ctx context.Context, p []byte, a message.Addr) error {
	tx, err := s.Tx(ctx)
	if err == nil {
		err = s.charge(len(p))
	}
	if err == nil {
		err = s.checkChange(tx, "write", a, uint64(len(p)))
	}
	if err != nil {
		return err
	}
	return tx.WriteAt(p, a)
}

// Add adds delta to the 8 bytes at a, a multiple of 8, when the transaction commits. It reads nothing, so a concurrent change of
// those bytes does not invalidate the transaction.
func (s *Session) Add(ctx context.Context, a message.Addr, delta uint64) error {
	tx, err := s.Tx(ctx)
	if err == nil {
		err = s.checkChange(tx, "change", a, 8)
	}
	if err != nil {
		return err
	}
	return tx.Add(a, delta)
}

// CompareAndSwap sets the 8 bytes at a to new if they equal old. It returns their value afterwards, and whether it has swapped.
func (s *Session) CompareAndSwap(ctx context.Context, a message.Addr, old, new uint64) (current uint64, swapped bool, err error) {
	if a%8 != 0 {
		return 0, false, message.Errorf(message.InvalidArgument, "%s is not a multiple of 8; `cas` requires an aligned address", a)
	}
	var word [8]byte
	if err := s.ReadAt(ctx, word[:], a); err != nil {
		return 0, false, err
	}
	current = binary.LittleEndian.Uint64(word[:])
	if current != old {
		return current, false, nil
	}
	return new, true, s.WriteAt(ctx, binary.LittleEndian.AppendUint64(nil, new), a)
}

// Free frees the allocation that starts at a when the transaction commits.
func (s *Session) Free(ctx context.Context, a message.Addr) error {
	tx, err := s.Tx(ctx)
	if err == nil {
		err = tx.checkNotFreed(a, 1)
	}
	if err != nil {
		return err
	}
	return tx.Free(a)
}

// charge counts n bytes against maxSessionBytes.
func (s *Session) charge(n int) error {
	if s.buffered+uint64(n) > maxSessionBytes {
		return message.Errorf(message.InvalidArgument,
			"the transaction already holds %s, and %s more would exceed its limit of %s of reads and writes; access large data outside transactions",
			message.SizeText(s.buffered), message.SizeText(uint64(n)), message.SizeText(maxSessionBytes))
	}
	s.buffered += uint64(n)
	return nil
}

// checkChange refuses a change of n bytes at a immediately if it could not be committed. action names it in the error.
func (s *Session) checkChange(tx *Tx, action string, a message.Addr, n uint64) error {
	if err := tx.checkNotFreed(a, n); err != nil {
		return err
	}
	x, err := s.Lookup(tx.ctx, a)
	if err != nil {
		return err
	}
	if err := x.Fits(action, a, n); err != nil || len(x.Blocks) != 1 { // the commit checks the size for a spanning allocation
		return err
	}

	c := x.Blocks[0].Company
	if err := s.h.Store.CheckTxSize(c, 0, s.sent[c]+n); err != nil { // 0 items: only the bytes are checked here
		return err
	}
	s.sent[c] += n
	return nil
}

// checkNotFreed refuses access to memory that the transaction itself has freed.
func (tx *Tx) checkNotFreed(a message.Addr, n uint64) error {
	end := a + message.Addr(n)
	for _, i := range tx.blocksNear(a, end) { // the transaction's allocations and frees near the range
		x := &tx.items[i]
		overlaps := x.at < end && a < x.at+message.Addr(x.Size)
		if x.Kind == message.FreeBlock && overlaps {
			return message.Errorf(message.AlreadyFree, "this transaction has already freed the allocation at %s", x.at)
		}
	}
	return nil
}

// Commit applies all changes atomically. Conflict means that others have changed what the transaction has read: nothing was
// changed, and the transaction has ended. After Timeout and Unavailable the outcome may be unknown. Commit can then be called
// again, and the transaction is applied at most once.
func (s *Session) Commit(ctx context.Context) (Committed, error) {
	ctx, err := s.unscoped(ctx)
	if err != nil {
		return Committed{}, err
	}
	if s.ended {
		return Committed{}, message.Errorf(message.InvalidArgument, "the transaction has ended; start a new one")
	}

	changes := 0
	for _, x := range s.tx.items {
		if x.Changes() {
			changes++
		}
	}

	if changes > 0 && !s.inDoubt {
		if err := s.tx.refuseIfHeld(ctx); err != nil { // the session stays open, for another Commit or for Abort
			return Committed{}, err
		}
	}

	if err := s.assignNames(ctx); err != nil {
		s.ended = true
		return Committed{}, errors.Join(err, s.releaseBlocks(ctx, false))
	}

	// commitOnce applies the transaction at most once under s.id. A call after an unknown outcome is a retry, and states its age,
	// which is the time since the first call. Each of commitOnce's attempts gets a new Tx, into which the session's items are
	// copied.
	if !s.inDoubt {
		s.firstCommit = time.Now()
	}
	attempt := rpc.RetrySince(s.firstCommit, s.inDoubt)
	tx, err := s.h.commitOnce(ctx, s.id, attempt, func(tx *Tx) error {
		tx.items = s.commitItems()
		tx.steps.ReservedEarlier = len(s.blocks) > 0
		tx.planned = s.tx.planned
		return tx.checkPlan() // fails if a restore has replaced one of its tables
	})

	if s.inDoubt && commit.IsBlocked(err) { // this call was blocked, but the earlier Commit may still have succeeded
		err = commit.StillBlocked(err)
	}

	// After an unknown outcome, the session stays open, and Commit can be repeated under the same ID.
	s.inDoubt = commit.OutcomeUnknown(err)
	if s.inDoubt {
		return Committed{}, err
	}
	// After an outage that certainly changed nothing, it stays open too. A new ID keeps the next Commit from getting this one's
	// stored replies.
	if rpc.IsDefinite(err) {
		s.id = rpc.NewID()
		return Committed{}, err
	}

	// The transaction has committed, or was refused for good.
	s.ended = true
	_ = s.releaseBlocks(ctx, err == nil) // the outcome of the commit matters more
	if err == nil {
		done := Committed{Changes: changes, Companies: tx.changedCompanies()}
		s.countBlocks(&done)
		return done, nil
	}
	if i := tx.failedCheckIndex(); i >= 0 {
		err = tx.explain(tx.items[i], err)
	}
	return Committed{}, err
}

// Over reports whether the transaction has ended. It is false while the outcome of Commit is unknown.
func (s *Session) Over() bool { return s.ended }

// Abort ends the transaction and discards its changes. If the outcome of Commit is unknown, it stays unknown.
func (s *Session) Abort(ctx context.Context) error {
	ctx, err := s.unscoped(ctx)
	if err != nil || s.ended {
		return err
	}
	s.ended = true
	if s.inDoubt { // its blocks may be in use; if they are still reserved, they lapse
		s.tx.reserved.Close()
		return message.Errorf(message.Unavailable, "cannot abort: a commit was sent, and the outcome is unknown")
	}
	return s.releaseBlocks(ctx, false)
}

// explain returns a Conflict error that describes how the data of the failed check x has changed, if that is still visible.
func (tx *Tx) explain(x txItem, err error) error {
	if name, token, ok := locks.Required(&x.Item); ok {
		return locks.Lost(name, token)
	}
	if x.Kind == message.CheckKey || x.Kind == message.CheckKeys {
		return tx.h.Store.ExplainConflict(tx.ctx, x.company, x.Item, err)
	}

	// The check was of memory. Read the bytes again, to show how they differ.
	now := make([]byte, len(x.Data))
	readErr := tx.h.ReadAt(tx.ctx, now, x.at)
	if readErr != nil || string(now) == string(x.Data) {
		return err
	}
	subject := message.SizeText(uint64(len(now))) + " at " + x.at.String()
	was, is := formatPair(x.Data, now)
	if was == "" { // the bytes are neither text nor a number
		return message.Errorf(message.Conflict, "the range of %s was modified after the transaction read it; nothing was changed", subject)
	}
	return message.Errorf(message.Conflict, "the range of %s contained %s when the transaction read it, but now contains %s; nothing was changed", subject, was, is)
}

// quoteIfText returns p in quotes if it is short printable text, and "" otherwise.
func quoteIfText(p []byte) string {
	unprintable := func(r rune) bool { return !unicode.IsPrint(r) }
	if len(p) > message.MaxPlain || !utf8.Valid(p) || bytes.ContainsFunc(p, unprintable) {
		return ""
	}
	return message.Quote(string(p))
}

// unscoped returns the context for a session's own requests. ctx may carry the session's transaction, but no other scope.
func (s *Session) unscoped(ctx context.Context) (context.Context, error) {
	if txOf(ctx) == s.tx {
		return scope.Without(ctx), nil
	}
	return ctx, scope.Refuse(ctx)
}
