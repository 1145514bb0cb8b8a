package keytree

import (
	"bytes"
	"errors"
	"slices"
	"testing"

	"dmalloc/internal/core/snapshots/image"
	"dmalloc/internal/testing/slow"
	"dmalloc/message"
)

// meter counts the calls of a store, and the bytes that pass.
type meter struct {
	*image.MemStore
	calls, bytes int
	failAt       int // the call that fails, if it is not 0
}

var errInjected = errors.New("injected failure")

func (m *meter) call() error {
	if m.calls++; m.calls == m.failAt {
		return errInjected
	}
	return nil
}

func (m *meter) Put(n image.Name, p image.Piece) error {
	m.bytes += len(p.Body)
	if err := m.call(); err != nil {
		return err
	}
	return m.MemStore.Put(n, p)
}

func (m *meter) Have(n image.Name) (bool, error) {
	is, _ := m.MemStore.Have(n)
	return is, m.call()
}

func (m *meter) Get(names []image.Name) ([]image.Piece, error) {
	got, err := m.MemStore.Get(names)
	for _, p := range got {
		m.bytes += len(p.Body)
	}
	return got, errors.Join(err, m.call())
}

func mustWrite(t testing.TB, tree *Tree, sink image.Sink, last *Written) image.Name {
	t.Helper()
	root, err := tree.Write(sink, last)
	if err != nil {
		t.Fatal(err)
	}
	return root
}

// KEYTREE4 and KEYTREE5, also when the sink loses its chunks or fails, and when snapshots are written out of order.
func TestRootDependsOnlyOnTheKeys(t *testing.T) {
	slow.Long(t)
	for seed := range uint64(slow.Rounds(3)) {
		m, memStore, last := newModel(seed), image.NewMemStore(), new(Written)
		var older *Tree
		var olderRoot image.Name
		for round := range 60 {
			if m.step(t, []int{1, 10, 300, 6000}[m.random.IntN(4)]); m.Len() == 0 {
				continue
			}
			frozen := m.Snapshot()
			switch m.random.IntN(10) {
			case 0:
				memStore = image.NewMemStore()
			case 1:
				if _, err := frozen.Write(&meter{MemStore: memStore, failAt: 1}, last); !errors.Is(err, errInjected) {
					t.Fatalf("seed %d, round %d: the sink failed, but Write returned %v", seed, round, err)
				}
			}
			root := mustWrite(t, frozen, memStore, last)
			want, rebuilt := m.rows(), New()
			var stream, read []byte
			for _, r := range want {
				rebuilt.Put([]byte(r.key), r.Entry)
				stream = AppendRow(stream, []byte(r.key), r.Entry)
			}
			if fresh := mustWrite(t, rebuilt.Snapshot(), image.NewMemStore(), new(Written)); fresh != root {
				t.Fatalf("seed %d, round %d: KEYTREE4: the root is %s, but %s without a history", seed, round, root, fresh)
			}
			if err := image.Read(memStore, root, func(p []byte) error { read = append(read, p...); return nil }); err != nil || !bytes.Equal(read, stream) {
				t.Fatalf("seed %d, round %d: KEYTREE5: the stream differs: %v", seed, round, err)
			}
			for range 5 {
				var got []row
				from, before := m.key(m.random.IntN(12_000)), m.key(m.random.IntN(12_000))
				if err := Open(memStore, root).Range([]byte(from), []byte(before), collect(&got)); err != nil || !slices.Equal(got, within(want, from, before)) {
					t.Fatalf("seed %d, round %d: wrong stored range from %q to %q: %v", seed, round, from, before, err)
				}
			}
			if older != nil && round%7 == 0 && mustWrite(t, older, memStore, last) != olderRoot {
				t.Fatalf("seed %d, round %d: an older snapshot has another root when it is written later", seed, round)
			}
			older, olderRoot = frozen, root
		}
	}
}

// A hundred times the keys may add two levels, but not multiply the work.
func TestWorkDependsOnTheChange(t *testing.T) {
	slow.Skip(t)
	for _, n := range []int{2000, 200_000} {
		tree, memStore, last := New(), image.NewMemStore(), new(Written)
		for i := range n {
			tree.Put(userKey(2*i), Entry{Version: 1})
		}
		mustWrite(t, tree.Snapshot(), memStore, last)
		const rounds = 30
		writes, reads := &meter{MemStore: memStore}, &meter{MemStore: memStore}
		for round := range rounds {
			key := userKey(round * 7919 % (2 * n)) // exists if round is even
			tree.Put(key, Entry{Version: 2})
			tree.Delete(userKey(round * 104_729 % n * 2))
			want, _ := tree.Find(key)
			var got []row
			err := Open(reads, mustWrite(t, tree.Snapshot(), writes, last)).Range(key, after(key), collect(&got))
			if err != nil || want.Version != 0 && !slices.Equal(got, []row{{string(key), want}}) {
				t.Fatalf("read %v, %v", got, err)
			}
		}
		t.Logf("%d keys: two changes take %d calls and %d bytes; a read takes %d calls and %d bytes", n, writes.calls/rounds, writes.bytes/rounds, reads.calls/rounds, reads.bytes/rounds)
		if writes.calls > 200*rounds || writes.bytes > rounds*48<<10 || reads.calls > 40*rounds || reads.bytes > rounds*128<<10 {
			t.Errorf("too much work for %d keys", n)
		}
	}
}

// A list that names one leaf many times must not multiply the work of reading it.
func TestStoredRejectsRepeatedChunks(t *testing.T) {
	memStore := image.NewMemStore()
	name, _ := image.Put(memStore, image.Piece{Kind: image.Bytes, Body: AppendRow(nil, []byte("a"), Entry{})})
	for range 40 {
		name, _ = image.Put(memStore, image.ListPiece{Names: []image.Name{name, name}}.Piece())
	}
	var got []row
	if err := Open(memStore, name).Range(nil, nil, collect(&got)); message.CodeOf(err) != message.Corrupt || len(got) != 1 {
		t.Errorf("read %d keys: %v", len(got), err)
	}
}

func FuzzStored(f *testing.F) {
	f.Add(AppendRow(AppendRow(nil, []byte("a"), Entry{}), []byte("b"), Entry{At: 16, Packed: 1}), AppendRow(nil, []byte("c"), Entry{Version: 9}), []byte("b"))
	f.Fuzz(func(t *testing.T, left, right, from []byte) {
		memStore := image.NewMemStore()
		a, _ := image.Put(memStore, image.Piece{Kind: image.Bytes, Body: left})
		b, _ := image.Put(memStore, image.Piece{Kind: image.Bytes, Body: right})
		root, _ := image.Put(memStore, image.ListPiece{Names: []image.Name{a, b}}.Piece())
		var got []row
		if err := Open(memStore, root).Range(from, nil, collect(&got)); err != nil && message.CodeOf(err) != message.Corrupt {
			t.Fatal(err)
		}
		for i, r := range got {
			if r.key < string(from) || i > 0 && r.key <= got[i-1].key {
				t.Fatalf("key %d of %v is out of order or out of range", i, got)
			}
		}
	})
}
