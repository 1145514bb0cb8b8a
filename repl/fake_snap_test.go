package repl

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"dmalloc/client"
	"dmalloc/client/snapshots"
	"dmalloc/internal/core/company"
	"dmalloc/internal/core/image"
	core "dmalloc/internal/core/past"
	"dmalloc/message"
)

// fakeSnapshots are real ones, of a heap that is all in company 1.
type fakeSnapshots struct {
	shelf *image.Shelf
	drawn company.Drawn
	list  []message.Snapshot
	every *message.Schedule

	tables []message.Table // that the next snapshot has, with keys
	keys   []message.Item
}

func (f *fake) Snap(ctx context.Context, note string) (client.Snapped, error) {
	if err := f.wait(ctx); err != nil {
		return client.Snapped{}, err
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.snaps.shelf == nil {
		f.snaps.shelf = image.NewShelf()
	}
	var begins []message.Addr
	for a := range f.allocs {
		begins = append(begins, a)
	}
	slices.Sort(begins)
	c := company.New(company.Config{ID: 1, Capacity: 1 << 30})
	for i, a := range begins {
		m := message.New(message.MALLOC)
		m.Size = uint64(len(f.allocs[a]))
		w := message.New(message.WRITE)
		w.Address, w.Size, w.Data = a, m.Size, f.allocs[a]
		if got := c.Apply(uint64(i+1), &message.Batch{Node: 0, Elapsed: 1, Messages: []*message.Message{m, w}}).Results; got[0].Address != a || got[1].Code != message.Done {
			return client.Snapped{}, fmt.Errorf("the fake takes snapshots only where nothing was freed: %v", got)
		}
	}
	for i := range f.snaps.keys {
		m := message.New(message.CHANGE)
		m.Data = message.AppendItem(nil, &f.snaps.keys[i])
		if got := c.Apply(uint64(len(begins)+i+1), &message.Batch{Node: 0, Elapsed: 1, Messages: []*message.Message{m}}).Results; got[0].Code != message.Done {
			return client.Snapped{}, fmt.Errorf("set a key: %v", got)
		}
	}
	before := f.snaps.shelf.Len()
	name, im, err := c.Snapshot().Draw(f.snaps.shelf, &f.snaps.drawn)
	if err != nil {
		return client.Snapped{}, err
	}
	at := time.Unix(1_699_993_000, 0).Add(time.Duration(len(f.snaps.list)) * time.Minute).UnixMilli()
	p := core.Piece(message.SnapshotRecord{Version: message.SnapshotVersion, TakenMS: at, Note: note, Companies: []message.CompanyID{1}, Names: slices.Clone(f.names), Tables: f.snaps.tables}, []image.Name{name})
	if err := f.snaps.shelf.Put(p.Name(), p); err != nil {
		return client.Snapped{}, err
	}
	s := message.Snapshot{ID: p.Name().String(), TakenMS: at, Note: note, Allocations: im.Allocations, Size: im.Size, Added: uint64(f.snaps.shelf.Len()-before) << 12, Companies: 1}
	f.snaps.list = append(f.snaps.list, s)
	return client.Snapped{Snapshot: s, WaitedUS: 3100}, nil
}

// SnapWithout says that it was asked to leave something out.
func (f *fake) SnapWithout(ctx context.Context, note string, without ...message.CompanyID) (client.Snapped, error) {
	s, err := f.Snap(ctx, note)
	if err == nil && len(without) > 0 && without[0] != snapshots.Registers {
		s.Incomplete = true
		f.snaps.list[len(f.snaps.list)-1].Incomplete = true
	}
	return s, err
}

func (f *fake) KeptSnapshots(ctx context.Context) ([]client.KeptSnapshot, error) {
	var all []client.KeptSnapshot
	for _, s := range f.snaps.list {
		all = append(all, client.KeptSnapshot{Snapshot: s, Taken: time.UnixMilli(s.TakenMS).UTC().Format(time.RFC3339), Copies: 2, Wanted: 3, Alone: s.Added})
	}
	return all, f.wait(ctx)
}

func (f *fake) FindSnapshot(ctx context.Context, begin string) (message.Snapshot, error) {
	s, err := message.FindSnapshot(f.snaps.list, begin)
	return s, cmp.Or(err, f.wait(ctx))
}

func (f *fake) DropSnapshot(ctx context.Context, id string) error {
	f.snaps.list = slices.DeleteFunc(f.snaps.list, func(s message.Snapshot) bool { return s.ID == id })
	return f.wait(ctx)
}

func (f *fake) Past(_ context.Context, id string) (*client.Past, error) {
	var name image.Name
	if err := name.UnmarshalText([]byte(id)); err != nil {
		return nil, err
	}
	return core.Open(f.snaps.shelf, name)
}

// Restore only makes the snapshot that would undo it.
func (f *fake) Restore(ctx context.Context, id string) (client.Restored, error) {
	undo, err := f.Snap(ctx, "before "+shortID(id)+" was restored")
	return client.Restored{Undo: undo.Snapshot, WaitedUS: 812_345}, err
}

func (f *fake) Schedule(ctx context.Context, s message.Schedule) error {
	if s.Keep > message.MaxSnapshots/2 {
		return message.Errorf(message.InvalidArgument, "too many")
	}
	if f.snaps.every = &s; s.EveryMS == 0 {
		f.snaps.every = nil
	}
	return f.wait(ctx)
}

func (f *fake) CheckSnapshot(ctx context.Context, id string) (c client.SnapshotCheck, err error) {
	p, err := f.Past(ctx, id)
	if err == nil {
		c.Bytes, err = p.Verify()
	}
	c.Nodes = []message.Checked{{Node: 0, Pieces: 9}, {Node: 1, Pieces: 9, Mended: 2}}
	return c, err
}
