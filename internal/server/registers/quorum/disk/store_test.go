package disk

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"dmalloc/internal/sys/stall"
	"dmalloc/message"
)

var testID = Identity{Cluster: "test", Node: 3, Incarnation: 2}

func reg(n uint64) message.RegisterID { return message.RegisterID{Address: n} }
func tag(n uint64) message.Tag        { return message.Tag{TS: n} }

// put stores a value and waits for the result.
func put(t testing.TB, s *Store, r message.RegisterID, tg message.Tag, value []byte) error {
	t.Helper()
	done := make(chan error, 1)
	s.Put(r, tg, value, func(err error) { done <- err })
	return <-done
}

func TestRealFiles(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "a", "b")
	s, err := Open(dir, testID, Options{})
	if err != nil {
		t.Fatal(err)
	}
	if err := put(t, s, reg(1), tag(1), []byte("one")); err != nil {
		t.Fatal(err)
	}
	if _, err := Open(dir, testID, Options{}); message.CodeOf(err) != message.Unavailable || !errors.Is(err, errLocked) {
		t.Fatalf("opened twice: %v", err)
	}
	for range 2 {
		got, ok, err := s.Get(reg(1), 10)
		if err != nil || !ok || !bytes.Equal(got.Value, []byte("one")) {
			t.Fatalf("%+v %v %v", got, ok, err)
		}
		if err := errors.Join(s.Close(), s.Close()); err != nil {
			t.Fatal(err)
		}
		if s, err = Open(dir, testID, Options{MustExist: true}); err != nil {
			t.Fatal(err)
		}
	}
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}
	if _, _, err := s.Get(reg(1), 10); message.CodeOf(err) != message.Unavailable {
		t.Errorf("a get after Close: %v", err)
	}
	if err := put(t, s, reg(1), tag(2), nil); message.CodeOf(err) != message.Unavailable {
		t.Errorf("a put after Close: %v", err)
	}
	if _, err := s.DeleteShards(always(func(int) bool { return false })); message.CodeOf(err) != message.Unavailable {
		t.Errorf("a forget after Close: %v", err)
	}
	file := filepath.Join(dir, segmentName(firstSegment))
	if err := os.Truncate(file, 100); err != nil {
		t.Fatal(err)
	}
	if _, err := Open(dir, testID, Options{}); !isDamage(err) || !strings.Contains(err.Error(), file) || !strings.Contains(err.Error(), "--wipe") {
		t.Errorf("opened with a file that was cut: %v", err)
	}
}

// gate blocks the writer in each sync until the test releases it.
type gate struct {
	m       *memFS
	arrived chan struct{}
	open    chan error
}

func closeGate(m *memFS) *gate {
	g := &gate{m, make(chan struct{}), make(chan error)}
	m.setHook(func(what, _ string) error {
		if what != "sync" {
			return nil
		}
		g.arrived <- struct{}{}
		return <-g.open
	})
	return g
}

func (g *gate) pass(err error) {
	g.m.setHook(nil)
	g.open <- err
}

// doneLog records the results passed to done callbacks, in order.
type doneLog struct {
	mu    sync.Mutex
	lines []string
}

func (l *doneLog) done(name string) func(error) {
	return func(err error) {
		l.mu.Lock()
		defer l.mu.Unlock()
		l.lines = append(l.lines, fmt.Sprintf("%s %s", name, message.CodeOf(err)))
	}
}

func (l *doneLog) want(t *testing.T, lines ...string) {
	t.Helper()
	l.mu.Lock()
	defer l.mu.Unlock()
	if !slices.Equal(l.lines, lines) {
		t.Fatalf("%q; want %q", l.lines, lines)
	}
}

// DISK1: a put is invisible until its sync. Puts that are queued together share one sync, the highest tag wins, and the callbacks
// run in order.
func TestGroupCommit(t *testing.T) {
	m := newMemFS()
	var told []int
	o := small
	o.SegmentSize = 1 << 20
	o.Synced = func(_ time.Duration, records int) { told = append(told, records) }
	s := mustOpen(t, m, o)
	if err := put(t, s, reg(5), tag(9), []byte("old")); err != nil {
		t.Fatal(err)
	}
	waitIdle(t, s)
	var l doneLog
	g := closeGate(m)
	s.Put(reg(1), tag(1), []byte("first"), l.done("a"))
	<-g.arrived
	if _, ok, err := s.Get(reg(1), 10); ok || err != nil {
		t.Fatalf("DISK1: shown before its sync: %v", err)
	}
	if _, _, ok := s.Tag(reg(1)); ok || len(s.List(message.RegisterID{}, 10, nil)) != 1 {
		t.Fatal("DISK1: listed before its sync")
	}
	s.Put(reg(1), tag(3), []byte("third"), l.done("b"))
	s.Put(reg(1), tag(2), []byte("second"), l.done("c"))
	s.Put(reg(1), tag(4), []byte("fourth"), l.done("d"))
	s.Put(reg(5), tag(9), []byte("old"), l.done("e"))
	s.Put(reg(5), tag(8), []byte("older"), l.done("f"))
	s.Put(reg(2), tag(1), nil, l.done("g"))
	s.Put(reg(3), message.Tag{}, nil, l.done("zero"))
	l.want(t)
	if st := s.Stats(); st.Queued != 8 || st.QueuedBytes < 8*opCost {
		t.Errorf("%+v", st)
	}
	g.pass(nil)
	if err := s.runInWriter(func() error { return nil }); err != nil {
		t.Fatal(err)
	}
	l.want(t, "a ok", "b ok", "c ok", "d ok", "e ok", "f ok", "g ok", "zero ok")
	want := newModel()
	want.values[reg(1)], want.values[reg(2)], want.values[reg(5)] = cell{tag(4), "fourth"}, cell{tag(1), ""}, cell{tag(9), "old"}
	if err := want.diff(s); err != nil {
		t.Fatal(err)
	}
	if !slices.Equal(told, []int{1, 1, 2}) || s.Stats().Syncs != 3 || s.Stats().Records != 4 {
		t.Errorf("synced %v, %+v", told, s.Stats())
	}
}

// When a group does not fit on the disk, a put in it that a durable tag supersedes still succeeds.
func TestGroupCommitOnFullDisk(t *testing.T) {
	m := newMemFS()
	s := mustOpen(t, m, small)
	if err := put(t, s, reg(5), tag(9), []byte("old")); err != nil {
		t.Fatal(err)
	}
	var l doneLog
	g := closeGate(m)
	s.Put(reg(1), tag(1), nil, l.done("a"))
	<-g.arrived
	s.Put(reg(2), tag(2), nil, l.done("b"))
	s.Put(reg(2), tag(1), nil, l.done("c"))
	s.Put(reg(5), tag(8), nil, l.done("d"))
	g.m.setHook(func(what, _ string) error {
		if what == "write" {
			return os.NewSyscallError("pwrite", syscall.ENOSPC)
		}
		return nil
	})
	g.open <- nil
	_ = s.runInWriter(func() error { return nil })
	l.want(t, "a ok", "b out_of_memory", "c out_of_memory", "d ok")
	if !s.Stats().Full {
		t.Error("the disk is not said to be full")
	}
	m.setHook(nil)
	if err := put(t, s, reg(2), tag(1), []byte("now")); err != nil || s.Stats().Full {
		t.Fatal(err, s.Stats())
	}
}

func TestFailedSync(t *testing.T) {
	m := newMemFS()
	s := mustOpen(t, m, small)
	var l doneLog
	g := closeGate(m)
	s.Put(reg(1), tag(1), nil, l.done("a"))
	<-g.arrived
	s.Put(reg(2), tag(2), nil, l.done("b"))
	s.PutBlob("name", nil, l.done("c"))
	g.pass(errors.New("the disk is gone"))
	if err := <-s.Failed(); !strings.Contains(err.Error(), "the disk is gone") {
		t.Errorf("%v", err)
	}
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}
	l.want(t, "a unavailable", "b unavailable", "c unavailable")
}

func TestFullQueueIsBusy(t *testing.T) {
	m := newMemFS()
	o := small
	o.QueueBytes = 1000
	s := mustOpen(t, m, o)
	var l doneLog
	g := closeGate(m)
	s.Put(reg(1), tag(1), make([]byte, 2000), l.done("large")) // an empty queue accepts an oversized put
	<-g.arrived
	s.Put(reg(2), tag(1), nil, l.done("small"))
	s.PutBlob("name", nil, l.done("keep"))
	l.want(t, "small busy", "keep busy")
	g.pass(nil)
	_ = s.runInWriter(func() error { return nil })
	l.want(t, "small busy", "keep busy", "large ok")
	if st := s.Stats(); st.Queued > 1 || st.QueuedBytes > opCost || st.Registers != 1 {
		t.Errorf("%+v", st)
	}
	if err := put(t, s, reg(2), tag(1), nil); err != nil {
		t.Fatal(err)
	}
}

func TestInvalidArguments(t *testing.T) {
	m := newMemFS()
	s := mustOpen(t, m, Options{Shards: 2, Shard: func(r message.RegisterID) int { return int(r.Address) }})
	for what, err := range map[string]error{
		"a value too large":   put(t, s, reg(1), tag(1), make([]byte, MaxValue+1)),
		"a shard too large":   put(t, s, reg(2), tag(1), nil),
		"a blob without name": keepBlob(s, "", "x"),
		"a long name":         keepBlob(s, strings.Repeat("n", maxBlobName+1), "x"),
		"a large blob":        keepBlob(s, "n", strings.Repeat("x", MaxValue+1)),
	} {
		if message.CodeOf(err) != message.InvalidArgument {
			t.Errorf("%s: %v", what, err)
		}
	}
	if err := put(t, s, reg(1), tag(1), make([]byte, MaxValue)); err != nil {
		t.Error(err)
	}
	for i := range maxBlobs + 1 {
		err := keepBlob(s, fmt.Sprint(i), "x")
		if want := i < maxBlobs; (err == nil) != want || !want && message.CodeOf(err) != message.InvalidArgument {
			t.Errorf("blob %d: %v", i, err)
		}
	}
	if err := keepBlob(s, "3", ""); err != nil || s.Blob("3") == nil || s.Blob("no") != nil {
		t.Error("an empty blob is one", err)
	}
	for _, o := range []Options{{SegmentSize: -1}, {SegmentSize: maxSegmentSize + 1}, {QueueBytes: -1}, {Shards: -1}} {
		if _, err := open(newMemFS(), "d", testID, o); message.CodeOf(err) != message.InvalidArgument {
			t.Errorf("%+v: %v", o, err)
		}
	}
	if _, err := open(newMemFS(), "d", Identity{Cluster: strings.Repeat("c", 256)}, Options{}); message.CodeOf(err) != message.InvalidArgument {
		t.Errorf("%v", err)
	}
}

// always turns a fixed predicate into an argument for DeleteShards.
func always(keep func(shard int) bool) func() func(shard int) bool {
	return func() func(int) bool { return keep }
}

func TestGetListForget(t *testing.T) {
	m := newMemFS()
	s := mustOpen(t, m, small)
	for i := range uint64(8) {
		if err := put(t, s, reg(i), tag(i+1), make([]byte, i)); err != nil {
			t.Fatal(err)
		}
	}
	job := message.RegisterID{Space: message.JobSpace}
	if err := put(t, s, job, tag(1), nil); err != nil {
		t.Fatal(err)
	}
	if got, ok, err := s.Get(reg(5), 4); !ok || err != nil || got.Value != nil || got.Size != 5 || got.Tag != tag(6) {
		t.Errorf("a value that is too large: %+v %v %v", got, ok, err)
	}
	if _, ok, err := s.Get(reg(50), 4); ok || err != nil {
		t.Errorf("nothing: %v %v", ok, err)
	}
	if tg, size, ok := s.Tag(reg(5)); tg != tag(6) || size != 5 || !ok {
		t.Error(tg, size, ok)
	}
	ids := func(from message.RegisterID, most int, want func(int) bool) (all []uint64) {
		for _, e := range s.List(from, most, want) {
			all = append(all, e.ID.Address)
		}
		return all
	}
	even := func(shard int) bool { return shard%2 == 0 }
	for _, row := range []struct{ got, want []uint64 }{
		{ids(reg(3), 3, nil), []uint64{3, 4, 5}},
		{ids(reg(6), 9, nil), []uint64{6, 7, 0}},
		{ids(reg(1), 3, even), []uint64{2, 4, 6}},
		{ids(reg(0), 0, nil), nil},
		{ids(message.RegisterID{Space: 9}, 9, nil), nil},
	} {
		if !slices.Equal(row.got, row.want) {
			t.Errorf("%v; want %v", row.got, row.want)
		}
	}
	if n, err := s.DeleteShards(always(even)); n != 4 || err != nil {
		t.Errorf("forgot %d, %v", n, err)
	}
	waitIdle(t, s)
	manifest := filepath.Join("d", manifestName)
	before := m.bytes(manifest)
	if n, err := s.DeleteShards(always(even)); n != 0 || err != nil || !bytes.Equal(m.bytes(manifest), before) {
		t.Errorf("forgot %d again, %v", n, err)
	}
	if got := ids(reg(0), 99, nil); !slices.Equal(got, []uint64{0, 2, 4, 6, 0}) || s.Digests()[1] != 0 {
		t.Errorf("%v are left", got)
	}
	// After DeleteShards, a put succeeds even if its tag is lower than the deleted one.
	if err := put(t, s, reg(7), tag(1), []byte("again")); err != nil {
		t.Fatal(err)
	}
	again := mustOpen(t, m.afterKill(), small)
	if got, ok, err := again.Get(reg(7), 9); !ok || err != nil || string(got.Value) != "again" || again.Stats().Registers != 6 {
		t.Errorf("%+v, %v, %v", got, ok, err)
	}
}

// Compaction preserves all live records, and keeps garbage from accumulating on disk.
func TestCompaction(t *testing.T) {
	m := newMemFS()
	s := mustOpen(t, m, Options{SegmentSize: 4096, Shards: testShards, Shard: testShard, MinDead: 1000})
	want := newModel()
	for i := range uint64(600) {
		c := cell{tag(i + 1), strings.Repeat("x", int(i%90))}
		r := reg(i * i % 31)
		want.put(r, c)
		if err := put(t, s, r, c.tag, []byte(c.value)); err != nil {
			t.Fatal(err)
		}
	}
	waitIdle(t, s)
	if err := want.diff(s); err != nil {
		t.Fatal(err)
	}
	st := s.Stats()
	if st.Compactions == 0 || st.Moved == 0 || st.DiskBytes > 4*st.LiveBytes+3*4096 {
		t.Errorf("%+v", st)
	}
	if n := len(m.paths()); n != st.Segments+1 {
		t.Errorf("%d files for %d segments", n, st.Segments)
	}
	if err := want.diff(mustOpen(t, m.afterKill(), small)); err != nil {
		t.Fatal(err)
	}
}

// Compaction does not silently drop an unreadable record. It keeps the segment.
func TestCompactionKeepsDamagedSegment(t *testing.T) {
	m := newMemFS()
	s := mustOpen(t, m, Options{SegmentSize: 1000, MinDead: 1 << 40})
	for i := range uint64(30) {
		if err := put(t, s, reg(i%10+i/20*100), tag(i+1), make([]byte, 40)); err != nil {
			t.Fatal(err)
		}
	}
	e, c, _ := s.index.find(reg(5))
	m.edit(c.path, func(b []byte) []byte { b[e.offset+60] ^= 1; return b })
	if err := s.compactSegment(c); !isDamage(err) {
		t.Fatalf("%v", err)
	}
	if _, _, err := s.Get(reg(5), 99); !isDamage(err) {
		t.Fatalf("%v", err)
	}
	if s.pickVictim() == c {
		t.Error("it would be tried again")
	}
	if err := put(t, s, reg(5), tag(99), []byte("new")); err != nil {
		t.Fatal(err)
	}
	if got, _, err := s.Get(reg(5), 99); err != nil || string(got.Value) != "new" {
		t.Errorf("%+v %v", got, err)
	}
}

// faultyDisk is a FaultInjector whose writes and syncs fail on demand.
type faultyDisk struct{ write, sync atomic.Pointer[error] }

func (d *faultyDisk) BeforeWrite(int) error { return loadError(&d.write) }
func (d *faultyDisk) BeforeSync() error     { return loadError(&d.sync) }

func loadError(p *atomic.Pointer[error]) error {
	if err := p.Load(); err != nil {
		return *err
	}
	return nil
}

func TestInjectedDiskFaults(t *testing.T) {
	var d faultyDisk
	dir, o := t.TempDir(), Options{Disk: &d, SegmentSize: 300}
	s, err := Open(dir, testID, o)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = s.Close() }()
	if err := put(t, s, reg(1), tag(1), make([]byte, 200)); err != nil {
		t.Fatal(err)
	}
	full := fmt.Errorf("%w by command", syscall.ENOSPC)
	d.write.Store(&full)
	for range 3 {
		if err := put(t, s, reg(2), tag(1), nil); message.CodeOf(err) != message.OutOfMemory || !strings.Contains(err.Error(), "by command") {
			t.Fatalf("full: %v", err)
		}
		if err := put(t, s, reg(3), tag(1), make([]byte, 200)); message.CodeOf(err) != message.OutOfMemory {
			t.Fatalf("full, and a new segment needed: %v", err)
		}
		if err := keepBlob(s, "name", "blob"); message.CodeOf(err) != message.OutOfMemory {
			t.Fatalf("full: %v", err)
		}
	}
	if got, ok, err := s.Get(reg(1), 999); !ok || err != nil || got.Size != 200 {
		t.Fatalf("what was there is served: %v %v", ok, err)
	}
	d.write.Store(nil)
	if err := put(t, s, reg(3), tag(1), make([]byte, 200)); err != nil {
		t.Fatal(err)
	}
	d.write.Store(&full)
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}
	if s, err = Open(dir, testID, o); err != nil {
		t.Fatalf("a full disk keeps nobody from reading: %v", err)
	}
	if got, _, err := s.Get(reg(3), 999); err != nil || got.Size != 200 {
		t.Fatalf("%+v %v", got, err)
	}
	d.write.Store(nil)
	failed := errors.New("no sync by command")
	d.sync.Store(&failed)
	if err := put(t, s, reg(3), tag(2), nil); message.CodeOf(err) != message.Unavailable || !errors.Is(err, failed) {
		t.Fatalf("%v", err)
	}
}

// A PutSince that predates a process stall writes nothing. A plain Put, for which no client waits, is not affected.
func TestPutQueuedDuringStallIsRejected(t *testing.T) {
	var clock atomic.Int64
	watch := stall.New(func() time.Duration { return time.Duration(clock.Load()) })
	s, err := Open(t.TempDir(), testID, Options{Stalls: watch})
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	since := func(at stall.Moment, n uint64) error {
		done := make(chan error, 1)
		s.PutSince(at, reg(n), tag(1), []byte("x"), func(err error) { done <- err })
		return <-done
	}
	old := watch.Now()
	if err := since(old, 1); err != nil {
		t.Error(err)
	}
	clock.Add(int64(time.Second))
	if err := since(old, 2); message.CodeOf(err) != message.Unavailable {
		t.Errorf("late: %v", err)
	}
	if _, there, _ := s.Get(reg(2), 10); there {
		t.Error("a late put was written")
	}
	if err := since(watch.Now(), 2); err != nil {
		t.Error(err)
	}
	if err := put(t, s, reg(3), tag(1), []byte("copied")); err != nil {
		t.Error(err)
	}
}

func TestRepeatedBlobIsNotWrittenAgain(t *testing.T) {
	s := mustOpen(t, newMemFS(), Options{})
	defer s.Close()
	var serials []uint64
	for _, blob := range []string{"a", "a", "b"} {
		if err := keepBlob(s, "name", blob); err != nil {
			t.Fatal(err)
		}
		serials = append(serials, uint64(s.manifest.Serial))
	}
	if serials[1] != serials[0] || serials[2] == serials[1] {
		t.Errorf("the manifests have the serial numbers %v", serials)
	}
}
