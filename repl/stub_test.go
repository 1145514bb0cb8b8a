package repl

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"math"
	"slices"
	"strings"
	"sync"
	"time"

	"dmalloc/client"
	"dmalloc/client/control"
	"dmalloc/internal/core/company"
	"dmalloc/internal/core/directory"
	"dmalloc/internal/core/image"
	core "dmalloc/internal/core/past"
	"dmalloc/internal/transport"
	"dmalloc/message"
)

// stub is the heap and the launcher of the tests that need the shell's internals or a terminal. It is the real client, connected to
// nothing: each request is recorded and refused. Its own methods give those tests something to parse, complete and print. What
// commands do to a heap is tested on a real cluster, in internal/integration/shell_*_test.go.
type stub struct {
	Heap
	locks
	*control.Client
	directory message.Directory
	documents map[string][]string // the IDs of their entries

	mu        sync.Mutex
	calls     []string        // of methods that only record their arguments
	requests  map[string]bool // that the client has sent
	allocs    map[message.Addr][]byte
	next      message.Addr
	registers map[uint64][]byte
	states    map[message.NodeID]string
	faults    []client.Fault
	notice    func(string)
}

type locks = Locks // a field cannot have the name of the method Locks

func newStub() *stub {
	f := &stub{requests: map[string]bool{}, allocs: map[message.Addr][]byte{}, next: message.HeapBase + message.PageSize, registers: map[uint64][]byte{},
		states: map[message.NodeID]string{0: "alive", 1: "alive", 2: "alive"}}
	d := &f.directory
	d.Settings, d.Registers.Replicas = message.Settings{Version: directory.Latest, Nodes: 3, Replicas: 3, Memory: 1 << 30}, 3
	for i := range 3 {
		d.Nodes = append(d.Nodes, message.Node{ID: message.NodeID(i)})
		d.Registers.Members = append(d.Registers.Members, message.Member{Node: message.NodeID(i)})
		d.Companies = append(d.Companies, message.Company{ID: message.CompanyID(i), Owners: []message.Owner{{Node: 0}, {Node: 1}, {Node: 2}}})
	}
	heap, err := client.New(client.Config{Carrier: refusing{f}, Directory: d.Clone()})
	if err != nil {
		panic(err)
	}
	launcher := control.New(control.Config{})
	launcher.SetPipe(func(_ context.Context, m *message.Message) (*message.Message, error) { return f.refuse(m), nil })
	f.Heap, f.locks, f.Client = heap, heap, &launcher
	return f
}

// refusing is the network of a stub.
type refusing struct{ *stub }

func (r refusing) Ask(_ message.NodeID, m *message.Message, s transport.Sink, tag uint64) uint64 {
	go s.Done(tag, r.refuse(m), nil)
	return tag
}

func (refusing) Forget(uint64)                   {}
func (refusing) Heard(message.NodeID) time.Time  { return time.Now() }
func (refusing) SetDirectory(*message.Directory) {}

func (f *stub) refuse(m *message.Message) *message.Message {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.requests[fmt.Sprintf("%s %s %d %d %q", m.Op, m.Address, m.Size, m.Value, m.Data)] = true
	return m.Answer(message.Forbidden, "the stub refuses "+m.Op.String())
}

func (f *stub) record(when uint64, words ...string) {
	if when != client.AnyVersion {
		words = append(words, fmt.Sprintf("if %d", when))
	}
	f.calls = append(f.calls, strings.Join(words, "|"))
}

func (f *stub) SetNotice(notice func(string)) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.notice = notice
}

func (f *stub) Directory(context.Context) (*message.Directory, error) { return &f.directory, nil }

// Memory and registers are plain maps, so that a test can see which bytes the shell made of a line.

func (f *stub) MallocWith(ctx context.Context, size uint64, o client.MallocOptions) (message.Allocation, error) {
	if size > 1<<30 {
		return f.Heap.MallocWith(ctx, size, o)
	}
	f.mu.Lock()
	if o != (client.MallocOptions{}) {
		f.record(client.AnyVersion, "malloc", o.Name, fmt.Sprint(o.Acks))
	}
	a := f.next
	f.allocs[a], f.next = make([]byte, size), a+message.Addr((size+15)/16*16)
	f.mu.Unlock()
	return f.Lookup(ctx, a)
}

func (f *stub) Lookup(ctx context.Context, a message.Addr) (message.Allocation, error) {
	all, _ := f.Table(ctx, 0, math.MaxInt)
	for _, x := range all {
		if uint64(a-x.Address) < x.Size {
			return x, nil
		}
	}
	return message.Allocation{}, message.Errorf(message.NotAllocated, "%s is not allocated", a)
}

func (f *stub) Table(context.Context, message.Addr, int) (all []message.Allocation, _ error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, a := range slices.Sorted(maps.Keys(f.allocs)) {
		size := uint64(len(f.allocs[a]))
		all = append(all, message.Allocation{Address: a, Size: size, State: message.Allocated, Blocks: []message.Block{{Address: a, Size: size, Company: 1, Nodes: []message.NodeID{0, 1, 2}}}})
	}
	return all, nil
}

// from returns the memory from a to the end of its allocation.
func (f *stub) from(ctx context.Context, a message.Addr) ([]byte, error) {
	x, err := f.Lookup(ctx, a)
	if err != nil {
		return nil, err
	}
	return f.allocs[x.Address][a-x.Address:], nil
}

func (f *stub) ReadAt(ctx context.Context, p []byte, a message.Addr) error {
	memory, err := f.from(ctx, a)
	copy(p, memory)
	return err
}

func (f *stub) Write(ctx context.Context, p []byte, a message.Addr) (client.Written, error) {
	memory, err := f.from(ctx, a)
	copy(memory, p)
	return client.Written{}, err
}

// FetchAdd returns its argument.
func (f *stub) FetchAdd(_ context.Context, _ message.Addr, delta uint64) (uint64, error) {
	return delta, nil
}

func (f *stub) ReadRegister(_ context.Context, address uint64) (client.Register, error) {
	return client.Register{Address: address, Value: f.registers[address]}, nil
}

func (f *stub) WriteRegister(_ context.Context, address uint64, value []byte) (message.Tag, error) {
	f.registers[address] = bytes.Clone(value)
	return message.Tag{}, nil
}

func (f *stub) Named(_ context.Context, name string) (message.Addr, error) {
	return 0, message.Errorf(message.NotAllocated, "nothing is called %s", name)
}

func (f *stub) NamesFrom(context.Context, string, int) ([]message.Name, string, error) {
	return f.directory.Names, "", nil
}

// AddJob does not go through the client, which stores a module at a random address.
func (f *stub) AddJob(_ context.Context, name string, module []byte) (message.Job, error) {
	f.record(client.AnyVersion, "job", name, fmt.Sprint(len(module)))
	return message.Job{Name: name}, nil
}

func (f *stub) Keys(context.Context) ([]byte, error) {
	return []byte("cluster 0123456789abcdef\n"), nil
}

func (f *stub) Document(_ context.Context, name string) (*client.Document, uint64, error) {
	ids, ok := f.documents[name]
	if !ok {
		return nil, 0, message.Errorf(message.Missing, "there is no document %s", name)
	}
	return &client.Document{Entries: named(ids, func(id string) client.DocumentEntry { return client.DocumentEntry{ID: id} })}, 1, nil
}

func (f *stub) PutDocument(_ context.Context, name string, d *client.Document, when uint64) (client.Edited, error) {
	f.record(when, "put", name, string(d.AppendJSON(nil, false)))
	return client.Edited{}, nil
}

func (f *stub) EditDocument(_ context.Context, name string, e *client.DocumentEdit, when uint64) (client.Edited, error) {
	for _, c := range e.Changes {
		f.record(when, "edit", name, fmt.Sprint(c.Kind, c.Index, c.Link), c.Entry.ID, string(c.Entry.Body))
	}
	return client.Edited{}, nil
}

func (f *stub) MakeNamespace(_ context.Context, name string, p message.Pager) (message.Table, error) {
	f.record(client.AnyVersion, "ns", name, p.Kind, string(p.Options))
	return message.Table{Name: name, Pager: &p}, nil
}

// stubSnapshot returns the only snapshot of a stub. It has an allocation of 100 bytes.
var stubSnapshot = sync.OnceValues(func() (*image.Shelf, image.Name) {
	c, m, shelf := company.New(company.Config{ID: 1, Capacity: 1 << 20}), message.New(message.MALLOC), image.NewShelf()
	m.Size = 100
	c.Apply(1, &message.Batch{Elapsed: 1, Messages: []*message.Message{m}})
	name, _, err := c.Snapshot().Draw(shelf, new(company.Drawn))
	root := core.Piece(message.SnapshotRecord{Version: message.SnapshotVersion, Companies: []message.CompanyID{1}}, []image.Name{name})
	if err := errors.Join(err, shelf.Put(root.Name(), root)); err != nil {
		panic(err)
	}
	return shelf, root.Name()
})

func (f *stub) FindSnapshot(_ context.Context, begin string) (message.Snapshot, error) {
	_, name := stubSnapshot()
	return message.FindSnapshot([]message.Snapshot{{ID: name.String()}}, begin)
}

func (f *stub) Past(context.Context, string) (*client.Past, error) { return core.Open(stubSnapshot()) }

func (f *stub) SaveSnapshot(_ context.Context, w io.Writer, _, _ string, _ func(string)) (client.SnapFile, error) {
	shelf, name := stubSnapshot()
	file := image.NewFileWriter(w, image.Name{}, nil)
	return client.SnapFile{}, errors.Join(image.Keep(file, shelf, name), file.End())
}

// stubTransaction records its writes and its commit.
type stubTransaction struct {
	Transaction
	f    *stub
	over bool
}

func (f *stub) begin(context.Context) (Transaction, error) { return &stubTransaction{f: f}, nil }

func (t *stubTransaction) WriteAt(_ context.Context, p []byte, _ message.Addr) error {
	t.f.record(client.AnyVersion, "write", string(p))
	return nil
}

func (t *stubTransaction) Commit(ctx context.Context) (client.Committed, error) {
	t.f.record(client.AnyVersion, "commit")
	return client.Committed{}, t.Abort(ctx)
}

func (t *stubTransaction) Tx(context.Context) (*client.Tx, error) {
	return nil, message.Errorf(message.Unsupported, "this transaction has no tables")
}

func (t *stubTransaction) Abort(context.Context) error { t.over = true; return nil }
func (t *stubTransaction) Over() bool                  { return t.over }

func draw(_ context.Context, what string) (string, error) {
	return "digraph " + what + " {\n}\n", nil
}

// stepping is a clock that goes on by a millisecond and a half each time somebody looks.
func stepping() func() time.Time {
	t := time.Unix(1_700_000_000, 0)
	return func() time.Time {
		t = t.Add(1500 * time.Microsecond)
		return t
	}
}
