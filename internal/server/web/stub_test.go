package web

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"dmalloc/client"
	"dmalloc/internal/core/observe/health"
	"dmalloc/internal/core/observe/picture"
	"dmalloc/internal/transport"
	"dmalloc/message"
)

// stubHeap is the heap of the tests that need the server's internals: its limits, pools, streams and tokens. It is the real client,
// connected to nothing, so each request is refused. Its own methods give those tests bytes to transfer, and let them make a call
// fail or wait. What the routes do to a heap is tested on a real cluster, in internal/integration/http_*_test.go.
type stubHeap struct {
	*client.Heap
	stubWatches

	mu          sync.Mutex // guards the fields below
	all         []message.Allocation
	bytes       map[message.Addr][]byte
	next        message.Addr
	writes      []int // the length of each Write
	registers   map[uint64]client.Register
	modules     map[string][]byte
	names       map[string]message.Addr
	ids         []message.ClientID // each one given to Idempotent
	transaction client.Transaction // the last one
	failures    map[string][]error // by operation: what its next calls return; nil lets one pass
	waiting     chan struct{}      // if not nil, MallocWith and Write announce themselves here and wait for their contexts
	ended       chan error         // how those contexts ended
	held, letGo chan struct{}      // if not nil, ReadRegister announces itself on held, and waits for letGo or its context
	pictures    chan client.Picture
	doubt       atomic.Uint64
}

func newStubHeap() *stubHeap {
	d := &message.Directory{Settings: message.Settings{Version: message.LatestFormat, Nodes: 1, Replicas: 1}, Nodes: []message.Node{{}},
		Companies: []message.Company{{Owners: []message.Owner{{}}}, {ID: 1, Owners: []message.Owner{{}}}},
		Registers: message.Registers{Replicas: 1, Members: []message.Member{{}}}}
	heap := client.New(client.Config{Carrier: refusing{}, Directory: d})
	return &stubHeap{Heap: heap, bytes: map[message.Addr][]byte{}, next: message.HeapBase + message.PageSize, registers: map[uint64]client.Register{},
		modules: map[string][]byte{}, names: map[string]message.Addr{}, failures: map[string][]error{}}
}

// refusing is the network of a stub. Its refusals repeat the request.
type refusing struct{}

func (refusing) Ask(_ message.NodeID, m *message.Message, s transport.Sink, tag uint64) uint64 {
	go s.Done(tag, m.Answer(message.InvalidArgument, fmt.Sprintf("the stub refuses %s %s %.200q", m.Op, m.Address, m.Data)), nil)
	return tag
}

func (refusing) Forget(uint64)                   {}
func (refusing) Heard(message.NodeID) time.Time  { return time.Now() }
func (refusing) SetDirectory(*message.Directory) {}

// fail takes the next planned failure of an operation.
func (h *stubHeap) fail(op string) error {
	planned := h.failures[op]
	if len(planned) == 0 {
		return nil
	}
	h.failures[op] = planned[1:]
	return planned[0]
}

func (h *stubHeap) wait(ctx context.Context) error {
	h.waiting <- struct{}{}
	<-ctx.Done()
	h.ended <- ctx.Err()
	return ctx.Err()
}

func (h *stubHeap) InDoubt() uint64 { return h.doubt.Load() }

func (h *stubHeap) Idempotent(id message.ClientID, _ client.Attempt) Heap {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.ids = append(h.ids, id)
	return h
}

func (h *stubHeap) Malloc(ctx context.Context, size uint64) (message.Allocation, error) {
	return h.MallocWith(ctx, size, client.MallocOptions{})
}

func (h *stubHeap) MallocWith(ctx context.Context, size uint64, _ client.MallocOptions) (message.Allocation, error) {
	if h.waiting != nil {
		return message.Allocation{}, h.wait(ctx)
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	if err := h.fail("malloc"); err != nil {
		if message.CodeOf(err) == message.Timeout {
			h.doubt.Add(1)
		}
		return message.Allocation{}, err
	}
	if size > 1<<30 {
		return message.Allocation{}, message.Errorf(message.OutOfMemory, "%d bytes are not there", size)
	}
	x := message.Allocation{Address: h.next, Size: size, State: message.Allocated, Blocks: []message.Block{{Address: h.next, Size: size, Company: 1}}}
	h.bytes[x.Address] = make([]byte, size)
	h.next += message.Addr((size + message.PageSize - 1) / message.PageSize * message.PageSize)
	h.all = append(h.all, x)
	return x, nil
}

// find is the allocation that holds a. h.mu is held.
func (h *stubHeap) find(a message.Addr) (message.Allocation, error) {
	for _, x := range h.all {
		if a >= x.Address && uint64(a-x.Address) < x.Size {
			return x, nil
		}
	}
	return message.Allocation{}, message.Errorf(message.NotAllocated, "%v is not allocated", a)
}

// span is n bytes at a. h.mu is held.
func (h *stubHeap) span(a message.Addr, n int) ([]byte, error) {
	x, err := h.find(a)
	if err != nil {
		return nil, err
	}
	into := uint64(a - x.Address)
	if uint64(n) > x.Size-into {
		return nil, message.Errorf(message.OutOfBounds, "%d bytes at %v are too many", n, a)
	}
	return h.bytes[x.Address][into : into+uint64(n)], nil
}

func (h *stubHeap) ReadAt(_ context.Context, p []byte, a message.Addr) error {
	h.mu.Lock()
	defer h.mu.Unlock()
	if err := h.fail("read"); err != nil {
		return err
	}
	b, err := h.span(a, len(p))
	copy(p, b)
	return err
}

func (h *stubHeap) Write(ctx context.Context, p []byte, a message.Addr) (client.Written, error) {
	if h.waiting != nil {
		return client.Written{}, h.wait(ctx)
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	if err := h.fail("write"); err != nil {
		return client.Written{}, err
	}
	b, err := h.span(a, len(p))
	if err != nil {
		return client.Written{}, err
	}
	copy(b, p)
	h.writes = append(h.writes, len(p))
	return client.Written{Index: uint64(len(h.writes))}, nil
}

func (h *stubHeap) Lookup(_ context.Context, a message.Addr) (message.Allocation, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.find(a)
}

func (h *stubHeap) Table(_ context.Context, from message.Addr, limit int) ([]message.Allocation, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	var out []message.Allocation
	for _, x := range h.all {
		if x.Address >= from && len(out) < limit {
			out = append(out, x)
		}
	}
	return out, nil
}

func (h *stubHeap) CompareAndSwap(_ context.Context, a message.Addr, _, _ uint64) (uint64, bool, error) {
	return uint64(a), true, nil
}

func (h *stubHeap) FetchAdd(_ context.Context, a message.Addr, _ uint64) (uint64, error) {
	return uint64(a), nil
}

func (h *stubHeap) Named(_ context.Context, name string) (message.Addr, error) {
	if a, ok := h.names[name]; ok {
		return a, nil
	}
	return 0, message.Errorf(message.NotAllocated, "nothing is called %s", name)
}

func (h *stubHeap) ReadRegister(ctx context.Context, address uint64) (client.Register, error) {
	if h.held != nil {
		h.held <- struct{}{}
		select {
		case <-ctx.Done():
			return client.Register{}, ctx.Err()
		case <-h.letGo:
		}
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	if r, ok := h.registers[address]; ok {
		return r, nil
	}
	return client.Register{}, message.Errorf(message.NotWritten, "nothing was written to register %d", address)
}

func (h *stubHeap) WriteRegister(_ context.Context, address uint64, value []byte) (message.Tag, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.registers[address] = client.Register{Address: address, Value: slices.Clone(value), Tag: message.Tag{TS: h.registers[address].Tag.TS + 1}}
	return h.registers[address].Tag, nil
}

func (h *stubHeap) AddJob(_ context.Context, name string, module []byte) (message.Job, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.modules[name] = slices.Clone(module)
	return message.Job{Name: name, Size: uint64(len(module))}, nil
}

// Values and documents are not stored. Those that are named "large" have 300 KiB.

func stubText(name string) []byte {
	if strings.HasSuffix(name, "large") {
		return []byte(`"` + strings.Repeat("x", 300<<10) + `"`)
	}
	return []byte(`""`)
}

func (h *stubHeap) TableLoad(_ context.Context, _, key string, from io.Reader, _ uint64) (client.TableRow, error) {
	_, err := io.Copy(io.Discard, from)
	return client.TableRow{Key: key, Version: 1}, err
}

func (h *stubHeap) TableSend(_ context.Context, _, key string, begin func(client.TableRow), w io.Writer) (client.TableRow, error) {
	row := client.TableRow{Key: key, Value: stubText(key), Version: 1, Type: 1}
	row.Size = uint64(len(row.Value))
	begin(row)
	_, err := w.Write(row.Value)
	return row, err
}

func (h *stubHeap) LoadSnapshot(_ context.Context, r io.Reader, _ func(string)) (client.SnapFile, error) {
	_, err := io.Copy(io.Discard, r)
	return client.SnapFile{}, err
}

func (h *stubHeap) Document(_ context.Context, name string) (*client.Document, uint64, error) {
	return &client.Document{Entries: []client.DocumentEntry{{ID: "x", Body: fmt.Appendf(nil, `{"text":%s}`, stubText(name))}}}, 1, nil
}

func (h *stubHeap) PutDocument(context.Context, string, *client.Document, uint64) (client.Edited, error) {
	return client.Edited{Rev: 1, Hash: "1"}, nil
}

func (h *stubHeap) WatchKeys(_ context.Context, table string, _ client.WatchOptions) (TableWatch, error) {
	return nil, message.Errorf(message.Missing, "table %s does not exist", table)
}

func (h *stubHeap) Decided(ctx context.Context) (*message.Directory, error) { return h.Directory(ctx) }

func (h *stubHeap) Directory(context.Context) (*message.Directory, error) {
	return &message.Directory{}, nil
}

func (h *stubHeap) Nodes(context.Context) ([]client.Node, error) {
	return []client.Node{{State: "alive"}}, nil
}

func (h *stubHeap) Picture(context.Context) (client.Picture, error) {
	v := picture.View{View: health.View{Directory: &message.Directory{Nodes: []message.Node{{ID: 0}}, Companies: []message.Company{{Owners: []message.Owner{{}}}}}}, AtMS: 7}
	v.Report = health.Evaluate(v.View)
	return picture.Make(v), nil
}

// WatchPicture shows what comes from the test, after the first picture.
func (h *stubHeap) WatchPicture(ctx context.Context, show func(client.Picture)) error {
	now, _ := h.Picture(ctx)
	show(now)
	for {
		select {
		case next, ok := <-h.pictures:
			if !ok {
				panic("secret")
			}
			show(next)
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// These repeat declarations of the feature packages, which this package cannot import.
const (
	maxBatchBody, maxBatchNames   = 8 << 20, 1000
	maxDocumentBody, maxWatchList = 8 << 20, 4 << 20
	maxScan                       = 10 * MaxPage
	maxViewers, maxChanges        = 64, 32
	watchLinger                   = 5 * time.Second
)
