package past

import (
	"bytes"
	"encoding/json"
	"fmt"
	"slices"
	"testing"

	"dmalloc/internal/core/company"
	"dmalloc/internal/core/snapshots/image"
	"dmalloc/internal/core/tables"
	"dmalloc/internal/core/tables/slots"
	"dmalloc/message"
)

// oneTable is a company with a table whose keys are numbers.
type oneTable struct {
	t        *testing.T
	company  *company.Company
	memStore *image.MemStore
	index    uint64
	pieces   int // fetched from the snapshots
	gets     int
}

const tableID = "12345678"

func newOneTable(t *testing.T) *oneTable {
	return &oneTable{t: t, company: company.New(company.Config{ID: 1, Capacity: 1 << 30}), memStore: image.NewMemStore()}
}

func (o *oneTable) Get(names []image.Name) ([]image.Piece, error) {
	o.gets, o.pieces = o.gets+1, o.pieces+len(names)
	return o.memStore.Get(names)
}

func (o *oneTable) change(items []message.Item) {
	for some := range slices.Chunk(items, 500) {
		m := message.New(message.CHANGE)
		for i := range some {
			m.Data = message.AppendItem(m.Data, &some[i])
		}
		o.index++
		if r := o.company.Apply(o.index, &message.Batch{Node: 1, Elapsed: 1, Messages: []*message.Message{m}}).Results[0]; r.Code != message.Done {
			o.t.Fatal(r)
		}
	}
}

// put sets keys, in the given order, to values of 200 bytes that depend on the key and on fill.
func (o *oneTable) put(keys []int, fill byte) {
	var items []message.Item
	for _, k := range keys {
		key, err := tables.Key{Columns: []tables.Column{{Type: "int"}}}.Encode(int64(k))
		if err != nil {
			o.t.Fatal(err)
		}
		items = append(items, message.Item{Kind: message.SetKey, Key: append([]byte(tableID+"\x01"), key...), Value: 1, Data: append(bytes.Repeat([]byte{fill}, 192), key...)})
	}
	o.change(items)
}

// snap returns a snapshot whose state is loaded, so that later fetches are for memory.
func (o *oneTable) snap() *Heap {
	name, _, err := o.company.Snapshot().WriteChunks(o.memStore, new(company.ChunkCache))
	if err != nil {
		o.t.Fatal(err)
	}
	p := Piece(message.SnapshotRecord{Version: message.SnapshotVersion, Companies: []message.CompanyID{1},
		Tables: []message.Table{{Name: "t", ID: fmt.Sprintf("%x", tableID), Key: "int", Types: []json.RawMessage{[]byte(`"bytes"`)}, Companies: 2}}}, []image.Name{name})
	if err := o.memStore.Put(p.Name(), p); err != nil {
		o.t.Fatal(err)
	}
	h, err := Open(o, p.Name())
	if err == nil {
		err = h.load(1)
	}
	if err != nil {
		o.t.Fatal(err)
	}
	return h
}

func (o *oneTable) diff(from, to *Heap) (all []Change) {
	o.gets, o.pieces = 0, 0
	for c, err := range from.Diff(to) {
		if err != nil {
			o.t.Fatal(err)
		}
		all = append(all, c)
	}
	return all
}

func TestDiffReportsUnfinishedRemoval(t *testing.T) {
	o := newOneTable(t)
	before := o.snap()
	o.change([]message.Item{{Kind: message.SetKey, Key: slots.MarkerKey(tableID), Value: slots.MarkerDropped}})
	if got, want := o.diff(before, o.snap()), []Change{{Kind: "table_removed", Name: "t"}}; !slices.Equal(got, want) {
		t.Errorf("%+v", got)
	}
}
