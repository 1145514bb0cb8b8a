package client

import (
	"context"
	"fmt"
	"time"

	"dmalloc/internal/core/directory"
	"dmalloc/message"
)

// Name gives the allocation that starts at a a name, which the cluster keeps until the allocation is freed. Taken means that
// the name or the allocation has another one, and Unsupported that the cluster keeps a format without names: see Upgrade.
func (h *Heap) Name(ctx context.Context, name string, a message.Addr) error {
	if err := message.CheckName(name); err != nil {
		return err
	}
	x, err := h.Lookup(ctx, a)
	if err != nil {
		return err
	}
	if x.Address != a {
		return message.Errorf(message.InvalidArgument, "%s lies inside the allocation at %s; a name is for a whole allocation", a, x.Address)
	}
	return h.SetName(ctx, message.Name{Name: name, Address: a}, false)
}

// Unname takes a name away; the allocation stays. NotAllocated means that nothing has this name.
func (h *Heap) Unname(ctx context.Context, name string) error {
	return h.SetName(ctx, message.Name{Name: name}, true)
}

// SetName has the directory keep a name, without a look at the allocation. With away the name goes, if it stands for that
// address or the address is 0.
func (f ForNodes) SetName(ctx context.Context, n message.Name, away bool) error {
	m := message.New(message.NAME)
	m.Data = message.JSON(n)
	if away {
		m.Value = 1
	}
	if err := f.h.directly(ctx, m); err != nil {
		return err
	}
	if _, err := f.h.decided(ctx); err != nil { // FREE says which directory its client knows, so the name goes with the allocation
		f.h.refresh(ctx)
	}
	return nil
}

// Named is the address that a name stands for now. It asks a majority, for another address would be somebody else's bytes.
// NotAllocated means that nothing has this name.
func (h *Heap) Named(ctx context.Context, name string) (message.Addr, error) {
	d, err := h.decided(ctx)
	if err != nil {
		return 0, fmt.Errorf("look up the name %s: %w", message.Quote(name), err)
	}
	a, ok := d.Named(name)
	if !ok {
		return 0, message.Errorf(message.NotAllocated, "nothing is called %s; name ls lists the names", message.Quote(name))
	}
	return a, nil
}

// Names lists the names in alphabetical order.
func (h *Heap) Names(ctx context.Context) ([]message.Name, error) {
	d, err := h.decided(ctx)
	if err != nil {
		return nil, err
	}
	return append([]message.Name{}, d.Names...), nil
}

// MallocNamed is Malloc for an allocation with a name. Where the name cannot be given, nothing stays allocated.
func (h *Heap) MallocNamed(ctx context.Context, size uint64, name string) (message.Allocation, error) {
	return h.allocateNamed(ctx, size, MallocOptions{Name: name})
}

func (h *Heap) allocateNamed(ctx context.Context, size uint64, o MallocOptions) (message.Allocation, error) {
	name := o.Name
	if err := message.CheckName(name); err != nil {
		return message.Allocation{}, err
	}
	switch a, err := h.Named(ctx, name); message.CodeOf(err) {
	case message.Done:
		return message.Allocation{}, message.Errorf(message.Taken, "%s is the name of %s already; choose another name, or take it away with name rm %s", name, a, name)
	case message.NotAllocated:
	default:
		return message.Allocation{}, err
	}
	x, err := h.allocate(ctx, size, o.Acks)
	if err != nil {
		return x, err
	}
	if err := h.SetName(ctx, message.Name{Name: name, Address: x.Address}, false); err != nil {
		again, cancel := context.WithTimeout(context.WithoutCancel(ctx), 2*time.Second)
		defer cancel()
		if lost := h.Free(again, x.Address); lost != nil {
			return x, fmt.Errorf("%w; %s stays allocated", err, x.Address)
		}
		return message.Allocation{}, err
	}
	return x, nil
}

// Raise has the directory log that the cluster keeps the newest format that this program knows, and returns the format. The
// launcher calls it when it has seen to the files; where there is a launcher, use Control.Upgrade.
func (f ForNodes) Raise(ctx context.Context) (format int, err error) {
	m := message.New(message.UPGRADE)
	m.Value = directory.Latest
	a, err := f.h.do(ctx, 0, m)
	if err == nil {
		err = a.Err()
	}
	if err != nil {
		return 0, err
	}
	f.h.refresh(ctx)
	return int(a.Value), nil
}

// Upgrade has the cluster keep the newest format that its programs know, and returns that. Older programs cannot open the
// cluster afterwards.
func (c *Control) Upgrade(ctx context.Context) (format int, err error) {
	err = c.ask(ctx, message.New(message.RAISE), &format)
	return format, err
}
