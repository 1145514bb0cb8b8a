package dispatch

import (
	"context"
	"io"
	"sync"

	"dmalloc/client"
	"dmalloc/message"
)

// moduleCache caches the bytes of modules. It is simply cleared when it is full, because a miss costs only a read.
type moduleCache struct {
	mu   sync.Mutex
	all  map[string][]byte // by digest
	size int               // bytes
}

const moduleCacheBytes = 2 * message.MaxJobModule // capacity of a moduleCache

// get returns the module with a digest, and calls read if it is not cached.
func (m *moduleCache) get(digest string, read func() ([]byte, error)) ([]byte, error) {
	m.mu.Lock()
	have, ok := m.all[digest]
	m.mu.Unlock()
	if ok {
		return have, nil
	}

	have, err := read()
	if err != nil {
		return nil, err
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.size+len(have) > moduleCacheBytes || m.all == nil {
		m.all = map[string][]byte{}
		m.size = 0
	}
	if _, ok := m.all[digest]; !ok {
		m.all[digest] = have
		m.size += len(have)
	}
	return have, nil
}

// jobData implements job.Data with a client that prefers this node's own replicas. It caches the last register, so that a job
// that asks for a register's size and then reads it in pieces sees one value.
type jobData struct {
	heap         *client.Heap
	readRegister func(context.Context, uint64) (client.Register, error) // that of heap, except in tests
	beforeWrite  func(context.Context) error                            // returns nil once the job may write
	touched      bool                                                   // the job has called Size or WriteAt, so it has started
	cachedAt     message.JobAddress                                     // address of the cached register
	cached       *client.Register
	sized        bool // the last call was Size of the cached register, so ReadAt must use that value
}

// register returns a register from the cache. It reads the register if another one is cached, or if fresh is set.
func (d *jobData) register(ctx context.Context, a message.JobAddress, fresh bool) (*client.Register, error) {
	d.sized = false
	if d.cached == nil || d.cachedAt != a || fresh {
		r, err := d.readRegister(ctx, a.Number)
		if err != nil {
			return nil, err
		}
		d.cachedAt = a
		d.cached = &r
	}
	return d.cached, nil
}

func (d *jobData) Size(ctx context.Context, a message.JobAddress) (uint64, error) {
	d.touched = true
	d.sized = false
	if !a.Heap {
		const fresh = true
		r, err := d.register(ctx, a, fresh)
		if err != nil {
			return 0, err
		}
		d.sized = true
		return uint64(len(r.Value)), nil
	}
	allocation, err := d.heap.Lookup(ctx, message.Addr(a.Number))
	if err != nil {
		return 0, err
	}
	return allocation.Size - (a.Number - uint64(allocation.Address)), nil // from the address to the end of its allocation
}

func (d *jobData) ReadAt(ctx context.Context, p []byte, a message.JobAddress, offset uint64) (int, error) {
	if !a.Heap {
		fresh := offset == 0 && !d.sized // a read from the start sees the latest value, unless it follows Size
		r, err := d.register(ctx, a, fresh)
		if err != nil {
			return 0, err
		}
		if offset >= uint64(len(r.Value)) {
			return 0, io.EOF
		}
		return copy(p, r.Value[offset:]), nil
	}

	size, err := d.Size(ctx, a)
	if err != nil {
		return 0, err
	}
	if offset >= size {
		return 0, io.EOF
	}
	p = p[:min(uint64(len(p)), size-offset)]
	if err := d.heap.ReadAt(ctx, p, message.Addr(a.Number+offset)); err != nil {
		return 0, err
	}
	return len(p), nil
}

func (d *jobData) WriteAt(ctx context.Context, p []byte, a message.JobAddress, offset uint64) error {
	d.touched = true
	d.sized = false
	if a.Heap && offset > 0 { // the company checks only the allocation in which the write begins, which may be another (JOB1)
		size, err := d.Size(ctx, a)
		if err != nil {
			return err
		}
		if offset >= size {
			return message.Errorf(message.OutOfBounds, "cannot write at offset %d: the allocation ends after %d bytes", offset, size)
		}
	}
	if err := d.beforeWrite(ctx); err != nil {
		return err
	}
	if a.Heap {
		_, err := d.heap.WriteAt(ctx, p, message.Addr(a.Number+offset))
		return err
	}
	d.cached = nil
	_, err := d.heap.WriteRegister(ctx, a.Number, p)
	return err
}
