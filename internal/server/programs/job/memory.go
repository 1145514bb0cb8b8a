package job

import (
	"context"
	"fmt"
	"syscall"

	"github.com/tetratelabs/wazero/experimental"
)

const wasmPage = 64 << 10 // bytes per page of WebAssembly memory

// memory is the linear memory of one job. It maps address space for the whole limit at once, so growing never copies. The mapping
// is outside Go's heap, so it is freed when the job ends, without waiting for the garbage collector. It is not safe for
// concurrent use.
//
// A module yields by calling memory.grow (see instrument.go), so Reallocate is also where a job is stopped.
type memory struct {
	ctx    context.Context
	limit  uint64
	mapped []byte
	size   uint64 // current size in bytes
	denied bool   // the module tried to exceed the limit
}

// Allocate implements experimental.MemoryAllocator. It is called at most once per job, because a module has only one memory. It
// ignores the suggested capacity, and maps the lower of the job's limit and the engine's.
func (m *memory) Allocate(_, limit uint64) experimental.LinearMemory {
	if n := min(m.limit, limit); n > 0 && m.mapped == nil {
		const readWrite = syscall.PROT_READ | syscall.PROT_WRITE
		b, err := syscall.Mmap(-1, 0, int(n), readWrite, syscall.MAP_ANON|syscall.MAP_PRIVATE)
		if err != nil {
			panic(fmt.Errorf("allocate %d bytes of memory for the job: %w", n, err))
		}
		m.mapped = b
	}
	return m
}

// Reallocate resizes the memory, and returns nil if size exceeds the limit. A yield always exceeds it, because it asks for
// yieldPages more, but does not count as a denied request. Reallocate panics if the job has been canceled, and the engine turns
// the panic into the module's error.
func (m *memory) Reallocate(size uint64) []byte {
	if m.ctx.Err() != nil {
		panic(context.Cause(m.ctx))
	}
	if size > uint64(len(m.mapped)) {
		isYield := size == m.size+yieldPages*wasmPage
		m.denied = m.denied || !isYield
		return nil
	}
	m.size = size
	return m.mapped[:size:size]
}

// Free is called by the engine when it no longer needs the memory. It does nothing, because the job calls release.
func (m *memory) Free() {}

// release unmaps the memory. The module must have stopped running.
func (m *memory) release() {
	if m.mapped != nil {
		_ = syscall.Munmap(m.mapped) // fails only for an invalid mapping
		m.mapped = nil
	}
}
