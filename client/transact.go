package client

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"time"

	"dmalloc/client/locks"
	"dmalloc/internal/client/commit"
	"dmalloc/internal/client/idempotency"
	"dmalloc/internal/client/kv"
	"dmalloc/internal/client/rpc"
	"dmalloc/internal/client/scope"
	"dmalloc/internal/core/tables/slots"
	"dmalloc/message"
)

// This file runs a transaction that is given as data. Tx.fill turns its checks and changes into the items of a Tx, in the same
// order, and Heap.commitOnce commits those.
//
// Two kinds of retry are involved:
//
//   - An attempt is one try at committing. commitOnce makes another one if a different transaction has blocked it.
//   - A repetition is another call of Transact with the same idempotency key. It replays the attempts of the first call, and the
//     companies answer with the replies that they have stored. So it changes nothing again, and must return the same result.

// Transaction is a transaction as lists of checks and changes, for callers that cannot pass a function to Atomically.
type Transaction struct {
	If []TxCheck  // all must hold
	Do []TxChange // applied atomically with the checks, in this order
}

// TxCheck is a condition of a transaction. If Lock is set, Token must hold that lock. If Table is set, Key must have Version, where
// NoVersion means that it must not exist. Otherwise the bytes at Address must equal Data.
type TxCheck struct {
	Address    message.Addr
	Data       []byte
	Table, Key string
	Version    uint64
	Lock       string
	Token      uint64
}

// TxChange is one change of a transaction. Kind determines which fields are used.
type TxChange struct {
	Kind    TxKind
	Address message.Addr // of TxWrite, TxAdd and TxFree
	Of      int          // if not 0, Address is an offset into the allocation that change number Of (from 1) makes
	Data    []byte       // of TxWrite; of TxPut the value, as JSON
	Delta   uint64       // of TxAdd, to the 8 bytes at Address; of TxIncrement, an int64
	Size    uint64       // of TxMalloc

	Table, Key string        // of TxPut and the kinds after it
	TTL        time.Duration // of TxPut, TxIncrement and TxExpire, as in the table methods; 0 for none
}

// TxKind is what a TxChange does.
type TxKind int

// The kinds of a TxChange.
const (
	TxWrite TxKind = iota
	TxAdd
	TxMalloc
	TxFree
	TxPut
	TxRemove
	TxIncrement // does not read the key, so it never conflicts, and its result lacks the sum
	TxExpire
	TxPersist
)

// TxResult is the result of a TxChange.
type TxResult struct {
	Address *message.Addr  `json:"address,omitempty"`        // of memory
	Handle  message.Handle `json:"handle,omitzero"`          // of the allocation that a TxMalloc has made
	Key     string         `json:"key,omitempty"`            // of a table
	Version uint64         `json:"version,omitempty,string"` // the key's new version; 0 if it was removed or has been changed since
	item    int            // 1 + the index in Tx.items of the item that sets the key, or 0 if none does; for fillVersions
}

// FailedCheck is the error of a transaction in which a check failed. Its code is Conflict.
type FailedCheck struct {
	Check int // its index in If
	Err   error
}

func (f *FailedCheck) Error() string { return fmt.Sprintf("if[%d]: %v", f.Check, f.Err) }

// Unwrap returns f.Err, so that message.CodeOf finds the code.
func (f *FailedCheck) Unwrap() error { return f.Err }

// Transact applies all changes of a transaction atomically if all its checks hold. Otherwise it changes nothing, and returns a
// *FailedCheck for the first check that failed. On a Heap from Idempotent, it commits at most once, however often it is repeated.
func (h *Heap) Transact(ctx context.Context, t Transaction) (Committed, []TxResult, error) {
	if err := scope.Refuse(ctx); err != nil {
		return Committed{}, nil, err
	}
	if len(t.If)+len(t.Do) == 0 {
		return Committed{}, nil, message.Errorf(message.InvalidArgument, "the transaction is empty: it has no checks and no changes")
	}
	out, err := h.transact(ctx, t)
	return out.Committed, out.Results, err
}

// transactResult is the result of Transact.
type transactResult struct {
	Committed
	Results []TxResult
}

// errRecalled ends the attempts of a transaction whose result the directory has.
var errRecalled = errors.New("the transaction has already committed")

// transact runs a transaction in three steps: it commits, turns a failure into the caller's error, and completes the result.
//
// A repetition usually rebuilds the first call's result from the replies that the companies have stored. In three cases it
// cannot: the attempts are too many to replay, the result has versions of keys that are in no stored reply, or an address is in
// a spanning allocation, which takes a read to find out. In these cases transact pins (stores) the result in the directory, from
// where a repetition can recall it.
func (h *Heap) transact(ctx context.Context, t Transaction) (out transactResult, err error) {
	// commitOnce derives each attempt's client ID from id, so all repetitions must use the same one.
	id := rpc.NewID()
	if h.RPC.Key() != nil {
		id = h.RPC.Key().ID
	}

	// recalled asks the directory for the result of an earlier repetition, and stores it in out.
	recalled := func() bool {
		if h.RPC.Key() == nil {
			return false
		}
		soon, cancel := h.RPC.WithTimeout(ctx, commit.DirectoryWait)
		defer cancel()
		first, found, err := idempotency.EarlierResult[transactResult](soon, h.RPC)
		out = first
		return found && err == nil
	}

	// commitOnce calls the function once for each attempt, with a new Tx. After several attempts, a repetition asks the directory
	// for the result instead of replaying the rest.
	attempts := 0
	spanned := false                 // an attempt has met a spanning allocation, which is known only once that attempt is over
	epoch := h.RPC.Directory().Epoch // to detect later that the directory has changed
	var last *commit.Steps           // what the companies have replied to the latest attempt
	tx, err := h.commitOnce(ctx, id, h.RPC.Repetition(), func(tx *Tx) (err error) {
		if last != nil && last.Spanned() {
			spanned = true
		}
		last = tx.steps
		attempts++
		if attempts == commit.MaxReplayedAttempts+1 && recalled() {
			return errRecalled
		}
		out.Results, err = tx.fill(t)
		return err
	})
	spanned = spanned || last.Spanned()

	// Turn a failure into the caller's error. The first matching case counts. tx.items begins with the checks of t.If, so a
	// failed item after those is one that a change has added.
	failed := tx.failedCheckIndex() // an index into tx.items
	switch {
	case err == nil:
		// Nothing has failed, so the result is completed below.
	case errors.Is(err, errRecalled), spanned && recalled(): // recalled has put an earlier call's result in out
		return out, nil
	case h.RPC.Key() != nil && commit.IsBlocked(err): // time ran out, but another repetition may still commit
		return transactResult{}, commit.StillBlocked(err)
	case failed < 0: // no check is known to have failed
		return transactResult{}, err
	case failed < len(t.If):
		return transactResult{}, &FailedCheck{failed, tx.checkFailure(ctx, t.If[failed])}
	case slots.IsMarker(tx.items[failed].Key): // the check that the table still exists
		// If the cached directory was out of date, the name may belong to a new table now, so start again. Under an idempotency key
		// that would not help: the attempts would have the same client IDs, and get the stored refusal.
		if h.RPC.Key() == nil && h.RPC.CurrentDirectory(ctx).Epoch > epoch {
			return h.transact(ctx, t)
		}
		dropped := message.Errorf(message.Missing, "a table that the transaction uses has been dropped; nothing was changed")
		return transactResult{}, tx.explain(tx.items[failed], dropped)
	case tx.items[failed].Kind == message.ExtendKey: // the item of TxExpire or TxPersist
		return transactResult{}, message.Errorf(message.Missing, "cannot change the TTL of a key that does not exist; nothing was changed")
	default:
		return transactResult{}, err
	}

	versionsStored := tx.fillVersions(out.Results)
	out.Committed = Committed{Changes: len(t.Do), Companies: tx.changedCompanies()}
	if h.RPC.Key() == nil {
		return out, nil
	}

	// Store a result that a repetition could not reproduce. If another repetition has stored one first, that one counts.
	reportsVersion := func(x TxChange) bool { return x.Kind == TxPut || x.Kind == TxIncrement }
	if attempts > commit.MaxReplayedAttempts || spanned || (slices.ContainsFunc(t.Do, reportsVersion) && !versionsStored) {
		soon, cancel := h.RPC.WithTimeout(ctx, commit.DirectoryWait)
		defer cancel()
		first, err := idempotency.StoreResult(soon, h.RPC, func() (transactResult, error) { return out, nil })
		if err == nil { // the transaction has committed in any case, so a failure to store the result is not an error
			return first, nil
		}
	}
	return out, nil
}

// fillVersions fills in the new versions of the keys that were set. Each company reports only the version of the last key that it
// has set. Its earlier keys have the preceding numbers: if it has set three keys and reports 12, they have 10, 11 and 12.
//
// Without that report, the key is read back. If its value has been changed since, its version is unknown.
//
// stored reports whether a repetition is sure to find the same versions. That takes a single company, whose stored reply to the
// commit has the report, and items that depend on no read.
func (tx *Tx) fillVersions(results []TxResult) (stored bool) {
	newest := tx.steps.LastVersions()
	stored = len(tx.steps.Indexes()) == 1 && !tx.readsKeys

	reported := map[int]uint64{} // by index in tx.items
	for i := len(tx.items) - 1; i >= 0; i-- {
		if x := &tx.items[i]; x.Kind == message.SetKey && newest[x.company] > 0 {
			reported[i] = newest[x.company]
			newest[x.company]--
		}
	}

	for i := range results {
		r := &results[i]
		if r.item == 0 { // this change sets no key
			continue
		}
		x := &tx.items[r.item-1]
		r.Version = reported[r.item-1]
		if r.Version != 0 {
			continue
		}
		stored = false
		now, err := tx.h.Store.ReadKey(tx.ctx, x.company, x.Key)
		unchanged := err == nil && now.Kind == x.Value && string(now.Data) == string(x.Data) // x.Value is the value's kind
		if unchanged {
			r.Version = now.Version
		}
	}
	return stored
}

// fill adds the checks and changes of t to an empty transaction.
func (tx *Tx) fill(t Transaction) ([]TxResult, error) {
	var absent []kv.Key // the keys that must not exist
	for i, c := range t.If {
		key, err := tx.check(c)
		if err != nil {
			return nil, fmt.Errorf("if[%d]: %w", i, err)
		}
		if key.Schema != nil && c.Version == NoVersion {
			absent = append(absent, key)
		}
	}

	results := make([]TxResult, 0, len(t.Do))
	for i, x := range t.Do {
		a := x.Address
		if x.Of != 0 { // a is an offset into the allocation of an earlier change
			if x.Of < 1 || x.Of > i || t.Do[x.Of-1].Kind != TxMalloc {
				return nil, message.Errorf(message.InvalidArgument, "do[%d] refers to do[%d], which is not an earlier allocation", i, x.Of-1)
			}
			if size := t.Do[x.Of-1].Size; uint64(a) >= size {
				return nil, message.Errorf(message.NotAllocated,
					"do[%d]: the offset %d is beyond the end of the %s that do[%d] allocates; nothing was changed",
					i, uint64(a), message.SizeText(size), x.Of-1)
			}
			a += *results[x.Of-1].Address
		}
		r, err := tx.change(x, a)
		if err != nil {
			return nil, fmt.Errorf("do[%d]: %w", i, err)
		}
		results = append(results, r)
	}

	// A dropped table has no keys, so it would pass these checks although a new table of that name has the key. The checks of the
	// tables come last, because stored refusals identify a check by its position.
	for _, key := range absent {
		tx.h.Store.Tx(tx).RequireTable(key)
	}
	return results, nil
}

// check adds a check, and returns its key if it has one. It reads no data, because every repetition must build the same
// transaction.
func (tx *Tx) check(c TxCheck) (key kv.Key, err error) {
	if c.Lock != "" {
		return key, tx.h.RequireLock(tx, c.Lock, c.Token)
	}
	if c.Table != "" {
		// Encode the key as the table stores it, and add a check of its version.
		err = tx.h.Store.WithTable(tx, c.Table, func(s *kv.Schema) error {
			b, err := s.KeyCodec.Parse(c.Key)
			if err != nil {
				return err
			}
			full, err := s.StoredKey(kv.SpaceKeys, b)
			if err == nil {
				key = kv.Key{Store: tx.h.Store, Schema: s, Stored: full}
				tx.h.Store.Tx(tx).CheckKey(s.CompanyOf(full), full, c.Version)
			}
			return err
		})
		return key, err
	}
	if len(c.Data) == 0 || len(c.Data) > message.MaxData {
		return key, message.Errorf(message.InvalidArgument,
			"cannot compare %d bytes: the size must be between 1 and %d", len(c.Data), message.MaxData)
	}
	tx.add(message.Item{Kind: message.CheckBytes, Size: uint64(len(c.Data)), Data: c.Data}, c.Address)
	return key, nil
}

// change adds one change. a is its resolved address.
func (tx *Tx) change(x TxChange, a message.Addr) (r TxResult, err error) {
	r.Address = &a // a pointer, so the result also has the address that TxMalloc assigns to a

	// Refuse a change to memory that an earlier change of this transaction frees. For TxFree, the first byte stands for the
	// allocation. The kinds that are not listed access no existing memory.
	accessedBytes := map[TxKind]int{TxWrite: len(x.Data), TxAdd: 8, TxFree: 1}
	if n := accessedBytes[x.Kind]; n > 0 {
		if err := tx.checkNotFreed(a, uint64(n)); err != nil {
			return r, err
		}
	}

	switch x.Kind {
	case TxWrite:
		err = tx.WriteAt(x.Data, a)
	case TxAdd:
		err = tx.Add(a, x.Delta)
	case TxMalloc:
		var block message.Allocation
		block, err = tx.malloc(tx.ctx, x.Size)
		a = block.Address
		r.Handle = block.Handle
	case TxFree:
		err = tx.Free(a)

		// If the allocation no longer exists, an earlier repetition may have freed it. Add the item anyway, so that the company
		// decides: it answers a repetition with its stored reply.
		code := message.CodeOf(err)
		gone := code == message.NotAllocated || code == message.AlreadyFree
		reused := code == message.InvalidArgument && tx.h.RPC.Key() != nil // a is inside another allocation
		if gone || reused {
			tx.add(message.Item{Kind: message.FreeBlock, Size: 1}, a) // the true size is unknown, and 0 would be invalid
			err = nil
		}
	case TxPut:
		var row TableRow
		earlier := len(tx.items)
		if x.TTL == 0 {
			row, err = tx.h.TablePut(tx, x.Table, x.Key, x.Data, AnyVersion)
		} else {
			row, err = tx.h.TablePutTTL(tx, x.Table, x.Key, x.Data, AnyVersion, x.TTL)
		}
		r = TxResult{Key: row.Key}

		// A put into a content-addressed table reads its key, and does not set it if the content is already stored.
		isRead := func(y txItem) bool { return y.Kind == message.CheckKey && !slots.IsMarker(y.Key) }
		if slices.ContainsFunc(tx.items[earlier:], isRead) {
			tx.readsKeys = true
		}
		if last := len(tx.items); last > 0 && tx.items[last-1].Kind == message.SetKey {
			r.item = last
			tx.steps.AwaitParts = true // wait for all companies, because their replies have the keys' new versions
		}
		return r, err
	case TxRemove, TxIncrement, TxExpire, TxPersist:
		r = TxResult{Key: x.Key}
		err = kv.WithKey(tx, tx.h.Store, x.Table, x.Key, func(k kv.Key) error { return tx.changeKey(x, k) })
		if x.Kind == TxIncrement { // its result has the key's new version, like that of TxPut
			r.item = len(tx.items)
			tx.steps.AwaitParts = true
		}
	default:
		err = message.Errorf(message.InvalidArgument, "unknown change type %d", x.Kind)
	}
	return r, err
}

// changeKey adds a change of a key without reading it. A key to remove need not exist.
func (tx *Tx) changeKey(x TxChange, k kv.Key) (err error) {
	switch x.Kind {
	case TxIncrement:
		return k.BufferIncrement(tx, int64(x.Delta), x.TTL)
	case TxPersist:
		return k.Expire(tx, AnyVersion, 0) // no deadline
	case TxExpire:
		_, err = message.TTLMillis(x.TTL) // only to validate it
		if err == nil {
			err = k.Expire(tx, AnyVersion, x.TTL)
		}
	default: // TxRemove
		_, err = tx.h.Store.Put(tx, k.Schema, k.Stored, nil, 0, AnyVersion) // a nil value removes the key
	}
	return err
}

// checkFailure returns an error that describes how a check failed.
func (tx *Tx) checkFailure(ctx context.Context, c TxCheck) error {
	if c.Lock != "" {
		return &message.Error{Code: message.Conflict, Text: "the lock is not held", Err: locks.Lost(c.Lock, c.Token)}
	}
	if c.Table != "" {
		row, err := tx.h.TableGet(ctx, c.Table, c.Key)
		if err == nil && c.Version == 0 { // NoVersion: the key must not exist
			return message.Errorf(message.Conflict, "%s/%s already exists, with version %s; nothing was changed", c.Table, c.Key, message.IndexText(row.Version))
		}
		is := "has version " + message.IndexText(row.Version)
		if err != nil {
			is = "does not exist"
		}
		return message.Errorf(message.Conflict, "%s/%s %s, but version %s was expected; nothing was changed", c.Table, c.Key, is, message.IndexText(c.Version))
	}

	now := make([]byte, len(c.Data))
	subject := fmt.Sprintf("%s at %s", message.SizeText(uint64(len(now))), c.Address)
	readErr := tx.h.ReadAt(ctx, now, c.Address)
	if readErr != nil || bytes.Equal(now, c.Data) { // it did differ at the time of the commit
		return message.Errorf(message.Conflict, "the range of %s did not contain the expected value; nothing was changed", subject)
	}
	is, want := formatPair(now, c.Data)
	if is == "" {
		return message.Errorf(message.Conflict, "the range of %s does not contain the expected value; nothing was changed", subject)
	}
	return message.Errorf(message.Conflict, "the range of %s contains %s, not %s; nothing was changed", subject, is, want)
}

// formatPair formats two values of equal length in the same way: as text, as numbers, or as "" if neither is possible.
func formatPair(a, b []byte) (string, string) {
	first, second := quoteIfText(a), quoteIfText(b)
	switch {
	case first != "" && second != "":
		return first, second
	case len(a) == 8:
		x := binary.LittleEndian.Uint64(a)
		y := binary.LittleEndian.Uint64(b)
		return strconv.FormatUint(x, 10), strconv.FormatUint(y, 10)
	}
	return "", ""
}
