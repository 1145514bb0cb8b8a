package client

import (
	"context"
	"fmt"
	"slices"
	"time"

	"dmalloc/client/internal/scope"
	"dmalloc/internal/core/directory"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

// Name gives the allocation that starts at a a name, which the cluster keeps until the allocation is freed. Taken means that
// the name or the allocation has another one, and Unsupported that the cluster keeps a format without names: see Upgrade.
func (h *Heap) Name(ctx context.Context, name string, a message.Addr) error {
	if err := message.CheckName(name); err != nil {
		return err
	}
	if !directory.HasTags(h.directory()) && !directory.HasTags(h.current(ctx)) { // otherwise the company checks this when it issues the tag
		x, err := h.Lookup(ctx, a)
		if err != nil {
			return err
		}
		if x.Address != a {
			return message.Errorf(message.InvalidArgument, "%s is inside the allocation at %s; only a whole allocation can have a name", a, x.Address)
		}
	}
	return h.SetName(ctx, message.Name{Name: name, Address: a}, false)
}

// Unname takes a name away; the allocation stays. NotAllocated means that nothing has this name.
func (h *Heap) Unname(ctx context.Context, name string) error {
	return h.SetName(ctx, message.Name{Name: name}, true)
}

// SetName adds a name to the directory. A cluster of format 5 does not check that the allocation exists. With away, SetName
// removes the name, provided that it has the given address or that address is 0.
func (f ForNodes) SetName(ctx context.Context, n message.Name, away bool) error {
	m := message.New(message.NAME)
	m.Data = message.JSON(n)
	if away {
		m.Value = message.NameRemove
	}
	if err := f.h.directly(ctx, m); err != nil {
		return err
	}
	f.h.learnNames(ctx)
	return nil
}

// learnNames updates the cached directory after a name has changed. FREE carries its epoch, which tells the company's leader of the name.
func (h *Heap) learnNames(ctx context.Context) { h.unkeyed().current(ctx) }

// Named returns the address of the allocation with a name. The lookup is linearizable, because an outdated address could belong to
// somebody else. NotAllocated means that nothing has this name. On a Heap from Idempotent, repetitions get the first result,
// or TooOld if the allocation's company has been restored or recovered since.
func (h *Heap) Named(ctx context.Context, name string) (message.Addr, error) {
	return pinnedIn(ctx, h, "name "+name, func() (message.Addr, *message.Company, error) {
		found, d, err := h.liveNames(ctx, func(n message.Name) bool { return n.Name == name }, false)
		if err != nil {
			return 0, nil, fmt.Errorf("look up the name %s: %w", message.Quote(name), err)
		}
		if len(found) == 0 {
			return 0, nil, message.Errorf(message.NotAllocated, "nothing is called %s; name ls lists the names", message.Quote(name))
		}
		return found[0].Address, homeIn(d, found[0].Address), nil
	})
}

// Names lists the names in alphabetical order. For a company that does not answer, it lists the names that the directory has.
func (h *Heap) Names(ctx context.Context) ([]message.Name, error) {
	names, _, err := h.liveNames(ctx, func(message.Name) bool { return true }, true)
	return names, err
}

// listWait is how long Names waits for a company.
const listWait = 2 * time.Second

// liveNames returns the selected names whose allocations exist, and the directory that has them. If lenient, it also returns
// those that it cannot check.
func (h *Heap) liveNames(ctx context.Context, selected func(message.Name) bool, lenient bool) ([]message.Name, *message.Directory, error) {
	for {
		d, err := h.catalog(ctx)
		if err != nil {
			return nil, nil, err
		}
		names := slices.DeleteFunc(append([]message.Name{}, d.Names...), func(n message.Name) bool { return !selected(n) })
		check, cancel := ctx, func() {}
		if lenient {
			check, cancel = context.WithTimeout(ctx, listWait)
		}
		ended, err := h.EndedNames(scope.Without(check), d, names)
		cancel()
		if message.CodeOf(err) == message.Stale && wait.Sleep(ctx, undecidedPause) {
			continue
		}
		if err != nil && !lenient {
			return nil, nil, err
		}
		names = namesExcept(names, ended)
		for i := range names {
			names[i].Tag = 0
		}
		return names, d, nil
	}
}

// MallocNamed is Malloc for an allocation with a name. The allocation and its name come into existence together, or not at all.
// Taken means that another allocation has the name.
func (h *Heap) MallocNamed(ctx context.Context, size uint64, name string) (message.Allocation, error) {
	if err := message.CheckName(name); err != nil { // to MallocWith, the empty name means none
		return message.Allocation{}, err
	}
	return h.MallocWith(ctx, size, MallocOptions{Name: name})
}

func (h *Heap) allocateNamed(ctx context.Context, size uint64, o MallocOptions) (message.Allocation, error) {
	if err := message.CheckName(o.Name); err != nil {
		return message.Allocation{}, err
	}
	// The lookup reports a taken name even in a full heap. A keyed request must skip it: the name may be that of its first attempt.
	if !h.seqs.pinned {
		switch a, err := h.Named(ctx, o.Name); message.CodeOf(err) {
		case message.Done:
			return message.Allocation{}, message.Errorf(message.Taken, "%s is the name of %s already; choose another name, or take it away with name rm %s", o.Name, a, o.Name)
		case message.NotAllocated:
		default:
			return message.Allocation{}, err
		}
	}
	x, err := h.allocateWith(ctx, size, o)
	if refusal, ok := err.(nameRefusal); ok {
		err = refusal.error
	}
	return x, err
}

// nameRefusal marks the directory's refusal of a name. Trying another company would not help, even if its code is OutOfMemory.
type nameRefusal struct{ error }

func (r nameRefusal) Unwrap() error { return r.error }

// setName adds the name, if there is one, to a MALLOC or COMMIT.
func (o MallocOptions) setName(m *message.Message, d *message.Directory) {
	if o.Name != "" {
		m.Data, m.Epoch = []byte(o.Name), d.Epoch
	}
}

// finishNaming is called with each new allocation and the answer that created it. The answer has a tag if the company has dealt
// with the name.
func (h *Heap) finishNaming(ctx context.Context, x message.Allocation, name string, answer *message.Message) (message.Allocation, error) {
	switch {
	case name == "":
	case answer.Token != 0:
		h.learnNames(ctx)
	default:
		x, err := h.nameAfterwards(ctx, x, name)
		if err != nil {
			err = nameRefusal{err}
		}
		return x, err
	}
	return x, nil
}

// Raise has the directory log that the cluster keeps the newest format that this program knows, and returns the format. The
// launcher calls it when it has seen to the files; where there is a launcher, use Control.Upgrade.
func (f ForNodes) Raise(ctx context.Context) (format int, err error) {
	if err := f.CheckUpgrade(ctx); err != nil { // a leader with an older program would log UPGRADE without this check
		return 0, err
	}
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
