package byname

import (
	"cmp"
	"context"
	"math"
	"sync"
	"sync/atomic"

	"dmalloc/internal/core/company/ordered"
	"dmalloc/message"
)

// Lookups records the name lookups and the handles of one operation. It is safe for concurrent use.
type Lookups struct {
	fence atomic.Uint64 // identifies the last restore before the first lookup (Directory.Fence)

	mu         sync.Mutex
	references ordered.Tree[message.Reference] // by address (BYNAME2); nil while there are none
	displaced  string                          // a name whose addresses a later lookup found in another allocation
}

type contextKey struct{}

// Begin returns a context that remembers its lookups, starting with the given ones.
func Begin(ctx context.Context, earlier ...message.Reference) context.Context {
	l := new(Lookups)
	for _, r := range earlier {
		l.Add(r)
	}
	return context.WithValue(ctx, contextKey{}, l)
}

// From returns the lookups of ctx, or nil if it does not remember them.
func From(ctx context.Context) *Lookups {
	l, _ := ctx.Value(contextKey{}).(*Lookups)
	return l
}

// Fence returns the fence of the first lookup, which identifies the last restore before it. It is 0 until then. If the directory
// has a higher fence, the heap has been restored since the lookup, and the name may stand for other addresses now.
func (l *Lookups) Fence() uint64 {
	if l == nil {
		return 0
	}
	return l.fence.Load()
}

// NoteFence records the fence of a lookup, if it is the first.
func (l *Lookups) NoteFence(fence uint64) {
	if l != nil {
		l.fence.CompareAndSwap(0, fence)
	}
}

// end returns the address after the range of r. If its size is unknown, the range is the first byte.
func end(r message.Reference) message.Addr {
	return r.Address + message.Addr(max(r.Size, 1))
}

// ends orders references by their ends. They do not overlap, so that is also the order of their addresses.
func ends(a, b message.Reference) bool { return end(a) < end(b) }

// overlapping returns the references that overlap the addresses [from, to).
func (l *Lookups) overlapping(from, to message.Addr) (all []message.Reference) {
	if l.references == nil {
		return nil
	}
	ordered.AscendFrom(l.references, message.Reference{NameCheck: message.NameCheck{Address: from}}, func(r message.Reference) bool {
		if r.Address < to {
			all = append(all, r)
		}
		return r.Address < to
	})
	return all
}

func (l *Lookups) insert(r message.Reference) {
	if l.references == nil {
		l.references = ordered.New(ends)
	}
	l.references.ReplaceOrInsert(r)
}

// Add records the result of a lookup. It replaces the references that it overlaps.
func (l *Lookups) Add(r message.Reference) {
	if l == nil {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()

	for _, old := range l.overlapping(r.Address, end(r)) {
		if old.Serial != 0 && r.Serial == 0 {
			l.addToHandle(old, r)
			return
		}
		reallocated := old.Tag != r.Tag && old.Tag != 0 && r.Tag != 0 // 0 means that the tag is unknown
		if old.Name != r.Name || reallocated {
			l.displaced = old.Name
		}
		l.references.Delete(old)
	}
	l.insert(r)
}

// addToHandle records a lookup that has found the addresses of a handle, whose check stays. The handle is older than the
// lookup. So if its check passes, its allocation existed at the lookup, and is the one that had the name.
func (l *Lookups) addToHandle(handle, r message.Reference) {
	if handle.Address != r.Address || r.Size > handle.Size {
		l.displaced = r.Name
	}
}

// Hold records a handle. It fails if the operation already refers to another allocation at these addresses. A handle without a
// serial is only an address, and is not recorded.
func (l *Lookups) Hold(h message.Handle) error {
	if l == nil || h.Serial == 0 {
		return nil
	}
	l.mu.Lock()
	defer l.mu.Unlock()

	r := h.Reference()
	for _, old := range l.overlapping(r.Address, end(r)) {
		// A handle takes the place of a name at the same addresses, for the reason that addToHandle gives.
		sameName := old.Serial == 0 && old.Size <= r.Size
		if old.Address != r.Address || (old.Serial != r.Serial && !sameName) {
			return message.Errorf(message.NotAllocated,
				"the request refers to two allocations at %s, so one of them no longer exists; nothing was changed; leave out the one that was freed",
				max(old.Address, r.Address))
		}
		l.references.Delete(old)
	}
	l.insert(r)
	return nil
}

// Displaced returns an error if two lookups have found different allocations at the same address. An operation that looks up
// several names before it uses them must then stop, because it could no longer tell which name an address came from.
func (l *Lookups) Displaced() error {
	if l == nil {
		return nil
	}
	l.mu.Lock()
	defer l.mu.Unlock()

	if l.displaced == "" {
		return nil
	}
	return message.Errorf(message.NotAllocated,
		"the allocation named %s was freed or renamed while the request looked up its names; nothing was changed; send a new request",
		message.Quote(l.displaced))
}

// ForgetRange drops the names of size bytes at a, which the operation has just allocated for itself.
func (l *Lookups) ForgetRange(a message.Addr, size uint64) {
	if l == nil {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()

	for _, r := range l.overlapping(a, a+message.Addr(size)) {
		if r.Serial == 0 { // a handle stays, because it must not come to stand for the new allocation
			l.references.Delete(r)
		}
	}
}

// ForgetName drops the references of a name that the operation has just removed. The allocation remains accessible by address.
func (l *Lookups) ForgetName(name string) {
	if l == nil {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()

	for _, r := range l.overlapping(0, math.MaxUint64) {
		if r.Name == name {
			l.references.Delete(r)
		}
	}
}

// At returns the reference whose range contains a.
func (l *Lookups) At(a message.Addr) (message.Reference, bool) {
	if l == nil {
		return message.Reference{}, false
	}
	l.mu.Lock()
	defer l.mu.Unlock()

	found := l.overlapping(a, a+1)
	if len(found) == 0 {
		return message.Reference{}, false
	}
	return found[0], true
}

// Checkable is At for a reference that a company can check.
func (l *Lookups) Checkable(a message.Addr) (message.Reference, bool) {
	r, _ := l.At(a)
	return r, r.Checkable()
}

// Empty reports whether there are no references.
func (l *Lookups) Empty() bool {
	if l == nil {
		return true
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.references == nil || l.references.Len() == 0
}

// CheckOffset refuses an offset from a name or a handle if it lies beyond that allocation, where another one may be. base is the
// allocation's address.
func (l *Lookups) CheckOffset(base message.Addr, offset uint64) error {
	r, ok := l.Checkable(base)
	if !ok || offset < r.Size {
		return nil
	}
	return message.Errorf(message.NotAllocated,
		"%s+%d is beyond the end of that allocation, which has %s; nothing was changed; use an offset below %d",
		cmp.Or(r.Name, r.Address.String()), offset, message.SizeText(r.Size), r.Size)
}
