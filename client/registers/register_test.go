package registers_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"dmalloc/client"
	"dmalloc/internal/core/cluster/ring"
	"dmalloc/internal/lab/history"
	"dmalloc/internal/server/registers/quorum"
	"dmalloc/internal/testing/allocs"
	"dmalloc/internal/testing/slow"
	"dmalloc/internal/transport"
	"dmalloc/message"
)

// replicaSet runs nodes that only store registers, each in its own directory. Nodes can be away (they refuse connections),
// frozen (they accept a request and never answer) or lossy.
type replicaSet struct {
	t      *testing.T
	dir    *message.Directory
	mu     sync.Mutex
	nodes  map[message.NodeID]*quorum.Server
	away   map[message.NodeID]bool
	frozen map[message.NodeID]bool
	loss   float64
	rng    *rand.Rand
	wait   sync.WaitGroup
	asked  map[message.NodeID]int // requests of reads and writes
	last   message.Registers      // the membership according to the directory
}

func newReplicaSet(t *testing.T, n, replicas int) *replicaSet {
	s := message.Settings{Cluster: "00000000000000aa", Nodes: n, Replicas: 3, Memory: 1 << 20, RegisterReplicas: replicas}
	k := &replicaSet{t: t, dir: ring.Plan(s, nil), nodes: map[message.NodeID]*quorum.Server{}, away: map[message.NodeID]bool{},
		frozen: map[message.NodeID]bool{}, rng: rand.New(rand.NewPCG(1, 2)), asked: map[message.NodeID]int{}}
	dir := t.TempDir() // removed after the keepers are closed
	t.Cleanup(func() {
		for _, keeper := range k.nodes {
			if err := keeper.Close(); err != nil {
				t.Error(err)
			}
		}
		k.wait.Wait()
	})
	for i := range n {
		id := message.NodeID(i)
		keeper, err := quorum.Open(quorum.Config{Self: message.Member{Node: id}, Cluster: s.Cluster, Dir: filepath.Join(dir, id.String()),
			Registers: k.dir.Registers, Ask: k, Refresh: func(context.Context) { k.refresh(id) }, Log: slog.New(slog.DiscardHandler)})
		if err != nil {
			t.Fatal(err)
		}
		k.mu.Lock()
		k.nodes[id] = keeper
		k.mu.Unlock()
	}
	return k
}

// refused is a link error after which certainly nothing was sent.
type refused struct{ error }

func (refused) MaybeSent() bool { return false }

// replicaCarrier is the rpc.Carrier to a replicaSet.
type replicaCarrier struct{ *replicaSet }

func (k replicaCarrier) Ask(to message.NodeID, m *message.Message, s transport.Sink, tag uint64) uint64 {
	k.start(to, m, func(a *message.Message, err error) { s.Done(tag, a, err) })
	return 0
}

func (replicaCarrier) Forget(uint64) {}

func (k *replicaSet) start(to message.NodeID, m *message.Message, done func(*message.Message, error)) {
	k.mu.Lock()
	keeper, away, frozen := k.nodes[to], k.away[to], k.frozen[to]
	lost := k.loss > 0 && k.rng.Float64() < k.loss
	if m.Op == message.REGGET || m.Op == message.REGTAG || m.Op == message.REGPUT {
		k.asked[to]++
	}
	k.mu.Unlock()
	if keeper == nil || away || m.Op == message.DIRECTORY {
		k.wait.Go(func() { done(nil, refused{errors.New("connection refused")}) })
		return
	}
	if frozen || lost {
		return
	}
	c := *m
	c.Data = append([]byte(nil), m.Data...)
	k.wait.Go(func() { keeper.Handle(&c, func(a *message.Message) { done(a, nil) }) })
}

// refresh gives one node the directory's membership.
func (k *replicaSet) refresh(id message.NodeID) {
	k.mu.Lock()
	keeper, last := k.nodes[id], k.last
	k.mu.Unlock()
	if last.Epoch > 0 {
		keeper.Learn(last)
	}
}

// decide changes the directory's membership.
func (k *replicaSet) decide(c message.Registers) {
	k.mu.Lock()
	k.last = c.Clone()
	k.mu.Unlock()
}

func (k *replicaSet) Ask(ctx context.Context, to message.NodeID, m *message.Message) (*message.Message, error) {
	type outcome struct {
		m   *message.Message
		err error
	}
	got := make(chan outcome, 1)
	m.Source = 0 // a node
	k.start(to, m, func(a *message.Message, err error) { got <- outcome{a, err} })
	select {
	case o := <-got:
		return o.m, o.err
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

func (k *replicaSet) Heard(message.NodeID) time.Time  { return time.Time{} }
func (k *replicaSet) SetDirectory(*message.Directory) {}
func (k *replicaSet) set(what map[message.NodeID]bool, on bool, ids ...message.NodeID) {
	k.mu.Lock()
	defer k.mu.Unlock()
	for _, id := range ids {
		what[id] = on
	}
}

func (k *replicaSet) client() *client.Heap { return k.clientWithHedge(0) }

func (k *replicaSet) clientWithHedge(least time.Duration) *client.Heap {
	h := client.New(client.Config{Carrier: replicaCarrier{k}, Home: message.NoNode, Directory: k.dir, Hedge: least})
	return h
}

func TestRegisterReadAndWrite(t *testing.T) {
	k := newReplicaSet(t, 5, 3)
	h, other := k.client(), k.client()
	ctx := t.Context()
	if _, err := h.ReadRegister(ctx, 9); message.CodeOf(err) != message.NotWritten {
		t.Fatal(err)
	}
	first, err := h.WriteRegister(ctx, 9, []byte("one"))
	if err != nil || first.TS != 1 || first.Writer != h.WriterID() {
		t.Fatal(first, err)
	}
	second, err := other.WriteRegister(ctx, 9, nil)
	if err != nil || second.TS != 2 || second.Writer == first.Writer {
		t.Fatal(second, err)
	}
	got, err := h.ReadRegister(ctx, 9)
	if err != nil || len(got.Value) != 0 || got.Tag != second {
		t.Fatalf("%+v, %v", got, err)
	}
	large := strings.Repeat("x", message.MaxData)
	if _, err := h.WriteRegister(ctx, 9, []byte(large)); err != nil {
		t.Fatal(err)
	}
	if got, err := other.ReadRegister(ctx, 9); err != nil || string(got.Value) != large {
		t.Fatalf("%d bytes, %v", len(got.Value), err)
	}
	if _, err := h.WriteRegister(ctx, 9, make([]byte, message.MaxData+1)); message.CodeOf(err) != message.InvalidArgument {
		t.Fatal(err)
	}
}

// RegisterAt returns the value of one node, and nothing for a node that is not a replica.
func TestRegisterAt(t *testing.T) {
	k := newReplicaSet(t, 3, 2)
	h := k.client()
	if _, err := h.WriteRegister(t.Context(), 1, []byte("I am server 1")); err != nil {
		t.Fatal(err)
	}
	for node := range message.NodeID(2) {
		if got, err := h.RegisterAt(t.Context(), node, 1); err != nil || string(got.Value) != "I am server 1" {
			t.Errorf("node %s: %+v, %v", node, got, err)
		}
		if rows, err := h.ListRegisters(t.Context(), node, 0, 10); err != nil || len(rows) != 1 || rows[0].Address != 1 || rows[0].Size != 13 {
			t.Errorf("node %s lists %+v, %v", node, rows, err)
		}
	}
	if _, err := h.RegisterAt(t.Context(), 2, 1); message.CodeOf(err) != message.NotWritten || !strings.Contains(err.Error(), "nodes 0 and 1") {
		t.Error(err)
	}
	if got, err := h.ReadRegister(t.Context(), 1); err != nil || string(got.Value) != "I am server 1" {
		t.Errorf("%+v, %v", got, err)
	}
}

// A minority that is down or frozen only causes a delay. Without a majority, the error reports what is known of the outcome.
func TestRegisterWithoutReplicas(t *testing.T) {
	slow.Skip(t)
	synctest.Test(t, func(t *testing.T) {
		k := newReplicaSet(t, 3, 3)
		h := k.client()
		for what, down := range map[string]map[message.NodeID]bool{"away": k.away, "frozen": k.frozen} {
			k.set(down, true, 1)
			for i := range 20 {
				want := fmt.Sprint(what, i)
				if _, err := h.WriteRegister(t.Context(), 5, []byte(want)); err != nil {
					t.Fatal(what, err)
				}
				if got, err := h.ReadRegister(t.Context(), 5); err != nil || string(got.Value) != want {
					t.Fatalf("%s: %q, %v", what, got.Value, err)
				}
			}
			k.set(down, true, 2)
			const long = 500 * time.Millisecond // enough to tell a frozen replica from a slow one
			ctx, cancel := context.WithTimeout(t.Context(), long)
			if _, err := h.ReadRegister(ctx, 5); message.CodeOf(err) != message.Unavailable || !strings.Contains(err.Error(), "nothing was read") {
				t.Error(what, err)
			}
			cancel()
			ctx, cancel = context.WithTimeout(t.Context(), long)
			if _, err := h.WriteRegister(ctx, 5, nil); message.CodeOf(err) != message.Unavailable || !strings.Contains(err.Error(), "nothing was changed") {
				t.Error(what, err)
			}
			cancel()
			k.set(down, false, 1, 2)
			if _, err := h.WriteRegister(t.Context(), 5, []byte("again")); err != nil {
				t.Error(what, err)
			}
		}
	})
}

func TestRegisterDeadlineBlamesOnlyWithEvidence(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		k := newReplicaSet(t, 3, 3)
		open := func(attempt time.Duration) *client.Heap {
			h := client.New(client.Config{Carrier: replicaCarrier{k}, Directory: k.dir, Attempt: attempt})
			return h
		}
		h := open(time.Hour)
		try := func(code message.Code, says string, f func(context.Context) error) {
			t.Helper()
			ctx, cancel := context.WithTimeout(t.Context(), 300*time.Millisecond)
			defer cancel()
			if err := f(ctx); message.CodeOf(err) != code || !strings.Contains(err.Error(), says) || strings.Contains(err.Error(), "space") {
				t.Errorf("%s: %v", message.CodeOf(err), err)
			}
		}
		k.set(k.frozen, true, 1)
		k.set(k.frozen, true, 2)
		try(message.Timeout, "replicas of register 5; nothing was read; allow more time", func(ctx context.Context) error { _, err := h.ReadRegister(ctx, 5); return err })
		h = open(time.Millisecond)
		try(message.Unavailable, "add job words: the storage of job modules has no quorum", func(ctx context.Context) error {
			_, err := h.AddJob(ctx, "words", []byte("module"))
			return err
		})
	})
}

// Only a quorum of the replicas is asked, as long as they answer.
func TestRegisterSparesReplicas(t *testing.T) {
	k := newReplicaSet(t, 5, 5)
	h := k.clientWithHedge(time.Hour)
	if _, err := h.WriteRegister(t.Context(), 5, []byte("x")); err != nil {
		t.Fatal(err)
	}
	for n := range message.NodeID(5) { // the write ended when three had it
		for _, err := h.RegisterAt(t.Context(), n, 5); err != nil; _, err = h.RegisterAt(t.Context(), n, 5) {
			time.Sleep(time.Millisecond)
		}
	}
	k.mu.Lock()
	clear(k.asked)
	k.mu.Unlock()
	for range 50 {
		if _, err := h.ReadRegister(t.Context(), 5); err != nil {
			t.Fatal(err)
		}
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	sum := 0
	for n := range message.NodeID(5) {
		if k.asked[n] != 30 {
			t.Errorf("node %s was asked %d times: the work is not shared", n, k.asked[n])
		}
		sum += k.asked[n]
	}
	if sum != 50*3 {
		t.Errorf("50 reads took %d requests", sum)
	}
}

// historyRecorder runs clients and records their operations.
type historyRecorder struct {
	mu      sync.Mutex
	history []history.Op
	begin   time.Time
	stop    atomic.Bool
	wg      sync.WaitGroup
}

// work reads and writes four registers until it is stopped.
func (w *historyRecorder) work(h *client.Heap, n int) {
	rng := rand.New(rand.NewPCG(3, uint64(n)))
	for i := 0; !w.stop.Load(); i++ {
		o := history.Op{Key: history.Key{Space: history.Registers, ID: rng.Uint64N(4)}, Client: n}
		ctx, cancel := context.WithTimeout(context.Background(), time.Second)
		o.Call = time.Since(w.begin).Nanoseconds()
		var err error
		if rng.IntN(2) == 0 {
			o.Do, o.Arg = history.Write, history.MakeValue(n, uint32(i))
			_, err = h.WriteRegister(ctx, o.Key.ID, strconv.AppendUint(nil, o.Arg, 10))
		} else {
			var r client.Register
			r, err = h.ReadRegister(ctx, o.Key.ID)
			o.ParseGot(string(r.Value))
			if message.CodeOf(err) == message.NotWritten {
				err = nil
			}
		}
		o.Return = time.Since(w.begin).Nanoseconds()
		cancel()
		if err != nil {
			if o.Do == history.Read || strings.Contains(err.Error(), "nothing was changed") {
				continue
			}
			o.Unknown, o.Return = true, history.Forever
		}
		w.mu.Lock()
		w.history = append(w.history, o)
		w.mu.Unlock()
	}
}

// The history stays linearizable while replicas fail, messages are lost and the membership changes.
func TestRegistersLinearizable(t *testing.T) {
	slow.Skip(t)
	k := newReplicaSet(t, 5, 3)
	k.loss = 0.02
	w := &historyRecorder{begin: time.Now()}
	for n := range 6 {
		h := k.client()
		w.wg.Go(func() { w.work(h, n) })
	}
	rng := rand.New(rand.NewPCG(4, 4))
	config := k.dir.Registers.Clone()
	for range 12 {
		id := message.NodeID(rng.IntN(5))
		what := k.away
		if rng.IntN(2) == 0 {
			what = k.frozen
		}
		k.set(what, true, id)
		time.Sleep(40 * time.Millisecond)
		k.set(what, false, id)
		// The membership changes: one node leaves, or all are members again.
		config.Epoch++
		config.Next = k.dir.Registers.Members
		if len(config.Members) == 5 {
			config.Next = slices.Delete(slices.Clone(config.Members), int(id), int(id)+1)
		}
		k.decide(config)
		for tries := 0; ; tries++ { // messages are lost
			err := k.nodes[message.NodeID(rng.IntN(5))].Move(t.Context(), config)
			if err == nil {
				break
			}
			if tries == 50 {
				t.Fatal(err)
			}
		}
		config.Epoch++
		config.Members, config.Next = config.Next, nil
		k.decide(config)
		k.refresh(0) // the others learn it from clients that have the newer membership
	}
	w.stop.Store(true)
	w.wg.Wait()
	if err := history.Linearizable(w.history, time.Minute); err != nil {
		t.Fatal(err)
	}
	t.Logf("%d operations", len(w.history))
}

// A silent replica costs one hedge delay, and is then asked last.
func TestFrozenReplicaCostsOneHedge(t *testing.T) {
	k := newReplicaSet(t, 3, 3)
	h := k.clientWithHedge(time.Millisecond)
	if _, err := h.WriteRegister(t.Context(), 5, []byte("x")); err != nil {
		t.Fatal(err)
	}
	k.set(k.frozen, true, 1)
	k.mu.Lock()
	clear(k.asked)
	k.mu.Unlock()
	for range 60 {
		if _, err := h.ReadRegister(t.Context(), 5); err != nil {
			t.Fatal(err)
		}
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	if n := k.asked[1]; n > 20 { // 40 without the ranking; a few more than 1 if the test was stalled for seconds
		t.Errorf("the frozen node was asked %d times in 60 reads", n)
	}
}

// instantCarrier is a rpc.Carrier to replicas that all have the same value and answer immediately.
type instantCarrier struct {
	value []byte
}

func (instantCarrier) Forget(uint64)                   {}
func (instantCarrier) Heard(message.NodeID) time.Time  { return time.Now() }
func (instantCarrier) SetDirectory(*message.Directory) {}

func (c instantCarrier) Ask(_ message.NodeID, m *message.Message, s transport.Sink, tag uint64) uint64 {
	a := m.Answer(message.Done, "")
	if a.SetTag(message.Tag{TS: 1}); m.Op == message.REGGET {
		a.Size, a.Data = uint64(len(c.value)), c.value
	}
	s.Done(tag, a, nil)
	return 0
}

func instantHeap(tb testing.TB) *client.Heap {
	h := client.New(client.Config{Carrier: instantCarrier{[]byte("sixteen bytes...")}, Directory: ring.Plan(message.Settings{Cluster: "00000000000000aa", Nodes: 3, Replicas: 3, Memory: 1 << 20, RegisterReplicas: 3}, nil)})
	return h
}

// hotRegisters returns a read and a write without a network. Their budgets include the replies, which this test allocates.
func hotRegisters(tb testing.TB) []allocs.Operation {
	h := instantHeap(tb)
	must := func(err error) {
		if err != nil {
			tb.Fatal(err)
		}
	}
	return []allocs.Operation{
		{Name: "read a register", MaxAllocs: 4, Do: func() { _, err := h.ReadRegister(tb.Context(), 3); must(err) }},
		{Name: "write a register", MaxAllocs: 8, Do: func() { _, err := h.WriteRegister(tb.Context(), 3, nil); must(err) }},
	}
}

func TestRegisterAllocations(t *testing.T) { allocs.Test(t, hotRegisters(t)...) }

func BenchmarkRegisters(b *testing.B) { allocs.Bench(b, hotRegisters(b)...) }
