package basis

import (
	"encoding/base64"
	"encoding/hex"
	"encoding/json"
	"reflect"
	"slices"
	"strings"
	"testing"

	"dmalloc/message"
)

// newDirectory returns three companies that store keys. The table t has moved, and the table u has not.
func newDirectory() *message.Directory {
	types := []json.RawMessage{json.RawMessage(`"int"`)}
	return &message.Directory{
		Companies: []message.Company{{ID: 0}, {ID: 1}, {ID: 2}, {ID: 3}},
		Tables: []message.Table{
			{Name: "files", ID: "0000000000000f01", Key: "content", Types: types, Companies: 2},
			{Name: "t", ID: "00000000000000a1", Key: "text", Types: types, Companies: 2, Span: 3, Moves: 1, Slots: allIn(2)},
			{Name: "u", ID: "00000000000000a2", Key: "text", Types: types, Companies: 2},
		},
	}
}

func allIn(company byte) []byte { return slices.Repeat([]byte{company}, 256) }

// BASIS1 and BASIS2.
func TestResolveAfterAChange(t *testing.T) {
	for name, x := range map[string]struct {
		change            func(d *message.Directory)
		current, resolves bool
	}{
		"nothing":       {func(*message.Directory) {}, true, true},
		"a move":        {func(d *message.Directory) { d.Table("t").Slots = allIn(1) }, true, true},
		"a new type":    {func(d *message.Directory) { d.Table("t").Types = append(d.Table("t").Types, []byte(`"int?"`)) }, false, true},
		"a drop":        {func(d *message.Directory) { d.Tables = nil }, false, true},
		"a re-creation": {func(d *message.Directory) { d.Table("t").ID = "00000000000000a3" }, false, true},
		"a recovery":    {func(d *message.Directory) { d.Companies[3].Generation++ }, false, false},
	} {
		d := newDirectory()
		want := *d.Table("t")
		b := Parse(Issue(d, []string{"files", "missing", "t"}))
		x.change(d)

		tables, ok := b.Resolve(d)
		if b.Current(d) != x.current || ok != x.resolves {
			t.Errorf("after %s: current %v and resolved %v, want %v and %v", name, b.Current(d), ok, x.current, x.resolves)
		}
		if !ok {
			continue
		}
		want.Span = tables[0].Span // neither decides where a request goes first
		want.Moves = tables[0].Moves
		if !reflect.DeepEqual(tables, []message.Table{want}) {
			t.Errorf("after %s: Resolve = %+v, want only %+v", name, tables, want)
		}
	}
}

// BASIS3.
func TestAlteredBasisIsRefused(t *testing.T) {
	const unlisted = "00000000000000b1"
	for name, alter := range map[string]func(x *table){
		"another table's ID":       func(x *table) { x.ID = "00000000000000a2" },
		"an ID in capitals":        func(x *table) { x.ID = strings.ToUpper(x.ID) },
		"the ID of the locks":      func(x *table) { x.ID = hex.EncodeToString([]byte(message.LockTable)) },
		"an ID of zeros":           func(x *table) { x.ID = strings.Repeat("0", 16) },
		"a short ID":               func(x *table) { x.ID = "a1" },
		"other keys":               func(x *table) { x.Key = "int" },
		"another type":             func(x *table) { x.Type = `"text"` },
		"no types":                 func(x *table) { x.TypeCount = 0 },
		"more types":               func(x *table) { x.TypeCount = 2 },
		"other companies":          func(x *table) { x.Companies = 3 },
		"too few slots":            func(x *table) { x.Slots = x.Slots[:1] },
		"slots in the directory":   func(x *table) { x.Slots = allIn(0) },
		"slots beyond the reach":   func(x *table) { x.Slots = allIn(3) },
		"slots that never moved":   func(x *table) { x.Name, x.ID, x.Slots = "u", "00000000000000a2", allIn(1) },
		"dropped, with content":    func(x *table) { x.ID, x.Key = unlisted, "content" },
		"dropped, without a place": func(x *table) { x.ID, x.Companies = unlisted, 1 },
		"dropped, beyond the heap": func(x *table) { x.ID, x.Slots = unlisted, allIn(4) },
	} {
		d := newDirectory()
		b := Parse(Issue(d, []string{"t"}))
		alter(&b.Tables[0])
		if b = Parse(base64.RawURLEncoding.EncodeToString(message.JSON(b))); b == nil {
			continue
		}
		if tables, ok := b.Resolve(d); ok {
			t.Errorf("a basis with %s resolves to %+v, want a refusal", name, tables)
		}
	}
}

func TestNoBasisIsIssuedForALargeType(t *testing.T) {
	d := newDirectory()
	d.Table("t").Types = []json.RawMessage{message.JSON(map[string]string{strings.Repeat("x", MaxText): "int"})}
	if text := Issue(d, []string{"t"}); text != "" {
		t.Errorf("Issue = %q, want none", text)
	}
}
