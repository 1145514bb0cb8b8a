package tables

import (
	"bytes"
	"cmp"
	"context"
	"fmt"

	"dmalloc/internal/client/kv"
	"dmalloc/internal/client/scope"
	"dmalloc/internal/command/multistep"
	"dmalloc/message"
)

// TableRemovePrefix deletes the keys that begin with a prefix (see [TableQuery]), and returns their number. It refuses a prefix that
// selects the whole table.
//
// It deletes every key that existed when the call began; one that is put during the call may remain. It works in batches, so others
// can see a partial result, and after a failure some keys may be gone: call it again. In a transaction it is atomic, but limited to
// about 16,000 keys.
func (tc *TableClient) TableRemovePrefix(ctx context.Context, name, prefix string) (removed uint64, err error) {
	return tc.removeRange(ctx, name, TableQuery{Prefix: prefix}.keyRange)
}

// removeRange deletes the keys that a selector chooses, as TableRemovePrefix describes.
func (tc *TableClient) removeRange(ctx context.Context, name string, selectKeys selector) (removed uint64, err error) {
	if scope.Snapshot(ctx) != nil {
		return 0, scope.ErrSnapshot
	}

	ctx = multistep.Begin(ctx)
	st := tc.store
	err = st.WithTable(ctx, name, func(s *kv.Schema) error {
		r, err := selectKeys(s)
		err = cmp.Or(s.RefuseNamespace(), err) // a namespace is refused even if the selection is invalid too
		if err != nil {
			return err
		}
		all := s.SpaceRange(kv.SpaceKeys)
		if bytes.Equal(r.From, all.From) && bytes.Equal(r.Before, all.Before) {
			return message.Errorf(message.InvalidArgument,
				"the prefix is empty, and would match every key; nothing was changed; "+
					"to delete the whole table, run `kv drop %s`", s.Name)
		}

		var n uint64
		if tx := st.Tx(ctx); tx != nil {
			n, err = tx.RemoveRange(ctx, s, r, func(x message.Row) error { return refuseChunked(s, x) })
		} else {
			// RemoveRange calls the hook before it removes each page of keys. The hook returns a function, which RemoveRange calls
			// after that removal. The hook receives st without its idempotency key.
			var hook kv.RemovalHook
			if s.KeyCodec.Content { // no other table has chunks
				hook = func(unkeyed *kv.Store, rows []message.Row) (func() error, error) {
					return chunkCleanup(ctx, unkeyed, s, rows)
				}
			}
			n, err = kv.RemoveRange(ctx, st, s, r, hook)
		}
		removed += n // WithTable may run this function twice
		return err
	})

	if message.CodeOf(err) == message.TooOld { // a restore may have brought the keys back
		return 0, err
	}
	if err != nil && removed > 0 {
		err = fmt.Errorf("removed %d of the keys, but the next batch failed: %w", removed, err)
	}
	return removed, err
}

// refuseChunked returns an error if x is a chunked value, which a transaction cannot remove.
func refuseChunked(s *kv.Schema, x message.Row) error {
	if !IsChunked(x.Kind) {
		return nil
	}
	return message.Errorf(message.InvalidArgument,
		"cannot remove %s inside a transaction, because its value is larger than %d bytes; remove it after the commit",
		s.DescribeKey(x.Key), message.MaxValue)
}

// chunkCleanup reads the manifests of the chunked values among rows. It returns a function that deletes the chunks of those that
// have been removed since. A Sweeper collects what a failure leaves.
func chunkCleanup(ctx context.Context, st *kv.Store, s *kv.Schema, rows []message.Row) (func() error, error) {
	manifests := map[string]manifest{}
	for _, x := range rows {
		if !IsChunked(x.Kind) {
			continue
		}
		k, err := st.Get(ctx, s, x.Key)
		if err == nil && k.Version != 0 {
			manifests[string(x.Key)], err = parseManifest(k.Data)
		}
		if err != nil {
			return nil, err
		}
	}

	return func() error {
		for key, m := range manifests {
			if err := deleteUnreferencedChunks(ctx, st, s, []byte(key), &m); err != nil {
				return err
			}
		}
		return nil
	}, nil
}
