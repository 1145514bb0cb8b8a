package keytree

import (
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

// A hundred times the keys may add two levels, but not multiply the work.
func TestWorkDependsOnTheChange(t *testing.T) {
	slow.Skip(t)
	for _, n := range []int{2000, 200_000} {
		tree, memStore, last := New(0, 0), image.NewMemStore(), new(Written)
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
