package client

import (
	"context"
	"errors"

	"dmalloc/message"
)

// meets reports whether a key satisfies the condition of a change.
func (k keyed) meets(when uint64) bool {
	switch when {
	case AnyVersion:
		return true
	case ExistingVersion:
		return k.version != 0 || k.pending
	}
	return k.version == when && !k.pending
}

var (
	errOvertaken = message.Errorf(message.Conflict, "the key was changed after it was read; nothing was done")
	errAbsent    = message.Errorf(message.Conflict, "the key does not exist, and the change requires that it does; nothing was done")
)

// changeExisting changes a key if it exists. From format 6 on the company checks that, so concurrent writers do not conflict.
// Older formats can only compare versions, and need a compare-and-swap loop.
func (h *Heap) changeExisting(ctx context.Context, c message.CompanyID, s *shelf, change message.Item) (version uint64, said []byte, err error) {
	for {
		k := keyed{version: ExistingVersion}
		if h.directory().Format() < 6 {
			if k, err = h.getKey(ctx, c, change.Key); err != nil {
				return 0, nil, err
			}
		}
		if version, said, err = h.swapExisting(ctx, c, s, k.version, change); !errors.Is(err, errOvertaken) {
			return version, said, err
		}
	}
}

// swapExisting changes a key if it exists and still has the version that was read, which may be ExistingVersion. It fails with
// errOvertaken or errAbsent. The number of the failed check decides which, so that a repetition of a keyed request, which gets
// the remembered refusal, takes the same path as the first attempt (see keyed.go).
func (h *Heap) swapExisting(ctx context.Context, c message.CompanyID, s *shelf, read uint64, change message.Item) (version uint64, said []byte, err error) {
	mark := message.Item{Kind: message.CheckKey, Key: s.gone(), Value: s.mark}
	items := []message.Item{mark, {Kind: message.CheckKey, Key: change.Key, Value: read}}
	switch read {
	case NoVersion:
		items = append(items, message.Item{Kind: message.CheckKey, Key: change.Key, Value: impossibleVersion})
	case ExistingVersion:
		items = []message.Item{mark, mark, items[1]} // absence is always check 3, also across an upgrade
	}
	a, failed, err := h.changeKeyed(ctx, c, s, append(items, change))
	switch {
	case err == nil:
		return a.Length, a.Data, nil
	case failed == 2:
		return 0, nil, errOvertaken
	case failed == 3:
		return 0, nil, errAbsent
	}
	return 0, nil, s.explainFull(err, a, c, change.Key)
}
