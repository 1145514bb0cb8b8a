package client

import (
	"context"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"dmalloc/client/internal/kv"
	"dmalloc/client/internal/plan"
	"dmalloc/client/internal/rpc"
	"dmalloc/client/internal/scope"
	"dmalloc/internal/core/backoff"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

// This file implements optimistic transactions. A transaction takes no locks while it runs. It records each read as a check, and
// buffers each change; both are items. The commit groups the items into one part for each company, and then has three forms:
//
//   - With one company, a single CHANGE validates and applies the part. If there are only checks, a LOOK validates them without
//     a log entry.
//   - With several companies and only checks, rounds of LOOK validate them (validateReadOnly).
//   - Otherwise it is a two-phase commit. The home company, which has the lowest ID, is the coordinator. The others get PREPARE,
//     then the home decides with a CHANGE, and then the others get COMMITPREPARED.
//
// A transaction with an idempotency key is always logged, even if it has only checks.
//
// Two functions retry a transaction after a conflict. Atomically, below, runs the caller's function again. commitOnce (txsteps.go)
// is for a transaction that must be applied at most once even if its caller repeats it, such as a keyed one or a Session. It runs
// each attempt on a Heap of its own, which records the replies in h.steps. So h.steps != nil means "inside commitOnce".

// Tx is an optimistic transaction while its function runs: see Heap.Atomically. It records its reads and buffers its changes, and
// the commit validates the reads. Only that function's goroutine may use it.
//
// A Tx is also a context. A method that receives it, or a context derived from it, takes part in the transaction or fails with
// InvalidArgument. The package comment lists the methods that take part.
type Tx struct {
	h     *Heap
	ctx   context.Context //nolint:containedctx // it lives for one call of Atomically
	items []txItem
	index txIndex // see indexed

	planned *message.Directory // the directory with which its first key was encoded
	ended   bool               // its function has returned
	session *Session           // the session that it belongs to, if any
}

// txItem is one check or change of a transaction. Items are kept in program order.
//
// at is the address that the program has used. In an allocation that spans companies, a company may store those bytes at another
// address, the backing address. Tx.parts translates the one to the other.
type txItem struct {
	message.Item
	at      message.Addr
	company message.CompanyID  // where a key is stored; 0 for an item about memory
	named   *message.Reference // the lookup from which at came, or nil
	serial  uint64             // of the block that a TakeBlock allocates
}

// txBackoff limits the random pause before a transaction is tried again.
var txBackoff = backoff.Exponential{First: time.Millisecond, Max: 100 * time.Millisecond}

// txRefreshDelay is the step of txBackoff at which Atomically also refreshes the directory. Repeated conflicts may mean that a
// namespace has become read-only, which the client learns only from the directory.
const txRefreshDelay = 8 * time.Millisecond

// Atomically runs f, which reads and changes the heap through tx. It applies all of f's changes atomically, and only if everything
// that f has read is still unchanged. f may run several times, so it should have no other side effects. If f returns an error,
// Atomically changes nothing and returns that error, unless it cannot validate what f has read: then it returns the reason.
//
// A transaction can have 16,384 checks and changes, and 4 MiB (message.MaxTxItems and MaxTxBytes). Conflict means that others kept
// changing what f had read until ctx ended. The text of Timeout and Unavailable says whether the transaction may have committed.
func (h *Heap) Atomically(ctx context.Context, f func(tx *Tx) error) error {
	if err := scope.Refuse(ctx); err != nil {
		return err
	}

	for delay := txBackoff.First; ; delay = txBackoff.Next(delay) {
		tx := &Tx{h: h, ctx: ctx}
		userErr := f(tx)
		tx.ended = true
		if userErr != nil { // discard the changes, and keep only the checks
			tx.releaseReservations()
			tx.items = slices.DeleteFunc(tx.items, func(x txItem) bool { return x.Changes() })
			tx.index = txIndex{}
		}

		err := tx.commit() // validate even if f failed: its error means nothing if its reads were inconsistent
		if err == nil {
			return userErr
		}
		tx.releaseReservations()

		code := message.CodeOf(err)
		aborted := code == message.Aborted // by clients that it blocked, or by a restore
		conflict := code == message.Conflict
		if !aborted && !conflict {
			return err
		}

		if aborted || delay == txRefreshDelay {
			tx.h.refresh(ctx)
		}
		if lost := tx.lostLock(); lost != nil { // no retry can succeed
			return lost
		}
		if !wait.Sleep(ctx, rand.N(delay)) {
			return err
		}
	}
}

// ReadAt reads len(p) bytes at a. It sees the transaction's own changes.
func (tx *Tx) ReadAt(p []byte, a message.Addr) error { return tx.readAt(tx.ctx, p, a) }

func (tx *Tx) readAt(ctx context.Context, p []byte, a message.Addr) error {
	if err := tx.usable(); err != nil {
		return err
	}
	if len(p) == 0 || len(p) > message.MaxData {
		return message.Errorf(message.InvalidArgument, "a read in a transaction must be 1 to %d bytes, not %d", message.MaxData, len(p))
	}

	// Widen the range to whole words where the transaction adds to one, because a sum needs the whole word.
	from, to := a, a+message.Addr(len(p))
	changes := tx.writesNear(from, to) // indexes into tx.items
	for _, i := range changes {
		x := &tx.items[i]
		if x.Kind == message.AddWord && x.at < to && from < x.at+8 {
			from = min(from, x.at)
			to = max(to, x.at+8)
		}
	}

	// Memory that this transaction has allocated is private and zero. Any other is read, and checked again by the commit.
	b := make([]byte, to-from)
	allocatesRange := func(i int) bool {
		x := &tx.items[i]
		inside := x.at <= from && uint64(to-x.at) <= x.Size
		return x.Kind == message.TakeBlock && inside && x.reachedBy(ctx, a) // TakeBlock is an allocation
	}
	if !slices.ContainsFunc(tx.blocksNear(from, to), allocatesRange) {
		if err := tx.h.ReadAt(ctx, b, from); err != nil {
			return err
		}
		tx.add(message.Item{Kind: message.CheckBytes, Size: uint64(len(b)), Data: slices.Clone(b)}, from)
	}

	// Overlay the transaction's own writes and additions.
	for _, i := range changes {
		tx.items[i].apply(b, from)
	}
	copy(p, b[a-from:])
	return nil
}

// add appends a check or change of the memory at the address at.
func (tx *Tx) add(x message.Item, at message.Addr) {
	item := txItem{Item: x, at: at}
	if x.Kind != message.TakeBlock { // a new allocation cannot have come from a name
		item.named = referenceAt(tx.ctx, at)
	}
	tx.items = append(tx.items, item)
}

// apply applies a buffered change to b, which holds the bytes that start at from.
func (x *txItem) apply(b []byte, from message.Addr) {
	end := from + message.Addr(len(b))
	switch {
	case x.Kind == message.SetBytes && x.at < end && from < x.at+message.Addr(len(x.Data)):
		if x.at >= from {
			copy(b[x.at-from:], x.Data)
		} else {
			copy(b, x.Data[from-x.at:])
		}
	case x.Kind == message.AddWord && x.at >= from && x.at < end:
		word := b[x.at-from:][:8]
		binary.LittleEndian.PutUint64(word, binary.LittleEndian.Uint64(word)+x.Value)
	}
}

// WriteAt writes p at a when the transaction commits.
func (tx *Tx) WriteAt(p []byte, a message.Addr) error {
	if err := tx.usable(); err != nil {
		return err
	}
	if len(p) == 0 || len(p) > message.MaxData {
		return message.Errorf(message.InvalidArgument, "a write in a transaction must be 1 to %d bytes, not %d", message.MaxData, len(p))
	}
	tx.add(message.Item{Kind: message.SetBytes, Data: slices.Clone(p)}, a)
	return nil
}

// Load reads the 8 bytes at a, a little-endian number.
func (tx *Tx) Load(a message.Addr) (uint64, error) {
	var word [8]byte
	err := tx.ReadAt(word[:], a)
	return binary.LittleEndian.Uint64(word[:]), err
}

// Store writes n to the 8 bytes at a when the transaction commits.
func (tx *Tx) Store(a message.Addr, n uint64) error {
	return tx.WriteAt(binary.LittleEndian.AppendUint64(nil, n), a)
}

// Add adds delta to the 8 bytes at a, a multiple of 8. It reads nothing, so a concurrent change of those bytes does not invalidate
// the transaction.
func (tx *Tx) Add(a message.Addr, delta uint64) error {
	if err := tx.usable(); err != nil {
		return err
	}
	if a%8 != 0 {
		return message.Errorf(message.InvalidArgument, "%s is not a multiple of 8; `add` requires an aligned address", a)
	}
	tx.add(message.Item{Kind: message.AddWord, Value: delta}, a)
	return nil
}

// parts groups the items by company and encodes them, with backing addresses.
func (tx *Tx) parts() (map[message.CompanyID][]byte, error) {
	all := map[message.CompanyID][]byte{}
	items := map[message.CompanyID]int{} // how many each company has
	for _, x := range tx.items {
		if x.company != 0 { // a key
			all[x.company] = tx.h.keys.AppendRouted(all[x.company], x.company, &x.Item)
			items[x.company]++
			continue
		}

		if x.Kind == message.TakeBlock || x.Kind == message.FreeBlock {
			c, _ := x.at.Company()
			y := x.Item
			y.Address = x.at
			all[c] = message.AppendItem(all[c], &y)
			items[c]++
			continue
		}

		// Bytes are split where their allocation continues in another company.
		for n := x.Length(); n > 0; { // x is a copy, and shrinks to the bytes that remain
			p, err := tx.h.findNamed(tx.ctx, x.at, x.named)
			if err != nil {
				return nil, err
			}
			part := n
			if p.Left > 0 { // the bytes until the end of the block; 0 if the allocation is not known to span companies
				part = min(part, p.Left)
			}

			y := x.Item
			y.Address = p.Backing
			y.Of = p.Txn // identifies a spanning allocation to a company other than its home
			switch x.Kind {
			case message.SetBytes:
				y.Data = x.Data[:part]
			case message.CheckBytes:
				y.Size = part
				y.Data = x.Data[:part]
				if part > message.MaxPlain { // long data is compared by its hash
					sum := sha256.Sum256(y.Data)
					y.Data = sum[:]
				}
			}

			all[p.Company] = message.AppendItem(all[p.Company], &y)
			items[p.Company]++
			n -= part
			if n > 0 {
				x.Data = x.Data[part:]
				x.Size = n
				x.at = x.at + message.Addr(part)
			}
		}
	}

	for c, b := range all {
		if err := tx.h.keys.CheckTxSize(c, items[c], uint64(len(b))); err != nil {
			return nil, err
		}
	}
	return all, nil
}

// Assign implements kv.TxLog. It sets the company to which the commit sends item i.
func (l txLog) Assign(i int, c message.CompanyID) { l.tx.items[i].company = c }

// checkPlan fails if a restore has replaced a table that the transaction uses.
func (tx *Tx) checkPlan() (err error) {
	for i := 0; i < len(tx.items) && err == nil; i++ {
		err = plan.CheckTables(tx.planned, tx.h.key, tx.h.directory(), tx.items[i].Key)
	}
	return err
}

// commit sends the transaction to the companies. Aborted means that it must be built again.
func (tx *Tx) commit() error {
	err := tx.checkPlan()
	if err == nil {
		err = tx.send()
	}
	if message.CodeOf(err) != message.Missing {
		return err
	}

	// A table is missing. Only the current directory reveals whether the cluster was rolled back since the plan was made.
	rpc.CurrentDirectory(tx.ctx, caller{tx.h})
	if tx.checkPlan() == nil {
		return err
	}
	if tx.h.steps != nil { // this is an attempt of commitOnce
		tx.h.steps.refusal = nil // the refusal was for the outdated plan, so commitOnce must not treat it as final
	}
	return message.Errorf(message.Aborted, "%v", err)
}

// maxSendTries is how often send tries a transaction whose bytes turn out to be in other companies.
const maxSendTries = 3

// send commits the transaction's parts, and divides it again if keys or bytes turn out to be in other companies.
func (tx *Tx) send() error {
	var trail kv.Trail // the redirects that have been followed
	for try := 0; ; {
		all, err := tx.parts()
		if err != nil || len(all) == 0 {
			return err
		}

		// A keyed transaction is logged even if it only checks, so that its outcome is remembered.
		keyed := tx.h.steps != nil && tx.h.key != nil
		changes := keyed || slices.ContainsFunc(tx.items, func(x txItem) bool { return x.Changes() })
		err = tx.commitParts(all, changes)
		if moved := kv.RedirectsOf(err); moved != nil { // keys have moved to other companies; this does not count as a try
			if err := tx.h.keys.Reroute(txLog{tx}, &trail, all, moved); err != nil {
				return err
			}
			continue
		}

		// Elsewhere means that some bytes belong to a spanning allocation whose block list the client lacks.
		try++
		if message.CodeOf(err) != message.Elsewhere || try == maxSendTries {
			return err
		}
		for _, x := range tx.items { // reading an item's last byte teaches the client where its allocation continues
			if x.company != 0 || tx.reservationAt(x.at) != nil { // a key, or a new block, which is in one company and not readable yet
				continue
			}
			lastByte := x.at + message.Addr(x.Length()-1)
			if err := tx.h.ReadAt(tx.ctx, make([]byte, 1), lastByte); err != nil {
				return err
			}
		}
	}
}

// request returns the message that carries a company's part of the transaction.
func (tx *Tx) request(op message.Op, c message.CompanyID, part []byte) *message.Message {
	m := message.New(op)
	m.Data = part
	m.NameChecks = tx.nameChecks(c)
	return m
}

// commitParts applies the parts of a transaction atomically. With several companies it runs a two-phase commit: the others prepare
// (PREPARE), and the home company decides. changes is false if the transaction has only checks, and needs no log entry.
func (tx *Tx) commitParts(all map[message.CompanyID][]byte, changes bool) error {
	h, ctx := tx.h, tx.ctx
	companies := make([]message.CompanyID, 0, len(all))
	for c := range all {
		companies = append(companies, c)
	}
	slices.Sort(companies)
	home, others := companies[0], companies[1:]

	m := tx.request(message.CHANGE, home, all[home])
	if len(others) == 0 {
		if !changes {
			m.Op = message.LOOK
		}
		_, err := h.sendPart(ctx, home, m)
		return err
	}

	// If the data keeps changing during the validation, even a transaction with only checks needs the two-phase commit.
	if !changes {
		if valid, err := tx.validateReadOnly(companies, all); valid || err != nil {
			return err
		}
	}
	if err := h.refuseRetryAfterRecovery(ctx, companies); err != nil {
		return err
	}

	seq, _ := h.seqs.Begin() // this number only identifies the transaction; each message gets its own
	defer h.seqs.End(seq)
	m.Txn = message.Txn{Client: h.id, Seq: seq}
	m.Index = h.generationStart(home) // lets the home refuse the commit if it has been restored since
	for _, c := range others {        // Blocks lists the participants
		m.Blocks = append(m.Blocks, message.Block{Company: c})
	}

	// Phase one: the other companies prepare, and then the home decides.
	//
	// everyOwner says that the commit must not return until the participants' owners have applied it. The cluster's setting
	// `--acks all` demands that, and so can a participant in its reply to PREPARE.
	var everyOwner atomic.Bool
	everyOwner.Store(message.AcksDefault.All(h.directory().Settings.Acks))
	errs := make([]error, len(others)) // kept in order, so that the combined error does not depend on which reply came first
	_ = wait.Each(others, func(c message.CompanyID) error {
		p := tx.request(message.PREPARE, c, all[c])
		p.Txn = m.Txn
		p.Value = uint64(home) // the company that the participant asks for the outcome
		a, err := h.sendPart(ctx, c, p)
		if err == nil && a.PrepareReply().Acks == message.AcksAll { // the part changes data that demands it
			everyOwner.Store(true)
		}
		errs[slices.Index(others, c)] = err
		return nil
	})
	err := kv.CommitError(errs)
	if err == nil {
		_, err = h.sendPart(ctx, home, m)
	}
	if err != nil {
		// A participant or the home has refused, or a reply is missing. abort asks the home first, and returns a reply only if the
		// home has committed after all.
		committed := h.abort(ctx, m.Txn, home, m.Blocks) != nil
		if !committed {
			return err
		}
		// Only the reply was lost. From here on, err can only say that the receipt is missing, and phase two runs regardless.
		err = h.resolveInDoubt(ctx, home, m)
	}

	// Phase two. The transaction has committed. Until a participant learns that, its readers ask the home, so this phase can
	// usually run in the background. If it is awaited, only lagging owners are reported: the cluster completes the commit after
	// other errors.
	needsVersions := h.steps != nil && h.steps.awaitParts // the caller wants the keys' new versions from the replies
	allocatesOrFrees := func(c message.CompanyID) bool { return changesAllocations(all[c]) }
	if everyOwner.Load() || needsVersions || slices.ContainsFunc(others, allocatesOrFrees) {
		lagging := h.Conclude(ctx, home, m.Txn, others) // runs phase two, and waits for it
		if errors.As(lagging, new(laggingError)) {
			return lagging
		}
		return err
	}
	h.concludeAsync(home, m.Txn, others)
	return err
}

// changesAllocations reports whether a part of a transaction allocates or frees. Lookups do not ask the home about prepared
// transactions, as reads do, so such a part must be applied before the commit returns.
func changesAllocations(part []byte) bool {
	items, _ := message.ParseItems(part) // the client has just encoded them
	return slices.ContainsFunc(items, func(x message.Item) bool {
		return x.Kind == message.TakeBlock || x.Kind == message.FreeBlock
	})
}

// sendPart sends a company its part of a transaction. If a prepared transaction blocks it, and that one's home has already decided,
// sendPart first commits or aborts it in this company and then retries. The blocker may be this client's previous transaction.
func (h *Heap) sendPart(ctx context.Context, c message.CompanyID, m *message.Message) (*message.Message, error) {
	for {
		a, err := h.do(ctx, c, m)
		if err != nil {
			return nil, err
		}
		if m.Op == message.LOOK {
			h.steps.noteValidation(c, a) // does nothing outside commitOnce
		}
		err = kv.RefusalOf(c, a)
		// In a Conflict, a.Txn is the prepared transaction that is in the way, if there is one.
		blockedByOther := message.CodeOf(err) == message.Conflict && !a.Txn.IsZero() && a.Txn != m.Txn
		if !blockedByOther || h.steps != nil { // commitOnce waits for its blockers itself
			return a, err
		}

		// Ask the blocker's home for its state, and end the blocker in this company if it is decided.
		look := message.New(message.LOOK)
		look.Txn = a.Txn
		reply, failed := h.do(ctx, a.LockConflict().Home, look)
		if failed != nil || reply.Status != message.Done || reply.LookReply().State == message.TxnUndecided {
			return a, err
		}

		end := message.COMMITPREPARED
		if reply.LookReply().State == message.TxnEnded { // ended at its home but still prepared here, so it was aborted
			end = message.ABORT
		}
		if h.sendTxnOp(ctx, c, end, a.Txn) != nil {
			return a, err
		}
	}
}

// maxValidationRounds limits the rounds of validateReadOnly. After that, a read-only transaction uses two-phase commit.
const maxValidationRounds = 3

// validateReadOnly reports whether all checks of a transaction hold at one instant, without writing to any log. They do if they
// hold in two consecutive rounds over all companies, and nothing has changed between the rounds.
func (tx *Tx) validateReadOnly(companies []message.CompanyID, all map[message.CompanyID][]byte) (bool, error) {
	before := make([]uint64, len(companies))
	for try := range maxValidationRounds {
		now := make([]uint64, len(companies))
		var wg sync.WaitGroup
		errs := make([]error, len(companies))
		for i, c := range companies {
			wg.Go(func() {
				a, err := tx.h.do(tx.ctx, c, tx.request(message.LOOK, c, all[c]))
				if err == nil {
					tx.h.steps.noteValidation(c, a)
					now[i] = a.Index // reveals changes that the checks miss, such as a key that was added and removed
					err = kv.RefusalOf(c, a)
				}
				errs[i] = err
			})
		}
		wg.Wait()

		if err := kv.CommitError(errs); err != nil {
			return false, err
		}
		if try > 0 && slices.Equal(before, now) {
			return true, nil
		}
		before = now
	}
	return false, nil
}

// generationStart returns the first log index of a company's current generation. A transaction sends it to its home, which can then
// tell whether it was restored or recovered after the transaction began.
func (h *Heap) generationStart(home message.CompanyID) uint64 {
	if c := h.directory().Company(home); c != nil {
		return c.Generation<<message.IndexBits + 1 // the high bits of a log index are the generation
	}
	return 0
}

// Free frees the allocation that starts at a. One that spans companies cannot be freed in a transaction.
func (tx *Tx) Free(a message.Addr) error { return tx.free(tx.ctx, a) }

func (tx *Tx) free(ctx context.Context, a message.Addr) error {
	if err := tx.usable(); err != nil {
		return err
	}
	lookup := tx.h.lookupStored
	reserved := tx.reservationAt(a)
	freesOwnBlock := tx.session != nil && reserved != nil && reserved.reachedBy(ctx, a)
	if freesOwnBlock {
		lookup = tx.session.Lookup
	}
	x, err := lookup(ctx, a)
	if err != nil {
		return err
	}
	if x.Address != a {
		return message.Errorf(message.InvalidArgument, "%s is inside the allocation that starts at %s; free the start address instead", a, x.Address)
	}

	if freesOwnBlock {
		tx.session.freeReserved(reserved)
		return nil
	}
	if tx.h.preallocates() {
		tx.h.reportRuns(ctx) // the company may not know yet that a node has handed out this block
	}
	tx.add(message.Item{Kind: message.FreeBlock, Size: x.Size}, a)
	return nil
}
