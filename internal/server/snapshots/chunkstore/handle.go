package chunkstore

import (
	"github.com/cockroachdb/pebble/v2"

	"dmalloc/internal/core/snapshots/image"
)

// These wrappers hide Pebble's types behind an interface value, so that they do not appear in the fields and methods of Store
// and Ledger. Otherwise every package that can reach a Store would compile over a thousand of Pebble's generic functions again.
// Package internal/core/company/ordered explains why.
type (
	database   struct{ hidden any }
	writeBatch struct{ hidden any }
	// indexReader looks up many entries with one iterator, which it opens on first use. It does not see later writes until it
	// is closed.
	indexReader struct{ hidden any }
)

func dbOf(d database) *pebble.DB { return d.hidden.(*pebble.DB) }

func batchOf(b writeBatch) *pebble.Batch { return b.hidden.(*pebble.Batch) }

func newBatch(d database) writeBatch { return writeBatch{dbOf(d).NewBatch()} }

// entry looks up a chunk. Unlike Pebble's Get, it uses the Bloom filters of the last level too, so it reads nothing for a new chunk.
func (r *indexReader) entry(d database, n image.Name) (e entry, found bool, err error) {
	if r.hidden == nil {
		it, err := dbOf(d).NewIter(&pebble.IterOptions{UseL6Filters: true})
		if err != nil {
			return e, false, readError(err)
		}
		r.hidden = it
	}

	it := r.hidden.(*pebble.Iterator)
	if it.SeekPrefixGE(key(keyEntry, n[:])) {
		return parseEntry(n, it.Value())
	}
	if err := it.Error(); err != nil {
		r.close()
		return e, false, readError(err)
	}
	return e, false, nil
}

func (r *indexReader) close() {
	if r.hidden != nil {
		_ = r.hidden.(*pebble.Iterator).Close() // entry has reported its error
		r.hidden = nil
	}
}
