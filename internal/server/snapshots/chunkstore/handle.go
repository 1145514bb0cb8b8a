package chunkstore

import (
	"github.com/cockroachdb/pebble/v2"

	"dmalloc/internal/core/snapshots/image"
)

// These wrappers, and the type database, hide Pebble's types behind an interface value, so that they do not appear in the fields
// and methods of Store and Ledger. Otherwise every package that can reach a Store would compile over a thousand of Pebble's generic
// functions again. Package internal/core/company/ordered explains why.
type (
	writeBatch struct{ hidden any }
	// indexReader looks up many entries with one iterator, which it opens on first use. It does not see later writes until it
	// is closed.
	indexReader struct {
		d      *database
		hidden any
	}
)

func dbOf(d *database) *pebble.DB { return d.hidden.(*pebble.DB) }

func batchOf(b writeBatch) *pebble.Batch { return b.hidden.(*pebble.Batch) }

func newBatch() writeBatch { return writeBatch{new(pebble.Batch)} }

// The changes of a batch fail only if it has an index, which these batches lack.
func (b writeBatch) set(key, value []byte)       { _ = batchOf(b).Set(key, value, nil) }
func (b writeBatch) delete(key []byte)           { _ = batchOf(b).Delete(key, nil) }
func (b writeBatch) deleteRange(from, to []byte) { _ = batchOf(b).DeleteRange(from, to, nil) }

// openIterator returns an iterator, which keeps the database open until closeIterator.
func openIterator(d *database, o *pebble.IterOptions) (*pebble.Iterator, error) {
	if err := d.enter(); err != nil {
		return nil, err
	}
	it, err := dbOf(d).NewIter(o)
	if err != nil {
		d.leave()
	}
	return it, d.readError(err)
}

// closeIterator returns the error that has ended the iteration, if any.
func closeIterator(d *database, it *pebble.Iterator) error {
	defer d.leave()
	return d.readError(it.Close())
}

// entry looks up a chunk. Unlike Pebble's Get, it uses the Bloom filters of the last level too, so it reads nothing for a new chunk.
func (r *indexReader) entry(d *database, n image.Name) (e entry, found bool, err error) {
	if r.hidden == nil {
		it, err := openIterator(d, &pebble.IterOptions{UseL6Filters: true})
		if err != nil {
			return e, false, err
		}
		*r = indexReader{d, it}
	}

	it := r.hidden.(*pebble.Iterator)
	if it.SeekPrefixGE(key(keyEntry, n[:])) {
		return parseEntry(n, it.Value())
	}
	if err := it.Error(); err != nil {
		r.close()
		return e, false, d.readError(err)
	}
	return e, false, nil
}

func (r *indexReader) close() {
	if r.hidden != nil {
		_ = closeIterator(r.d, r.hidden.(*pebble.Iterator)) // entry has reported its error
		r.hidden = nil
	}
}
