package repl

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"

	"dmalloc/client"
	"dmalloc/message"
	"dmalloc/repl/internal/format"
)

// then is the heap as a snapshot has it: what the commands that read ask for comes from there.
type then struct {
	Heap
	id string

	mu   sync.Mutex // guards past: parts of a file are read beside each other
	past *client.Past
}

func (t *then) where(err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("snapshot %s: %w", shortID(t.id), err)
}

func (t *then) ReadAt(_ context.Context, p []byte, a message.Addr) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.where(t.past.ReadAt(p, a))
}

func (t *then) Lookup(_ context.Context, a message.Addr) (message.Allocation, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	x, err := t.past.Find(a)
	return x, t.where(err)
}

// Table says of each block which nodes own its company now: they have the snapshot.
func (t *then) Table(ctx context.Context, from message.Addr, limit int) (all []message.Allocation, err error) {
	d, err := t.Heap.Directory(ctx)
	if err != nil {
		return nil, err
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	for x, err := range t.past.Table(from) {
		if err != nil {
			return nil, t.where(err)
		}
		x.Blocks = slices.Clone(x.Blocks)
		for i := range x.Blocks {
			if c := d.Company(x.Blocks[i].Company); c != nil {
				x.Blocks[i].Nodes = c.OwnerNodes()
			}
		}
		if all = append(all, x); len(all) == limit {
			break
		}
	}
	return all, nil
}

func (t *then) Leases(context.Context) ([]message.Lease, error) { return nil, nil }

// Directory has the names of that time.
func (t *then) Directory(ctx context.Context) (*message.Directory, error) {
	d, err := t.Heap.Directory(ctx)
	if err != nil {
		return nil, err
	}
	d = d.Clone()
	d.Names, d.MoreNames, d.Tables = t.past.Record.Names, t.past.Record.MoreNames, t.past.Record.Tables
	return d, nil
}

func (t *then) NamesOf(_ context.Context, addresses []message.Addr) (map[message.Addr]string, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.past.NamesOf(addresses)
}

func (t *then) Named(_ context.Context, name string) (message.Addr, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	a, err := t.past.Named(name)
	if a == 0 && err == nil {
		err = message.Errorf(message.NotAllocated, "name %s did not exist", message.Quote(name))
	}
	return a, t.where(err)
}

func (t *then) TableGet(ctx context.Context, table, key string) (client.TableRow, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	row, err := t.Heap.TableGet(client.WithPast(ctx, t.past), table, key)
	return row, t.where(err)
}

func (t *then) TableScan(ctx context.Context, table string, q client.TableQuery) ([]client.TableRow, string, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	rows, next, err := t.Heap.TableScan(client.WithPast(ctx, t.past), table, q)
	return rows, next, t.where(err)
}

func (t *then) TableSave(ctx context.Context, table, key string, w io.Writer) (client.TableRow, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	row, err := t.Heap.TableSave(client.WithPast(ctx, t.past), table, key, w)
	return row, t.where(err)
}

func (t *then) Document(ctx context.Context, name string) (*client.Document, uint64, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	d, rev, err := t.Heap.Document(client.WithPast(ctx, t.past), name)
	return d, rev, t.where(err)
}

func (t *then) Documents(ctx context.Context, ns, from string, most int) ([]client.DocumentRow, string, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	rows, next, err := t.Heap.Documents(client.WithPast(ctx, t.past), ns, from, most)
	return rows, next, t.where(err)
}

// inPast runs another feature's command on a snapshot. arguments makes its arguments of the words after the snapshot's ID.
func (s *Shell) inPast(c *call, verb string, arguments func(*Shell, []word) ([]word, error)) (result, error) {
	x, err := s.snapshot(c, c.args[1])
	if err != nil {
		return result{}, err
	}
	past, err := s.snapshotsHeap().Past(c.ctx, x.ID)
	if err != nil {
		return result{}, err
	}
	return s.inSnapshot(&then{Heap: s.heap, id: x.ID, past: past}, func(s *Shell) (result, error) {
		args, err := arguments(s, c.args[2:])
		if err != nil {
			return result{}, err
		}
		return s.delegate(c, verb, "snap "+verb+" "+c.args[1].text, args)
	})
}

func (s *Shell) tableSnapshot(c *call) (result, error) {
	return s.inPast(c, "t", func(_ *Shell, args []word) ([]word, error) { return args, nil })
}

// readSnapshot is `r`. Without a size or a file, it reads to the end of the allocation.
func (s *Shell) readSnapshot(c *call) (result, error) {
	return s.inPast(c, "r", func(s *Shell, args []word) ([]word, error) {
		if len(args) > 1 {
			return args, nil
		}
		a, err := s.parseAddress(c, args[0])
		if err != nil {
			return nil, err
		}
		ctx, cancel := c.once()
		defer cancel()
		x, err := s.heap.Lookup(ctx, a)
		return []word{args[0], {text: format.Plain(x.Size - uint64(a-x.Address))}}, err
	})
}

// keysSnapshot is `kv ls`, or `kv get` if a key is named.
func (s *Shell) keysSnapshot(c *call) (result, error) {
	return s.inPast(c, "kv", func(_ *Shell, args []word) ([]word, error) {
		own := "ls"
		if len(args) > 1 {
			own = "get"
		}
		return append([]word{{text: own}}, args...), nil
	})
}

// documentSnapshot is `doc r`, or `doc ls` of a namespace.
func (s *Shell) documentSnapshot(c *call) (result, error) {
	return s.inPast(c, "doc", func(_ *Shell, args []word) ([]word, error) {
		own := "ls"
		if strings.Contains(args[0].text, "/") {
			own = "r"
		}
		return append([]word{{text: own}}, args...), nil
	})
}
