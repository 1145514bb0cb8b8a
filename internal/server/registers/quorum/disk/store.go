package disk

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"sync"
	"sync/atomic"

	"dmalloc/internal/sys/stall"
	"dmalloc/message"
)

// Store stores registers in the files of one directory. Its methods are safe for concurrent use. DeleteShards and Close wait for the
// writer, so they must not be called from a done callback, or while holding a lock that a callback takes.
type Store struct {
	dir    string
	id     Identity
	opts   Options
	fs     fileSystem
	unlock func() error // releases the lock on dir

	index         *index
	cache         valueCache
	queue         *queue
	wakeCompactor chan struct{} // signals that the compactor may have work
	stop          chan struct{} // closed to stop the compactor

	tasks       sync.WaitGroup        // the writer and the compactor
	terminalErr atomic.Pointer[error] // set once the store has failed or is closed
	failed      chan error            // see Failed
	closeOnce   sync.Once
	closeErr    error // the result of the first Close

	// Only the writer uses these fields.
	current  *segment // the newest segment
	manifest manifest
	buf      []byte                     // the group that is being built
	taken    []op                       // the ops that the writer took from the queue last
	winners  map[message.RegisterID]int // for each register, the index in the batch of the put to write
	entries  []entry                    // for the records in buf

	blobs atomic.Pointer[map[string][]byte] // the named blobs; the map is replaced, never modified

	// See Stats.
	syncs       atomic.Uint64
	records     atomic.Uint64
	moved       atomic.Uint64
	compactions atomic.Uint64
	full        atomic.Bool
}

// Put stores a value if its tag is higher than every stored or queued tag of the register. It calls done exactly once, with nil
// after this value, or one with an equal or higher tag, is durable. The caller must not modify value until then.
//
// The writer calls the done callbacks in the order of the puts, so they must not block. If the put is rejected, for example with
// Busy because the queue is full, Put calls done before it returns and changes nothing.
func (s *Store) Put(r message.RegisterID, t message.Tag, value []byte, done func(error)) {
	s.PutSince(noStallCheck, r, t, value, done)
}

// PutSince is Put for a client request that arrived at the moment since. If the process stalls between then and the write, the
// put fails with Unavailable and writes nothing: the client may have given up, and others may have written in the meantime.
func (s *Store) PutSince(since stall.Moment, r message.RegisterID, t message.Tag, value []byte, done func(error)) {
	shard, err := s.index.shardOf(r)
	if err != nil {
		done(err)
		return
	}
	if len(value) > MaxValue {
		done(message.Errorf(message.InvalidArgument, "the value is %d bytes, but the limit for %s is %d", len(value), r, MaxValue))
		return
	}

	put := op{
		id:    r,
		tag:   t,
		value: value,
		shard: shard,
		since: since,
		done:  done,
	}
	const urgent = false // a put is subject to the queue's size limit
	err = s.queue.add(put, urgent)
	if err != nil {
		done(err)
	}
}

// Get returns a register's durable record, ignoring queued puts. It omits a value that is larger than maxSize. If the record is
// damaged, the error is a *DamageError, with code Corrupt.
func (s *Store) Get(r message.RegisterID, maxSize int) (Record, bool, error) {
	for {
		if err := s.terminalErr.Load(); err != nil {
			return Record{}, false, *err
		}

		e, segment, ok := s.index.find(r)
		if !ok {
			return Record{}, false, nil
		}
		have := Record{Tag: e.tag, Size: int(e.size)}
		if have.Size > maxSize {
			return have, true, nil
		}

		if value, ok := s.cache.get(e, s.opts.Log); ok {
			have.Value = value
			return have, true, nil
		}

		value, err := segment.read(e)
		if errors.Is(err, os.ErrClosed) {
			continue // compaction has moved the record and closed the segment, so look the register up again
		}
		if err != nil {
			return Record{}, false, readError(segment.path, int64(e.offset), err)
		}
		s.cache.put(e, value)
		have.Value = value
		return have, true, nil
	}
}

// Tag returns the tag and size that Get would return, without reading the disk.
func (s *Store) Tag(r message.RegisterID) (message.Tag, int, bool) {
	e, _, ok := s.index.find(r)
	return e.tag, int(e.size), ok
}

// List returns up to limit registers in order, starting at from, of the shards that want accepts. A nil want accepts all shards.
// Concurrent changes may or may not be included.
func (s *Store) List(from message.RegisterID, limit int, want func(shard int) bool) []Entry {
	if limit <= 0 {
		return nil
	}

	var all []Entry
	s.index.walk(from, func(e entry) bool {
		shard, err := s.index.shardOf(e.id)
		if err == nil && (want == nil || want(shard)) {
			all = append(all, Entry{ID: e.id, Tag: e.tag, Size: int(e.size)})
		}
		return len(all) < limit
	})
	return all
}

// Digests returns, for each shard, the sum of the hashes of its durable registers and their tags. Replicas that have the same
// registers with the same tags have equal digests, regardless of the order of their writes.
func (s *Store) Digests() []uint64 {
	s.index.mu.RLock()
	defer s.index.mu.RUnlock()
	return slices.Clone(s.index.digests)
}

// PutBlob stores a small named blob, replacing any previous one. It shares the queue with puts, so earlier puts are durable before
// the blob is. PutBlob copies the blob, and calls done as Put does.
func (s *Store) PutBlob(name string, blob []byte, done func(error)) {
	s.putBlob(name, blob, false, done)
}

// Reset is like PutBlob, but first deletes all registers. The blob is durable only if the deletion is.
func (s *Store) Reset(name string, blob []byte, done func(error)) { s.putBlob(name, blob, true, done) }

// putBlob implements PutBlob, or Reset if reset is true.
func (s *Store) putBlob(name string, blob []byte, reset bool, done func(error)) {
	if name == "" || len(name) > maxBlobName || len(blob) > MaxValue {
		done(message.Errorf(message.InvalidArgument,
			"invalid blob of %d bytes with a name of %d bytes: a blob can have at most %d bytes, and a name 1 to %d",
			len(blob), len(name), MaxValue, maxBlobName))
		return
	}

	blob = append([]byte{}, blob...)
	save := func() error {
		// forget deletes the shards that are set in gone. For a plain PutBlob, none is set, and it does nothing.
		gone := slices.Repeat([]bool{reset}, s.opts.Shards) // all shards or none
		if _, err := s.forget(gone); err != nil {
			return err
		}
		return s.saveBlob(name, blob)
	}
	const urgent = false // a blob is subject to the queue's size limit
	// The op has the blob as its value only so that the blob's size counts toward the queue's limit.
	if err := s.queue.add(op{value: blob, exclusive: save, done: done}, urgent); err != nil {
		done(err)
	}
}

// Blob returns the durable blob with the given name, or nil if there is none. The caller must not modify it.
func (s *Store) Blob(name string) []byte { return (*s.blobs.Load())[name] }

// DeleteShards deletes whole shards, after all earlier puts are durable. At that point the writer calls keep, which returns a
// predicate, and deletes the registers of every shard that the predicate rejects. The caller thus chooses the shards at the
// moment of the deletion, and not when it is queued. DeleteShards waits for the deletion and returns the number of deleted
// registers. A later put creates a register again.
func (s *Store) DeleteShards(keep func() func(shard int) bool) (dropped int, err error) {
	err = s.runInWriter(func() (err error) {
		gone := make([]bool, s.opts.Shards)
		keeps := keep()
		for i := range gone {
			gone[i] = !keeps(i)
		}
		dropped, err = s.forget(gone)
		return err
	})
	return dropped, err
}

// runInWriter runs a function on the writer's goroutine, in queue order, and waits for its result.
func (s *Store) runInWriter(f func() error) error {
	done := make(chan error, 1)
	job := op{exclusive: f, done: func(err error) { done <- err }}
	const urgent = true // exempt from the queue's size limit
	if err := s.queue.add(job, urgent); err != nil {
		return err
	}
	return <-done
}

// Stats returns the store's current statistics.
func (s *Store) Stats() Stats {
	st := Stats{
		Syncs:       s.syncs.Load(),
		Records:     s.records.Load(),
		Moved:       s.moved.Load(),
		Compactions: s.compactions.Load(),
		Full:        s.full.Load(),
	}
	st.Queued, st.QueuedBytes = s.queue.load()
	st.CacheBytes = s.cache.bytes.Load()

	s.index.mu.RLock()
	defer s.index.mu.RUnlock()
	st.Registers = s.index.tree.Len()
	st.LiveBytes = s.index.live
	st.Segments = len(s.index.segments)
	for _, segment := range s.index.segments {
		st.DiskBytes += segment.End
	}
	return st
}

// Failed returns a channel that receives one error when the store fails permanently (DISK6).
func (s *Store) Failed() <-chan error { return s.failed }

// fail puts the store in the permanently failed state. Only the writer calls it.
func (s *Store) fail(doing string, err error) error {
	broken := brokenError(s.dir, doing, err)
	first := s.terminalErr.CompareAndSwap(nil, &broken)
	if first {
		s.opts.Log.Error("the register disk failed", "dir", s.dir, "doing", doing, "error", err)
		s.failed <- broken
	}
	s.queue.close(broken)
	return broken
}

// Close completes the queued writes and closes the files. The store accepts no more writes, and Get fails afterward.
func (s *Store) Close() error {
	s.closeOnce.Do(func() {
		s.queue.close(closedError(s.dir))
		close(s.stop)
		s.tasks.Wait()

		// Set terminalErr only now, because the writer would have refused the queued writes. An earlier failure stays.
		why := closedError(s.dir)
		s.terminalErr.CompareAndSwap(nil, &why)
		s.closeErr = s.closeFiles()
	})
	return s.closeErr
}

// closeFiles closes the segments and releases the directory's lock.
func (s *Store) closeFiles() error {
	var errs []error
	s.index.mu.RLock()
	for _, segment := range s.index.segments {
		errs = append(errs, segment.file.Close())
	}
	s.index.mu.RUnlock()
	errs = append(errs, s.unlock())
	if err := errors.Join(errs...); err != nil {
		return fmt.Errorf("close the register store in %s: %w", s.dir, err)
	}
	return nil
}
