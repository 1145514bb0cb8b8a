package byname

import (
	"context"
	"slices"
	"sort"
	"sync"
	"sync/atomic"

	"dmalloc/message"
)

// Lookups records the name lookups of one operation. It is safe for concurrent use.
type Lookups struct {
	fence atomic.Uint64 // identifies the last restore before the first lookup (Directory.Fence)

	mu         sync.Mutex
	references []message.Reference // by address (BYNAME2)
	displaced  string              // a name whose addresses a later lookup found in another allocation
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

// overlapping returns the index range [i, j) of the references that overlap the addresses [from, to).
func (l *Lookups) overlapping(from, to message.Addr) (i, j int) {
	all := l.references
	i = sort.Search(len(all), func(i int) bool { return end(all[i]) > from })
	j = sort.Search(len(all), func(i int) bool { return all[i].Address >= to })
	return i, j
}

// Add records the result of a lookup. It replaces the references that it overlaps.
func (l *Lookups) Add(r message.Reference) {
	if l == nil {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()

	i, j := l.overlapping(r.Address, end(r))
	for _, old := range l.references[i:j] {
		reallocated := old.Tag != r.Tag && old.Tag != 0 && r.Tag != 0 // 0 means that the tag is unknown
		if old.Name != r.Name || reallocated {
			l.displaced = old.Name
		}
	}
	l.references = slices.Replace(l.references, i, j, r)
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

// ForgetRange drops the references to size bytes at a, which the operation has just allocated for itself.
func (l *Lookups) ForgetRange(a message.Addr, size uint64) {
	if l == nil {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()

	i, j := l.overlapping(a, a+message.Addr(size))
	l.references = slices.Delete(l.references, i, j)
}

// ForgetName drops the references of a name that the operation has just removed. The allocation remains accessible by address.
func (l *Lookups) ForgetName(name string) {
	if l == nil {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()

	l.references = slices.DeleteFunc(l.references, func(r message.Reference) bool { return r.Name == name })
}

// At returns the reference whose range contains a.
func (l *Lookups) At(a message.Addr) (message.Reference, bool) {
	if l == nil {
		return message.Reference{}, false
	}
	l.mu.Lock()
	defer l.mu.Unlock()

	i, j := l.overlapping(a, a+1)
	if i >= j {
		return message.Reference{}, false
	}
	return l.references[i], true
}

// Checkable is At for a reference that a company can check, which is one with a tag.
func (l *Lookups) Checkable(a message.Addr) (message.Reference, bool) {
	r, _ := l.At(a)
	return r, r.Tag != 0
}

// Empty reports whether there are no references.
func (l *Lookups) Empty() bool {
	if l == nil {
		return true
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.references) == 0
}

// CheckOffset refuses NAME+offset if it lies beyond the name's allocation, where another one may be. base is the name's address.
func (l *Lookups) CheckOffset(base message.Addr, offset uint64) error {
	r, ok := l.Checkable(base)
	if !ok || offset < r.Size {
		return nil
	}
	return message.Errorf(message.NotAllocated,
		"%s+%d is beyond the end of that allocation, which has %s; nothing was changed; use an offset below %d",
		r.Name, offset, message.SizeText(r.Size), r.Size)
}
