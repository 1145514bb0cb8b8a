package chunkstore

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/sstable"
	"github.com/cockroachdb/pebble/v2/vfs"

	"dmalloc/internal/core/snapshots/image"
)

// Remains reads what is left of a damaged store. It needs none of the files with which Pebble finds its tables, because it reads
// every table in the directory, whether current or obsolete. It skips what fails its checksum, and never writes. Its methods are safe
// for concurrent use.
//
// The packs alone would not do: a short body has no header, and a label is only in the index.
type Remains struct {
	mu     sync.RWMutex // held for reading while the tables are in use
	tables []looseTable // the oldest first
	packs  packs
}

// looseTable is a table that is read without its database.
type looseTable struct {
	hidden      any    // the *sstable.Reader; see handle.go
	first, last []byte // its smallest and largest key; nil if that cannot be read
}

// version is one write of a key.
type version struct {
	key, value []byte
	sequence   uint64 // greater for a later write
	deleted    bool
}

// OpenRemains opens the files of the store in dir. Damage is no error.
func OpenRemains(dir string) (*Remains, error) { return openRemains(defaultFS, dir) }

func openRemains(files vfs.FS, dir string) (*Remains, error) {
	r := &Remains{packs: packs{files: files, dir: dir, all: map[uint64]*pack{}}}
	names, err := files.List(dir)
	if err != nil && !isDamage(err) {
		return nil, fmt.Errorf("read the damaged store %s: %w", dir, err)
	}
	slices.SortFunc(names, func(a, b string) int { // by number
		return cmp.Or(cmp.Compare(len(a), len(b)), strings.Compare(a, b))
	})

	for _, name := range names {
		var err error
		if number, isPack := packNumber(name); isPack {
			r.packs.all[number] = new(pack)
			err = r.packs.reopen(number)
		} else if strings.HasSuffix(name, tableSuffix) {
			err = r.addTable(files, files.PathJoin(dir, name))
		}
		if err != nil && !isDamage(err) {
			return nil, errors.Join(fmt.Errorf("read the damaged store %s: %w", dir, err), r.Close())
		}
	}
	return r, nil
}

func (r *Remains) addTable(files vfs.FS, path string) error {
	f, err := files.Open(path)
	if err != nil {
		return err
	}
	reader, err := openTable(context.Background(), f)
	if err != nil {
		return err
	}
	it, err := reader.NewIter(sstable.NoTransforms, nil, nil, sstable.AssertNoBlobHandles)
	if err != nil {
		return errors.Join(err, reader.Close())
	}

	t := looseTable{hidden: reader}
	if kv := it.First(); kv != nil {
		t.first = slices.Clone(kv.K.UserKey)
	}
	if kv := it.Last(); kv != nil {
		t.last = slices.Clone(kv.K.UserKey)
	}
	_ = it.Close() // the other blocks may be intact
	r.tables = append(r.tables, t)
	return nil
}

// Close closes the files. Later calls find nothing.
func (r *Remains) Close() (err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, t := range r.tables {
		err = errors.Join(err, t.hidden.(*sstable.Reader).Close())
	}
	r.tables = nil
	return errors.Join(err, r.packs.close())
}

// HasChunks reports whether any file of chunks is left.
func (r *Remains) HasChunks() bool { return r.packs.bytes() > 0 }

// scan calls f for the readable versions of the keys in [lower, upper), in no particular order, until f returns an error. The
// argument of f is valid only during the call.
func (r *Remains) scan(lower, upper []byte, f func(version) error) error {
	r.mu.RLock()
	defer r.mu.RUnlock()
	for _, t := range r.tables {
		before := t.last != nil && bytes.Compare(t.last, lower) < 0
		after := t.first != nil && bytes.Compare(t.first, upper) >= 0
		if before || after {
			continue
		}

		// An iterator cannot pass a damaged block, so approach that from both sides.
		complete, err := t.scan(lower, upper, false, f)
		if err == nil && !complete {
			_, err = t.scan(lower, upper, true, f)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// scan is Remains.scan for one table and one direction. complete is false if it has met damage.
func (t looseTable) scan(lower, upper []byte, backward bool, f func(version) error) (complete bool, err error) {
	it, err := t.hidden.(*sstable.Reader).NewIter(sstable.NoTransforms, lower, upper, sstable.AssertNoBlobHandles)
	if err != nil {
		return false, unlessDamage(err)
	}
	defer it.Close() // it.Error has the same error

	kv, step := it.SeekGE(lower, 0), it.Next
	if backward {
		kv, step = it.SeekLT(upper, 0), it.Prev
	}
	for ; kv != nil; kv = step() {
		value, _, err := kv.Value(nil)
		if err != nil {
			return false, unlessDamage(err)
		}
		isSet := kv.Kind() == pebble.InternalKeyKindSet || kv.Kind() == pebble.InternalKeyKindSetWithDelete
		if err := f(version{kv.K.UserKey, value, uint64(kv.SeqNum()), !isSet}); err != nil {
			return false, err
		}
	}
	return it.Error() == nil, unlessDamage(it.Error())
}

func unlessDamage(err error) error {
	if err == nil || isDamage(err) {
		return nil
	}
	return err
}

// successor returns the smallest key after k.
func successor(k []byte) []byte { return append(slices.Clone(k), 0) }

// Get is like [Store.Get]. An obsolete entry does no harm, because each chunk is verified against its name (CHUNKSTORE3).
func (r *Remains) Get(names []image.Name) ([]image.Piece, error) {
	all := make([]image.Piece, 0, len(names))
	for _, n := range names {
		p, err := r.chunk(n)
		if err != nil {
			return nil, err
		}
		all = append(all, p)
	}
	return all, nil
}

func (r *Remains) chunk(n image.Name) (image.Piece, error) {
	var entries []entry
	k := key(keyEntry, n[:])
	err := r.scan(k, successor(k), func(v version) error {
		if e, ok := decodeEntry(v.value); ok {
			entries = append(entries, e)
		}
		return nil
	})
	if err != nil {
		return image.Piece{}, err
	}

	for _, e := range entries {
		if p, err := r.packs.chunk(n, e); err == nil {
			return p, nil
		}
	}
	return image.Piece{}, notStored(n)
}

// Label is like [Store.Label].
func (r *Remains) Label(name string) (Label, bool, error) {
	k := key(keyLabel, []byte(name))
	all, err := r.labels(k, successor(k))
	if len(all) == 0 {
		return Label{Name: name}, false, err
	}
	return all[0], true, err
}

// Labels is like [Store.Labels].
func (r *Remains) Labels() ([]Label, error) { return r.labels([]byte{keyLabel}, []byte{keyLabel + 1}) }

// labels returns the latest readable version of each label with a key in [lower, upper), unless that version is a removal.
func (r *Remains) labels(lower, upper []byte) (all []Label, err error) {
	latest := map[string]version{}
	err = r.scan(lower, upper, func(v version) error {
		if name := string(v.key[1:]); v.sequence >= latest[name].sequence {
			latest[name] = version{value: slices.Clone(v.value), sequence: v.sequence, deleted: v.deleted}
		}
		return nil
	})

	for _, name := range slices.Sorted(maps.Keys(latest)) {
		if l, err := decodeLabel(name, latest[name].value); err == nil && !latest[name].deleted {
			all = append(all, l)
		}
	}
	return all, err
}
