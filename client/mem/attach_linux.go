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

func (r *Region) attach(ctx context.Context, size uint64) (err error) {
	kind := unix.MAP_SHARED
	if r.faults, err = uffd.New(ctlsock.DeviceOf(ctx, r.socket)); err != nil {
		r.explicit = message.Errorf(message.Unsupported, "shared memory cannot be paged in on demand: %v; access it between Acquire and Release", err)
		kind = unix.MAP_PRIVATE | unix.MAP_ANONYMOUS
	}
	p, err := unix.MmapPtr(r.file, 0, pointer(r.address), uintptr(size), unix.PROT_NONE, kind|unix.MAP_FIXED_NOREPLACE)
	if err != nil {
		return err
	}
	if r.bytes = unsafe.Slice((*byte)(p), size); r.explicit != nil {
		return ctx.Err()
	}
	_ = unix.Madvise(r.bytes, unix.MADV_NOHUGEPAGE) // a kernel may have no huge pages
	whole := (size + message.PageSize - 1) &^ (message.PageSize - 1)
	if err := errors.Join(unix.Madvise(r.bytes, unix.MADV_DONTFORK), unix.Madvise(r.bytes, unix.MADV_DONTDUMP), r.faults.Register(uint64(r.address), whole)); err != nil {
		return err
	}
	q := r.letter(ctlsock.Watch, 0, size, uint64(r.address))
	q.FDs = []int{int(r.faults)}
	if err := r.call(ctx, q); err != nil {
		return err
	}
	return unix.Mprotect(r.bytes, unix.PROT_READ|unix.PROT_WRITE)
}

// populate faults pages in, and reports whether that succeeded.
func populate(pages []byte, mode Mode) bool {
	return unix.Madvise(pages, unix.MADV_POPULATE_READ+int(mode)) == nil
}
