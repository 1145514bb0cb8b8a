//go:build unix

package mem

import (
	"context"
	"reflect"
	"unsafe"

	"dmalloc/internal/client/scope"
	"dmalloc/message"
)

// Ptr points to a T in shared memory. It is valid in every process that has the memory open, and has the layout of a C pointer.
// Its zero value is nil.
type Ptr[T any] struct{ address message.Addr }

// At returns a pointer to the T at an offset of a region.
func At[T any](r *Region, offset uint64) (Ptr[T], error) {
	t := reflect.TypeFor[T]()
	if bad := findPointer(t); bad != nil {
		return Ptr[T]{}, message.Errorf(message.InvalidArgument,
			"%v cannot be stored in shared memory, because %v contains a process-local pointer; use numbers, arrays and mem.Ptr", t, bad)
	}
	if offset%uint64(t.Align()) != 0 {
		return Ptr[T]{}, message.Errorf(message.InvalidArgument,
			"%v is not aligned at offset %d; use a multiple of %d", t, offset, t.Align())
	}
	if err := r.checkBounds(offset, uint64(t.Size())); err != nil {
		return Ptr[T]{}, err
	}
	return Ptr[T]{r.address + message.Addr(offset)}, nil
}

// findPointer returns a part of t that contains a pointer, or nil if there is none (MEM4).
func findPointer(t reflect.Type) reflect.Type {
	switch k := t.Kind(); {
	case k == reflect.Array:
		return findPointer(t.Elem())
	case k == reflect.Struct:
		for field := range t.Fields() {
			if bad := findPointer(field.Type); bad != nil {
				return bad
			}
		}
	case k > reflect.Complex128: // the kinds up to this one are booleans and numbers
		return t
	}
	return nil
}

// Address returns the address of the T, which is the same in this process and in the cluster's heap.
func (p Ptr[T]) Address() message.Addr { return p.address }

// Get returns p as a Go pointer.
func (p Ptr[T]) Get() *T { return (*T)(pointer(p.address)) }

// in calls f with the open region that contains the T, and the T's offset and size.
func (p Ptr[T]) in(ctx context.Context, f func(r *Region, offset, size uint64) error) error {
	if err := scope.Refuse(ctx); err != nil {
		return err
	}

	regions.RLock()
	r := regionAt(p.address)
	regions.RUnlock()
	if r == nil {
		return message.Errorf(message.NotAllocated, "%s is not in a shared memory region that this program has open", p.address)
	}
	return f(r, uint64(p.address-r.address), uint64(unsafe.Sizeof(*p.Get())))
}

// Acquire is Region.Acquire for the T.
func (p Ptr[T]) Acquire(ctx context.Context, mode Mode) error {
	return p.in(ctx, func(r *Region, offset, size uint64) error { return r.Acquire(ctx, offset, size, mode) })
}

// Release is Region.Release.
func (p Ptr[T]) Release(ctx context.Context) error {
	return p.in(ctx, func(r *Region, _, _ uint64) error { return r.Release(ctx) })
}

// Sync is Region.Sync for the T.
func (p Ptr[T]) Sync(ctx context.Context) error {
	return p.in(ctx, func(r *Region, offset, size uint64) error { return r.Sync(ctx, offset, size) })
}
