package kv

import (
	"encoding/json"
	"fmt"
	"testing"

	"dmalloc/internal/core/tables/slots"
	"dmalloc/message"
)

func definition(id string, pager *message.Pager) *message.Directory {
	return &message.Directory{Tables: []message.Table{
		{Name: "t", ID: id, Key: "text", Companies: 9, Types: []json.RawMessage{json.RawMessage(`"int"`)}, Pager: pager}}}
}

func mustFind(t *testing.T, st *Store, d *message.Directory) *Schema {
	t.Helper()
	s, err := st.findSchema(d, "t")
	if err != nil {
		t.Fatal(err)
	}
	return s
}

// WithTable compares schemas by pointer to decide whether a retry can help.
func TestSchemaIsReplacedOnlyWhenItChanges(t *testing.T) {
	const id = "0000000000000001"
	retyped := definition(id, nil)
	retyped.Tables[0].Types = append(retyped.Tables[0].Types, json.RawMessage(`"text"`))
	for what, changed := range map[string]*message.Directory{
		"ID": definition("0000000000000002", nil), "pager": definition(id, &message.Pager{Kind: slots.PagerReadOnly}), "type": retyped,
	} {
		var st Store
		first := mustFind(t, &st, definition(id, nil))
		if mustFind(t, &st, definition(id, nil)) != first {
			t.Fatal("an equal definition got a new schema")
		}
		if mustFind(t, &st, changed) == first {
			t.Errorf("a definition with another %s kept its schema", what)
		}
	}
}

// DIRECTORY16: a document stays in its company when its namespace is created again with another ID. A table's keys move.
func TestPlacementAfterRecreation(t *testing.T) {
	for _, pager := range []*message.Pager{nil, {Kind: message.PagerLive}} {
		var st Store
		before, after := mustFind(t, &st, definition("0000000000000001", pager)), mustFind(t, &st, definition("0000000000000002", pager))
		moved := 0
		for i := range 50 {
			company := func(s *Schema) message.CompanyID {
				key, err := s.StoredKey(SpaceKeys, fmt.Append(nil, i))
				if err != nil {
					t.Fatal(err)
				}
				return s.CompanyOf(key)
			}
			if company(before) != company(after) {
				moved++
			}
		}
		if isNamespace := pager != nil; isNamespace != (moved == 0) {
			t.Errorf("namespace: %t; %d of 50 keys moved", isNamespace, moved)
		}
	}
}
