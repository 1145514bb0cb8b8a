package stub

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"math"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"dmalloc/client"
	"dmalloc/client/control"
	"dmalloc/dotgen"
	"dmalloc/internal/core/company"
	"dmalloc/internal/core/snapshots/image"
	core "dmalloc/internal/core/snapshots/past"
	"dmalloc/internal/transport"
	"dmalloc/message"
)

// Cluster is a fake heap and launcher. It embeds the real clients, but connects them to a network that records and refuses every
// request. The methods in this package override some of theirs, to give tests something to parse, complete and print.
type Cluster struct {
	*client.Heap
	*control.Client
	Metadata message.Directory   // what Directory returns
	EntryIDs map[string][]string // the IDs of the entries of each document

	Mu             sync.Mutex
	Calls          []string                // the calls of the methods that only record their arguments
	Requests       map[string]bool         // the requests that the embedded clients have sent
	Allocs         map[message.Addr][]byte // the contents of each allocation
	NextAddress    message.Addr            // of the next allocation
	RegisterValues map[uint64][]byte
	NodeStates     map[message.NodeID]string // alive, paused or dead
	Refusals       map[message.NodeID]string // why dead nodes have refused to run from their files
	Injected       []client.Fault            // the faults that Fault has added
	Notice         func(string)              // the function that the shell has passed to SetNotice
}

// New returns a stub with three nodes and three companies, and no data.
func New() *Cluster {
	f := &Cluster{
		Requests:       map[string]bool{},
		Allocs:         map[message.Addr][]byte{},
		NextAddress:    message.HeapBase + message.PageSize,
		RegisterValues: map[uint64][]byte{},
		NodeStates:     map[message.NodeID]string{0: "alive", 1: "alive", 2: "alive"},
	}

	d := &f.Metadata
	d.Settings = message.Settings{Version: message.LatestFormat, Nodes: 3, Replicas: 3, Memory: 1 << 30}
	d.Registers.Replicas = 3
	for i := range 3 {
		d.Nodes = append(d.Nodes, message.Node{ID: message.NodeID(i)})
		d.Registers.Members = append(d.Registers.Members, message.Member{Node: message.NodeID(i)})
		d.Companies = append(d.Companies, message.Company{
			ID:     message.CompanyID(i),
			Owners: []message.Owner{{Node: 0}, {Node: 1}, {Node: 2}},
		})
	}

	launcher := control.New(control.Config{})
	launcher.SetPipe(func(_ context.Context, m *message.Message) (*message.Message, error) { return f.refuse(m), nil })
	f.Heap = client.New(client.Config{Carrier: refusing{f}, Directory: d.Clone()})
	f.Client = &launcher
	return f
}

// refusing is the network of a stub.
type refusing struct{ *Cluster }

func (r refusing) Ask(_ message.NodeID, m *message.Message, s transport.Sink, tag uint64) uint64 {
	go s.Done(tag, r.refuse(m), nil)
	return tag
}

func (refusing) Forget(uint64)                   {}
func (refusing) Heard(message.NodeID) time.Time  { return time.Now() }
func (refusing) SetDirectory(*message.Directory) {}

// refuse records a request in Requests, and returns the refusal.
func (f *Cluster) refuse(m *message.Message) *message.Message {
	f.Mu.Lock()
	defer f.Mu.Unlock()
	f.Requests[fmt.Sprintf("%s %s %d %d %q", m.Op, m.Address, m.Size, m.Value, m.Data)] = true
	return m.Answer(message.Forbidden, "the stub refuses "+m.Op.String())
}

// record appends a call to Calls, as its words joined by |. A condition on the version is added as a last word.
func (f *Cluster) record(ifVersion uint64, words ...string) {
	if ifVersion != client.AnyVersion {
		words = append(words, fmt.Sprintf("if %d", ifVersion))
	}
	f.Calls = append(f.Calls, strings.Join(words, "|"))
}

func (f *Cluster) SetNotice(notice func(string)) {
	f.Mu.Lock()
	defer f.Mu.Unlock()
	f.Notice = notice
}

func (f *Cluster) Directory(context.Context) (*message.Directory, error) { return &f.Metadata, nil }

// Memory and registers are plain maps, so that a test can see which bytes the shell made of a line.

func (f *Cluster) MallocWith(ctx context.Context, size uint64, o client.MallocOptions) (message.Allocation, error) {
	if size > 1<<30 { // more than the stub's memory, so let the real client refuse it
		return f.Heap.MallocWith(ctx, size, o)
	}

	f.Mu.Lock()
	if o != (client.MallocOptions{}) {
		f.record(client.AnyVersion, "malloc", o.Name, fmt.Sprint(o.Acks))
	}
	a := f.NextAddress
	f.Allocs[a] = make([]byte, size)
	f.NextAddress = a + message.Addr((size+15)/16*16) // aligned to 16 bytes, as in the real allocator
	f.Mu.Unlock()
	return f.Lookup(ctx, a)
}

func (f *Cluster) Lookup(ctx context.Context, a message.Addr) (message.Allocation, error) {
	all, _ := f.Table(ctx, 0, math.MaxInt)
	for _, x := range all {
		if uint64(a-x.Address) < x.Size { // if a is below the allocation, the difference wraps around and is too large
			return x, nil
		}
	}
	return message.Allocation{}, message.Errorf(message.NotAllocated, "%s is not allocated", a)
}

func (f *Cluster) Table(context.Context, message.Addr, int) (all []message.Allocation, _ error) {
	f.Mu.Lock()
	defer f.Mu.Unlock()
	for _, a := range slices.Sorted(maps.Keys(f.Allocs)) {
		size := uint64(len(f.Allocs[a]))
		block := message.Block{Address: a, Size: size, Company: 1, Nodes: []message.NodeID{0, 1, 2}}
		all = append(all, message.Allocation{
			Address: a,
			Size:    size,
			State:   message.Allocated,
			Blocks:  []message.Block{block},
		})
	}
	return all, nil
}

// from returns the memory from a to the end of its allocation.
func (f *Cluster) from(ctx context.Context, a message.Addr) ([]byte, error) {
	x, err := f.Lookup(ctx, a)
	if err != nil {
		return nil, err
	}
	return f.Allocs[x.Address][a-x.Address:], nil
}

func (f *Cluster) ReadAt(ctx context.Context, p []byte, a message.Addr) error {
	memory, err := f.from(ctx, a)
	copy(p, memory)
	return err
}

func (f *Cluster) Write(ctx context.Context, p []byte, a message.Addr) (client.Written, error) {
	memory, err := f.from(ctx, a)
	copy(memory, p)
	return client.Written{}, err
}

// FetchAdd returns its argument.
func (f *Cluster) FetchAdd(_ context.Context, _ message.Addr, delta uint64) (uint64, error) {
	return delta, nil
}

func (f *Cluster) ReadRegister(_ context.Context, address uint64) (client.Register, error) {
	return client.Register{Address: address, Value: f.RegisterValues[address]}, nil
}

func (f *Cluster) WriteRegister(_ context.Context, address uint64, value []byte) (message.Tag, error) {
	f.RegisterValues[address] = bytes.Clone(value)
	return message.Tag{}, nil
}

func (f *Cluster) Named(_ context.Context, name string) (message.Addr, error) {
	return 0, message.Errorf(message.NotAllocated, "nothing is called %s", name)
}

func (f *Cluster) NamesFrom(context.Context, string, int) ([]message.Name, string, error) {
	return f.Metadata.Names, "", nil
}

// AddJob does not go through the client, which stores a module at a random address.
func (f *Cluster) AddJob(_ context.Context, name string, module []byte) (message.Job, error) {
	f.record(client.AnyVersion, "job", name, fmt.Sprint(len(module)))
	return message.Job{Name: name}, nil
}

func (f *Cluster) Keys(context.Context) ([]byte, error) {
	return []byte("cluster 0123456789abcdef\n"), nil
}

// stubSnapshot returns the only snapshot of a stub: its store of chunks, and the name of its root chunk. It has an allocation of
// 100 bytes, which is made by applying a log entry to a real company.
var stubSnapshot = sync.OnceValues(func() (*image.MemStore, image.Name) {
	c := company.New(company.Config{ID: 1, Capacity: 1 << 20})
	m := message.New(message.MALLOC)
	m.Size = 100
	c.Apply(1, &message.Batch{Elapsed: 1, Messages: []*message.Message{m}})

	store := image.NewMemStore()
	name, _, err := c.Snapshot().WriteChunks(store, new(company.ChunkCache))
	record := message.SnapshotRecord{Version: message.SnapshotVersion, Companies: []message.CompanyID{1}}
	root := core.Piece(record, []image.Name{name})
	if err := errors.Join(err, store.Put(root.Name(), root)); err != nil {
		panic(err)
	}
	return store, root.Name()
})

func (f *Cluster) FindSnapshot(_ context.Context, begin string) (message.Snapshot, error) {
	_, name := stubSnapshot()
	return message.FindSnapshot([]message.Snapshot{{ID: name.String()}}, begin)
}

func (f *Cluster) Past(context.Context, string) (*client.Past, error) {
	return core.Open(stubSnapshot())
}

func (f *Cluster) SaveSnapshot(_ context.Context, w io.Writer, _, _ string, _ func(string)) (client.SnapFile, error) {
	store, name := stubSnapshot()
	file := image.NewFileWriter(w, image.Name{}, nil)
	return client.SnapFile{}, errors.Join(image.Copy(file, store, name), file.End())
}

// Transaction is a fake transaction, which records its writes and its commit in Calls.
type Transaction struct {
	*client.Session
	f    *Cluster
	over bool
}

// Transaction opens a transaction that records its writes and its commit.
func (f *Cluster) Transaction() *Transaction { return &Transaction{f: f} }

func (t *Transaction) WriteAt(_ context.Context, p []byte, _ message.Addr) error {
	t.f.record(client.AnyVersion, "write", string(p))
	return nil
}

func (t *Transaction) Commit(ctx context.Context) (client.Committed, error) {
	t.f.record(client.AnyVersion, "commit")
	return client.Committed{}, t.Abort(ctx) // Abort only marks the transaction as over
}

func (t *Transaction) Tx(context.Context) (*client.Tx, error) {
	return nil, message.Errorf(message.Unsupported, "this transaction has no tables")
}

func (t *Transaction) Abort(context.Context) error {
	t.over = true
	return nil
}

func (t *Transaction) Over() bool { return t.over }

// Draw is a repl.Grapher that returns an empty graph.
func Draw(_ context.Context, view string) (string, error) {
	return dotgen.Signature + view + "\ndigraph " + view + " {\n}\n", nil
}

// WriteFiles creates files with the given contents.
func WriteFiles(t *testing.T, files map[string]string) {
	t.Helper()
	for name, data := range files {
		if err := os.WriteFile(name, []byte(data), 0o644); err != nil {
			t.Fatal(err)
		}
	}
}
