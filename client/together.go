package client

import (
	"bytes"
	"context"
	"iter"
	"maps"
	"slices"

	"dmalloc/client/internal/idempotency"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

// Applied is what a change of ApplyTogether would have returned as a single request.
type Applied struct {
	Written Written  // of TxWrite
	Row     TableRow // of TxPut. If another client has already set the key again, Version may be 0, or that client's for the same value.
}

// ApplyTogether makes changes of the kinds TxWrite, TxFree and TxPut, without TTLs, in one transaction. It is for a caller that makes
// them one by one if that fails, and so must know whether it may: after an error, refused reports that certainly nothing was
// changed. Otherwise either all changes are made, or none.
func (f ForNodes) ApplyTogether(ctx context.Context, changes []TxChange) (applied []Applied, refused bool, err error) {
	sizes, err := f.h.sizesToFree(ctx, changes)
	if err != nil {
		return nil, true, err
	}
	applied = make([]Applied, len(changes))
	results := make([]TxResult, len(changes))
	tx, err := f.h.once(ctx, idempotency.NewID(), func(tx *Tx) (err error) {
		for i, x := range changes {
			switch {
			case x.Kind == TxWrite:
				err = tx.WriteAt(x.Data, x.Address)
			case x.Kind == TxFree:
				tx.add(message.Item{Kind: message.FreeBlock, Size: sizes[i]}, x.Address)
			case x.Kind == TxPut && x.TTL == 0:
				applied[i].Row, err = tx.h.TablePut(tx, x.Table, x.Key, x.Data, AnyVersion)
				results[i].item = len(tx.items)
			default:
				err = message.Errorf(message.InvalidArgument, "change %d is not a write, a free, or a put without a TTL", i)
			}
			if err != nil {
				return err
			}
		}
		return nil
	})
	if err != nil {
		return nil, !tx.h.steps.maybeDecided, err
	}
	tx.learnNewestVersions()
	tx.versions(results)
	for i, x := range changes {
		switch applied[i].Row.Version = results[i].Version; x.Kind {
		case TxFree: // as Free does, or the next allocation would go to another company
			c, _ := x.Address.Company()
			f.h.forget(x.Address)
			f.h.gave(c, sizes[i])
		case TxWrite:
			applied[i].Written.Index = max(tx.indexAt(x.Address), tx.indexAt(x.Address+message.Addr(len(x.Data)-1)))
		}
	}
	return applied, false, nil
}

// maxLookups bounds the lookups that sizesToFree has in flight.
const maxLookups = 64

// sizesToFree looks up the allocations that changes free. The transaction checks that they still have these starts and sizes.
func (h *Heap) sizesToFree(ctx context.Context, changes []TxChange) ([]uint64, error) {
	var frees []int
	for i, x := range changes {
		if x.Kind == TxFree {
			frees = append(frees, i)
		}
	}
	sizes := make([]uint64, len(changes))
	for some := range slices.Chunk(frees, maxLookups) {
		err := wait.Each(some, func(i int) error {
			x, err := h.Lookup(ctx, changes[i].Address)
			sizes[i] = x.Size
			return err
		})
		if err != nil {
			return nil, err
		}
	}
	return sizes, nil
}

// indexAt returns the index of the log entry that holds the committed transaction's change of an address.
func (tx *Tx) indexAt(a message.Addr) uint64 {
	p, _ := tx.h.locate(a) // the commit has found it
	tx.h.steps.mu.Lock()
	defer tx.h.steps.mu.Unlock()
	return tx.h.steps.logged[p.Company]
}

// learnNewestVersions saves versions a read for each key outside the transaction's home. The keys that a transaction sets in one
// company have consecutive versions, so two of them give the rest.
func (tx *Tx) learnNewestVersions() {
	puts := map[message.CompanyID][]*txItem{}
	for i := range tx.items {
		if x := &tx.items[i]; x.Kind == message.SetKey {
			puts[x.company] = append(puts[x.company], x)
		}
	}
	s := tx.h.steps
	s.mu.Lock()
	maps.DeleteFunc(puts, func(c message.CompanyID, _ []*txItem) bool { return s.newest[c] != 0 })
	s.mu.Unlock()
	_ = wait.Each(slices.Collect(maps.Keys(puts)), func(c message.CompanyID) error {
		// Another client may have set a key to the same value again. Then the two ends disagree, unless it repeated all between.
		if newest := tx.newestVersion(puts[c], slices.All); newest != 0 && newest == tx.newestVersion(puts[c], slices.Backward) {
			s.mu.Lock()
			defer s.mu.Unlock()
			s.newest[c] = newest
		}
		return nil
	})
}

// newestVersion derives the version of the last of a company's puts from the first, in the given order, whose key still has its value.
// It returns 0 if there is none.
func (tx *Tx) newestVersion(puts []*txItem, order func([]*txItem) iter.Seq2[int, *txItem]) uint64 {
	for i, x := range order(puts) {
		later := puts[i+1:]
		if slices.ContainsFunc(later, func(y *txItem) bool { return bytes.Equal(y.Key, x.Key) }) {
			continue
		}
		k, err := tx.h.keys.ReadKey(tx.ctx, x.company, x.Key)
		if err != nil {
			return 0
		}
		if k.Version != 0 && k.Kind == x.Value && bytes.Equal(k.Data, x.Data) {
			return k.Version + uint64(len(later))
		}
	}
	return 0
}
