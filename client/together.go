package client

import (
	"context"
	"slices"

	"dmalloc/internal/client/rpc"
	"dmalloc/internal/client/scope"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

// Applied is what a change of ApplyTogether would have returned as a single request.
type Applied struct {
	Written Written  // of TxWrite
	Row     TableRow // of TxPut. If another client completed the commit in the key's company, Version is read back: see TxResult.
}

// ApplyTogether makes changes of the kinds TxWrite, TxFree and TxPut, without TTLs, in one transaction: either all of them are made,
// or none. It is for a caller that falls back to making them one by one. That is safe only if refused is true, which means that
// certainly nothing was changed.
func (f ForCommands) ApplyTogether(ctx context.Context, changes []TxChange) (applied []Applied, refused bool, err error) {
	h := f.h
	if err := scope.Refuse(ctx); err != nil {
		return nil, true, err
	}
	sizes, err := h.sizesToFree(ctx, changes)
	if err != nil {
		return nil, true, err
	}

	// tx.steps holds the options and the results of one attempt at the commit. results only serves to get the keys' versions.
	applied = make([]Applied, len(changes))
	results := make([]TxResult, len(changes))
	tx, err := h.commitOnce(ctx, rpc.NewID(), rpc.Repetition{}, func(tx *Tx) (err error) {
		// Number the messages like the client's other requests. A delayed one then cannot overwrite the caller's later changes.
		tx.steps.InOrder = true
		for i, x := range changes {
			switch {
			case x.Kind == TxWrite:
				err = tx.WriteAt(x.Data, x.Address)
			case x.Kind == TxFree:
				tx.add(message.Item{Kind: message.FreeBlock, Size: sizes[i]}, x.Address)
			case x.Kind == TxPut && x.TTL == 0:
				applied[i].Row, err = tx.h.TablePut(tx, x.Table, x.Key, x.Data, AnyVersion)
				results[i].item = len(tx.items) // the put is the last item so far; item counts from 1
				tx.steps.AwaitParts = true      // wait for all companies, because their replies have the keys' new versions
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
		mayHaveCommitted := tx.steps.MaybeDecided()
		return nil, !mayHaveCommitted, err
	}

	tx.fillVersions(results)
	indexes := tx.steps.Indexes()
	for i, x := range changes {
		applied[i].Row.Version = results[i].Version
		switch x.Kind {
		case TxFree: // update the caches as Free does; otherwise the next allocation would overlook the freed space
			c, _ := x.Address.Company()
			h.Memory.ForgetSpan(x.Address)
			h.Memory.NoteFreed(c, sizes[i])
		case TxWrite: // the bytes may be in two companies, so take the higher log index, as Write does
			last := x.Address + message.Addr(len(x.Data)-1)
			applied[i].Written.Index = max(tx.indexAt(indexes, x.Address), tx.indexAt(indexes, last))
		}
	}
	return applied, false, nil
}

// maxLookups bounds the lookups that sizesToFree has in flight.
const maxLookups = 64

// sizesToFree returns the size of the allocation that each TxFree in changes frees, at the same index. The transaction checks
// that the allocations still have these starts and sizes.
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
			x, err := h.Memory.LookupStored(ctx, changes[i].Address)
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
func (tx *Tx) indexAt(indexes map[message.CompanyID]uint64, a message.Addr) uint64 {
	p, _ := tx.h.Memory.Locate(a) // the commit has found it
	return indexes[p.Company]
}
