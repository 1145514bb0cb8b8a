package snapshots

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"

	"dmalloc/client"
	"dmalloc/message"
	"dmalloc/repl"
	"dmalloc/repl/internal/format"
)

// `snap r`, `snap t`, `snap kv` and `snap doc` have no readers of their own. They run the ordinary commands `r`, `t`, `kv` and
// `doc` in a copy of the shell whose heap is a snapshotHeap.

// snapshotHeap is a repl.Heap that reads from a snapshot. The methods that it does not override use the live cluster. Memory and
// names are read directly from past. Keys and documents go through the live client, which decodes them, but client.WithPast
// makes it read from past too.
type snapshotHeap struct {
	repl.Heap
	id string

	mu   sync.Mutex   // guards past; parts of a file are read concurrently
	past *client.Past // the snapshot's reader
}

// wrap adds the snapshot's ID to an error. It returns nil for nil.
func (t *snapshotHeap) wrap(err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("snapshot %s: %w", shortID(t.id), err)
}

func (t *snapshotHeap) ReadAt(_ context.Context, p []byte, a message.Addr) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.wrap(t.past.ReadAt(p, a))
}

func (t *snapshotHeap) Lookup(_ context.Context, a message.Addr) (message.Allocation, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	x, err := t.past.Find(a)
	return x, t.wrap(err)
}

// Table lists the snapshot's allocations. It reports the current owners of each block's company, because they store the
// snapshot.
func (t *snapshotHeap) Table(ctx context.Context, from message.Addr, limit int) (all []message.Allocation, err error) {
	d, err := t.Heap.Directory(ctx)
	if err != nil {
		return nil, err
	}

	t.mu.Lock()
	defer t.mu.Unlock()
	for x, err := range t.past.Table(from) {
		if err != nil {
			return nil, t.wrap(err)
		}
		x.Blocks = slices.Clone(x.Blocks)
		for i := range x.Blocks {
			if c := d.Company(x.Blocks[i].Company); c != nil {
				x.Blocks[i].Nodes = c.OwnerNodes()
			}
		}
		all = append(all, x)
		if len(all) == limit {
			break
		}
	}
	return all, nil
}

// Leases returns none, because a snapshot has no leases.
func (t *snapshotHeap) Leases(context.Context) ([]message.Lease, error) { return nil, nil }

// Directory returns the current directory with the snapshot's names and tables.
func (t *snapshotHeap) Directory(ctx context.Context) (*message.Directory, error) {
	d, err := t.Heap.Directory(ctx)
	if err != nil {
		return nil, err
	}
	d = d.Clone()
	d.Names = t.past.Record.Names
	d.MoreNames = t.past.Record.MoreNames
	d.Tables = t.past.Record.Tables
	return d, nil
}

func (t *snapshotHeap) NamesOf(_ context.Context, addresses []message.Addr) (map[message.Addr]string, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.past.NamesOf(addresses)
}

func (t *snapshotHeap) Named(_ context.Context, name string) (message.Addr, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	a, err := t.past.Named(name)
	if a == 0 && err == nil { // past reports an unknown name as address 0
		err = message.Errorf(message.NotAllocated, "name %s did not exist", message.Quote(name))
	}
	return a, t.wrap(err)
}

func (t *snapshotHeap) TableGet(ctx context.Context, table, key string) (client.TableRow, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	row, err := t.Heap.TableGet(client.WithPast(ctx, t.past), table, key)
	return row, t.wrap(err)
}

func (t *snapshotHeap) TableScan(ctx context.Context, table string, q client.TableQuery) ([]client.TableRow, string, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	rows, next, err := t.Heap.TableScan(client.WithPast(ctx, t.past), table, q)
	return rows, next, t.wrap(err)
}

func (t *snapshotHeap) TableSave(ctx context.Context, table, key string, w io.Writer) (client.TableRow, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	row, err := t.Heap.TableSave(client.WithPast(ctx, t.past), table, key, w)
	return row, t.wrap(err)
}

func (t *snapshotHeap) Document(ctx context.Context, name string) (*client.Document, uint64, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	d, rev, err := t.Heap.Document(client.WithPast(ctx, t.past), name)
	return d, rev, t.wrap(err)
}

func (t *snapshotHeap) Documents(ctx context.Context, ns, from string, limit int) ([]client.DocumentRow, string, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	rows, next, err := t.Heap.Documents(client.WithPast(ctx, t.past), ns, from, limit)
	return rows, next, t.wrap(err)
}

// runInSnapshot runs another feature's command, verb, on a snapshot. The function arguments converts the words after the
// snapshot's ID into the arguments of that command.
func runInSnapshot(
	s *repl.Shell, c *repl.Call, verb string, arguments func(*repl.Shell, []repl.Word) ([]repl.Word, error),
) (repl.Result, error) {
	x, err := findSnapshot(s, c, c.Args[1])
	if err != nil {
		return repl.Result{}, err
	}
	past, err := s.Options.Heap.Past(c.Ctx, x.ID)
	if err != nil {
		return repl.Result{}, err
	}

	return s.InSnapshot(&snapshotHeap{Heap: s.Heap, id: x.ID, past: past}, func(s *repl.Shell) (repl.Result, error) {
		args, err := arguments(s, c.Args[2:])
		if err != nil {
			return repl.Result{}, err
		}
		title := "snap " + verb + " " + c.Args[1].Text // the command's name in usage errors
		return s.Delegate(c, verb, title, args)
	})
}

// tableSnapshot is `snap t`.
func tableSnapshot(s *repl.Shell, c *repl.Call) (repl.Result, error) {
	return runInSnapshot(s, c, "t", func(_ *repl.Shell, args []repl.Word) ([]repl.Word, error) {
		return args, nil
	})
}

// readSnapshot is `snap r`. Without a size or a file, it reads to the end of the allocation.
func readSnapshot(s *repl.Shell, c *repl.Call) (repl.Result, error) {
	return runInSnapshot(s, c, "r", func(s *repl.Shell, args []repl.Word) ([]repl.Word, error) {
		if err := checkOffset(s, c, args[0]); err != nil {
			return nil, err
		}
		if len(args) > 1 { // a size or a file was given
			return args, nil
		}

		a, err := s.ParseAddress(c, args[0])
		if err != nil {
			return nil, err
		}
		ctx, cancel := c.RequestContext()
		defer cancel()
		x, err := s.Heap.Lookup(ctx, a)
		remaining := x.Size - uint64(a-x.Address)
		return []repl.Word{args[0], {Text: format.Plain(remaining)}}, err
	})
}

// checkOffset refuses NAME+N if it is beyond the end of the allocation that NAME had in the snapshot, because that address may
// belong to another allocation.
func checkOffset(s *repl.Shell, c *repl.Call, w repl.Word) error {
	name, _, hasOffset := strings.Cut(w.Text, "+")
	if !hasOffset || !message.IsName(name) {
		return nil
	}
	at, err := s.ParsePosition(c, w) // like ParseAddress, but does not limit the offset
	if err != nil {
		return err
	}

	ctx, cancel := c.RequestContext()
	defer cancel()
	base, err := s.Heap.Named(ctx, name)
	if err != nil {
		return err
	}
	named, err := s.Heap.Lookup(ctx, base)
	if err != nil {
		return err
	}

	offset := uint64(at - base)
	if offset < named.Size {
		return nil
	}
	return message.Errorf(message.NotAllocated,
		"%s+%d is beyond the end of that allocation, which has %s in the snapshot; use an offset below %d",
		name, offset, message.SizeText(named.Size), named.Size)
}

// keysSnapshot is `snap kv`. It runs `kv get` if a key is named, and otherwise `kv ls`.
func keysSnapshot(s *repl.Shell, c *repl.Call) (repl.Result, error) {
	return runInSnapshot(s, c, "kv", func(_ *repl.Shell, args []repl.Word) ([]repl.Word, error) {
		if len(args) > 1 {
			return append([]repl.Word{{Text: "get"}}, args...), nil
		}
		from, _ := c.Option("--from")                   // empty without the option
		args = []repl.Word{{Text: "ls"}, args[0], from} // kv ls TABLE FROM [COUNT]
		if count, ok := c.Option("--limit"); ok {
			args = append(args, count)
		}
		return args, nil
	})
}

// documentSnapshot is `snap doc`. It runs `doc r` for a document, and `doc ls` for a namespace.
func documentSnapshot(s *repl.Shell, c *repl.Call) (repl.Result, error) {
	return runInSnapshot(s, c, "doc", func(_ *repl.Shell, args []repl.Word) ([]repl.Word, error) {
		subcommand := "ls"
		if strings.Contains(args[0].Text, "/") {
			subcommand = "r"
		}
		return append([]repl.Word{{Text: subcommand}}, args...), nil
	})
}
