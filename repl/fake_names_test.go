package repl

import (
	"context"
	"slices"
	"strings"

	"dmalloc/client"
	"dmalloc/message"
)

func (f *fake) MallocWith(ctx context.Context, size uint64, o client.MallocOptions) (message.Allocation, error) {
	if o.Name != "" {
		if _, err := f.Named(ctx, o.Name); err == nil {
			return message.Allocation{}, message.Errorf(message.Taken, "%s is taken", o.Name)
		}
	}
	a, err := f.Malloc(ctx, size)
	if err == nil && o.Acks != message.AcksAsSet {
		f.mu.Lock()
		f.acks[a.Address], a.Acks = o.Acks, o.Acks
		f.mu.Unlock()
	}
	if err == nil && o.Name != "" {
		err = f.Name(ctx, o.Name, a.Address)
	}
	return a, err
}

func (f *fake) Name(ctx context.Context, name string, a message.Addr) error {
	if err := message.CheckName(name); err != nil {
		return err
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	f.names = append(f.names, message.Name{Name: name, Address: a})
	slices.SortFunc(f.names, func(a, b message.Name) int { return strings.Compare(a.Name, b.Name) })
	return ctx.Err()
}

func (f *fake) Unname(ctx context.Context, name string) error {
	if _, err := f.Named(ctx, name); err != nil {
		return err
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	f.names = slices.DeleteFunc(f.names, func(n message.Name) bool { return n.Name == name })
	return nil
}

func (f *fake) Named(_ context.Context, name string) (message.Addr, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, n := range f.names {
		if n.Name == name {
			return n.Address, nil
		}
	}
	return 0, message.Errorf(message.NotAllocated, "nothing is called %s", message.Quote(name))
}

func (f *fake) NamesFrom(context.Context, string, int) ([]message.Name, string, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	return slices.Clone(f.names), "", nil
}

func (f *fake) NamesOf(context.Context, []message.Addr) (map[message.Addr]string, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	all := map[message.Addr]string{}
	for _, n := range f.names {
		all[n.Address] = n.Name
	}
	return all, nil
}

func (f *fake) Raise(context.Context) (int, error) { return 5, nil }
