package fence

import (
	"encoding/json"
	"fmt"
	"testing"

	"dmalloc/internal/core/tables/slots"
	"dmalloc/internal/server/company/owner"
	"dmalloc/internal/server/service"
	"dmalloc/message"
)

type fixedHost struct {
	service.Host
	d *message.Directory
}

func (h fixedHost) Directory() *message.Directory { return h.d }

// hotPaths returns the checks of a put and a get in a cluster with the most tables, before and after a restore.
func hotPaths(t testing.TB) map[string]func() {
	const id = "table007"
	d := new(message.Directory)
	for i := range message.MaxTables {
		d.Tables = append(d.Tables, message.Table{ID: fmt.Sprintf("%x", fmt.Sprintf("table%03d", i)), Types: make([]json.RawMessage, 1)})
	}
	get, put := message.New(message.GET), message.New(message.CHANGE)
	get.Data = []byte(id + "\x01key")
	put.Data = message.AppendItem(nil, &message.Item{Kind: message.CheckKey, Key: slots.MarkerKey(id)})
	put.Data = message.AppendItem(put.Data, &message.Item{Kind: message.SetKey, Key: get.Data, Value: 1, Data: make([]byte, 100)})
	paths := map[string]func(){}
	for generation := range uint64(2) {
		g, r := New(fixedHost{d: d}, nil, nil), new(owner.Replica)
		r.Generation = generation
		g.repairsOf(r).done[id] = true
		refused := func(a *message.Message) { t.Error(a.Err()) }
		for _, m := range []*message.Message{get, put} {
			paths[fmt.Sprint(m.Op, " in generation ", generation)] = func() { g.Admits(r, m, refused) }
		}
	}
	return paths
}

func TestAdmitsAllocatesNothing(t *testing.T) {
	for name, admit := range hotPaths(t) {
		if n := testing.AllocsPerRun(10, admit); n != 0 {
			t.Errorf("%s: %v allocations", name, n)
		}
	}
}

func BenchmarkAdmits(b *testing.B) {
	for name, admit := range hotPaths(b) {
		b.Run(name, func(b *testing.B) {
			b.ReportAllocs()
			for b.Loop() {
				admit()
			}
		})
	}
}
