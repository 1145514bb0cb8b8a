package mem

import (
	"context"
	"errors"
	"unsafe"

	"golang.org/x/sys/unix"

	"dmalloc/internal/preload/ctlsock"
	"dmalloc/internal/sys/uffd"
	"dmalloc/message"
)

// attach maps the region at its address. If userfaultfd is available, it has mapd serve the region's page faults. Otherwise the
// region is private memory, which Acquire and Release fill and store (MEM2).
func (r *Region) attach(ctx context.Context, size uint64) (err error) {
	kind := unix.MAP_SHARED
	r.faults, err = uffd.New(ctlsock.DeviceOf(ctx, r.socket)) // gets the device from mapd if this program lacks the privilege
	if err != nil {
		r.explicit = message.Errorf(message.Unsupported,
			"shared memory cannot be paged in on demand: %v; access it between Acquire and Release", err)
		kind = unix.MAP_PRIVATE | unix.MAP_ANONYMOUS
	}

	// Map the region at its address in the heap. The mapping must not replace another one, and is inaccessible at first.
	p, err := unix.MmapPtr(r.file, 0, pointer(r.address), uintptr(size), unix.PROT_NONE, kind|unix.MAP_FIXED_NOREPLACE)
	if err != nil {
		return err
	}
	r.bytes = unsafe.Slice((*byte)(p), size)
	if r.explicit != nil { // the pages stay inaccessible until an Acquire
		return ctx.Err()
	}

	// Pages move one by one, and only this process has its faults served. So use no huge pages, and leave the region out of
	// child processes and core dumps.
	_ = unix.Madvise(r.bytes, unix.MADV_NOHUGEPAGE) // a kernel may have no huge pages
	roundedSize := (size + message.PageSize - 1) &^ (message.PageSize - 1)
	err = errors.Join(
		unix.Madvise(r.bytes, unix.MADV_DONTFORK),
		unix.Madvise(r.bytes, unix.MADV_DONTDUMP),
		r.faults.Register(uint64(r.address), roundedSize),
	)
	if err != nil {
		return err
	}

	// Pass the userfaultfd to mapd, and only then make the memory accessible, so that every fault is served.
	q := r.request(ctlsock.Watch, 0, size, uint64(r.address))
	q.FDs = []int{int(r.faults)}
	if err := r.call(ctx, q); err != nil {
		return err
	}
	return unix.Mprotect(r.bytes, unix.PROT_READ|unix.PROT_WRITE)
}

// populate faults pages in, and reports whether that succeeded.
func populate(pages []byte, mode Mode) bool {
	advice := unix.MADV_POPULATE_READ + int(mode) // Write is 1, which gives MADV_POPULATE_WRITE
	return unix.Madvise(pages, advice) == nil
}
