package repl

import (
	"context"
	"slices"

	"dmalloc/client"
	"dmalloc/message"
)

// The fake's memory with the name "busy" has programs, which fight over a page, and has lost another.
func (f *fake) Map(ctx context.Context, name string, size uint64) (message.Mapped, error) {
	a, err := f.Malloc(ctx, size)
	if err == nil {
		err = f.Name(ctx, name, a.Address)
	}
	if err != nil {
		return message.Mapped{}, err
	}
	m := message.Mapped{Name: name, Kind: message.SharedMemory, Address: a.Address, Size: size, Programs: []message.Program{}}
	if name == "busy" {
		m.Here, m.Elsewhere, m.Lost, m.Programs = 8192, 4096, 4096, []message.Program{{Pid: 4711, Name: "a.out"}, {Node: 1, Pid: 815, Name: "a.out"}}
		f.mapped = append(f.mapped, message.Mapped{Name: "a.out", Kind: message.PrivateMemory, Address: message.PrivateBase, Size: 2 << 30, Here: 512 << 20,
			Elsewhere: 1536 << 20, Copies: 1, Programs: m.Programs[:1]})
	}
	f.mapped = slices.Insert(f.mapped, 0, m)
	return m, nil
}

func (f *fake) MapAt(ctx context.Context, a message.Addr) (message.Mapped, error) {
	x, err := f.Lookup(ctx, a)
	return message.Mapped{Address: x.Address, Size: x.Size}, err
}

func (f *fake) Unmap(ctx context.Context, a message.Addr) error {
	f.mapped = slices.DeleteFunc(f.mapped, func(m message.Mapped) bool { return m.Address == a })
	return f.wait(ctx)
}

func (f *fake) AcceptLoss(ctx context.Context, a message.Addr) error {
	for i := range f.mapped {
		if f.mapped[i].Address == a {
			f.mapped[i].Lost = 0
		}
	}
	return f.wait(ctx)
}

func (f *fake) Maps(ctx context.Context) ([]message.Mapped, error) { return f.mapped, f.wait(ctx) }

func (f *fake) Page(ctx context.Context, a message.Addr) (client.SharedPage, error) {
	return client.SharedPage{Address: a, Memory: "busy", State: "exclusive", Holders: []message.NodeID{1}, Version: 9127, Faults: 18222, Rate: 9100, WaitUS: 41,
		Uses: []message.PageUse{{Writer: "a.out 4711/4713"}, {Node: 1, Writer: "a.out 815/815", Offset: 64}}}, f.wait(ctx)
}

func (f *fake) Hot(ctx context.Context) ([]client.SharedPage, error) {
	if len(f.mapped) == 0 {
		return nil, f.wait(ctx)
	}
	p, err := f.Page(ctx, f.mapped[0].Address)
	return []client.SharedPage{p}, err
}

func (f *fake) Mapds(context.Context) map[message.NodeID]message.MapdReport {
	return map[message.NodeID]message.MapdReport{0: {Memories: f.mapped}}
}
