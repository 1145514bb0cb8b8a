package tables

import (
	"bytes"
	"context"
	"crypto/sha256"
	"fmt"

	"dmalloc/internal/client/idempotency"
	"dmalloc/internal/client/kv"
	"dmalloc/internal/command/basis"
	"dmalloc/internal/core/jsonsum"
)

// valueSum returns the hash that identifies a value in a keyed request. A retry may encode a JSON object or list again, with its
// members in another order, so those are hashed by their meaning.
//
// A cluster from before jsonsum.FirstFormat may have results under the hash of the bytes. It keeps using that hash, and the
// directory stores the first attempt's for the others. A request with a basis does without the directory.
func valueSum(ctx context.Context, st *kv.Store, value []byte) (jsonsum.Sum, error) {
	start := bytes.TrimLeft(value, " \t\r\n")
	switch {
	case len(start) == 0 || (start[0] != '{' && start[0] != '['):
		return sha256.Sum256(value), nil
	case st.Directory().Settings.Version >= jsonsum.FirstFormat:
		return jsonsum.Of(value), nil
	case basis.From(ctx) != nil:
		return sha256.Sum256(value), nil
	}

	step := st.Branch(fmt.Sprintf("value %x", jsonsum.Of(value)))
	return idempotency.Pin(ctx, step.Client, "spelling", idempotency.Lookup[jsonsum.Sum]{Value: sha256.Sum256(value)})
}

// keyedByBytes returns the store through which to write a value of the type bytes. sum is the result of valueSum, and st depends on
// it. Two such values differ even if they are the same JSON, so they must not share a stored result.
func keyedByBytes(st *kv.Store, value []byte, sum jsonsum.Sum) *kv.Store {
	if own := sha256.Sum256(value); own != sum {
		return st.Branch(fmt.Sprintf("bytes %x", own))
	}
	return st
}
