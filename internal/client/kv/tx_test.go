package kv

import (
	"context"
	"slices"
	"testing"

	"dmalloc/internal/client/rpc"
	"dmalloc/internal/client/rpctest"
	"dmalloc/internal/client/scope"
	"dmalloc/internal/core/cluster/ring"
	"dmalloc/message"
)

// fakeTx is a transaction, and companies that have every key at version 7.
type fakeTx struct {
	reads     int
	companies []message.CompanyID
	items     []message.Item
}

func (f *fakeTx) Join(*rpc.Client) error                      { return nil }
func (f *fakeTx) Context() context.Context                    { return context.Background() }
func (f *fakeTx) Len() int                                    { return len(f.items) }
func (f *fakeTx) At(i int) (message.CompanyID, *message.Item) { return f.companies[i], &f.items[i] }

func (f *fakeTx) Assign(i int, c message.CompanyID) { f.companies[i] = c }

func (f *fakeTx) ItemsOf(key []byte) (all []int) {
	for i := range f.items {
		if slices.Equal(f.items[i].Key, key) {
			all = append(all, i)
		}
	}
	return all
}

func (f *fakeTx) Append(c message.CompanyID, x message.Item) {
	f.companies, f.items = append(f.companies, c), append(f.items, x)
}

func (f *fakeTx) answer(_ context.Context, _ message.NodeID, m *message.Message) (*message.Message, error) {
	f.reads++
	a := m.Answer(message.Done, "")
	a.Data, a.Value, a.Length = []byte("old"), 1, 7
	return a, nil
}

// A transaction checks the table's marker once, records what it reads, and sees its own changes without a request.
func TestTxReadsItsOwnWrites(t *testing.T) {
	tx := new(fakeTx)
	ctx := context.WithValue(t.Context(), scope.Key{}, tx)
	st := New(rpctest.New(ring.Plan(message.Settings{Nodes: 3, Replicas: 3, Companies: 9, Memory: 1 << 30}, make([]string, 3)), tx.answer))
	s := mustFind(t, st, definition("0000000000000001", nil))
	key, err := s.StoredKey(SpaceKeys, []byte("k"))
	if err != nil {
		t.Fatal(err)
	}
	if _, err := st.Put(ctx, s, key, []byte("new"), 1, 7); err != nil {
		t.Fatal(err)
	}
	if v, err := st.Get(ctx, s, key); err != nil || string(v.Data) != "new" || !v.Pending {
		t.Errorf("after the put: %+v, %v", v, err)
	}
	if _, err := st.Put(ctx, s, key, []byte("newer"), 1, 7); message.CodeOf(err) != message.Conflict {
		t.Errorf("a put that expects the overwritten version: %v", err)
	}
	if _, err := st.Put(ctx, s, key, nil, 0, ExistingVersion); err != nil {
		t.Fatal(err)
	}
	if v, err := st.Get(ctx, s, key); err != nil || v.Version != 0 || v.Pending {
		t.Errorf("after the deletion: %+v, %v", v, err)
	}
	want := []message.Item{{Kind: message.CheckKey, Key: s.MarkerKey()}, {Kind: message.CheckKey, Key: key, Value: 7},
		{Kind: message.SetKey, Key: key, Value: 1}, {Kind: message.DropKey, Key: key}}
	same := func(a, b message.Item) bool {
		return a.Kind == b.Kind && string(a.Key) == string(b.Key) && a.Value == b.Value
	}
	if tx.reads != 1 || !slices.EqualFunc(tx.items, want, same) {
		t.Errorf("%d reads, and the items %+v; want 1 and %+v", tx.reads, tx.items, want)
	}
}
