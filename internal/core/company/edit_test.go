package company

import (
	"bytes"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"dmalloc/internal/core/documents/document"
	"dmalloc/internal/testing/slow"
	"dmalloc/message"
)

func editing(key string, e *document.Edit, checks ...message.Item) *message.Message {
	return changeOf(append(checks, message.Item{Kind: message.EditKey, Key: []byte(key), Value: 1, Data: document.AppendEdit(nil, e)})...)
}

// documentOf returns a key's document and version, or nil if it is absent.
func documentOf(t fataler, c *Company, key string) (*document.Stored, uint64) {
	t.Helper()
	r := c.Read(msg(message.GET, func(m *message.Message) { m.Data = []byte(key) }))
	if r.Length == 0 {
		return nil, 0
	}
	s, err := document.ParseStored(r.Data[:r.Size])
	if err != nil {
		t.Fatal(err)
	}
	return s, r.Length
}

// EDIT1 and EDIT2: documents match a model, however often each edit is sent, and across snapshots.
func TestEdits(t *testing.T) {
	slow.Skip(t)
	rapid.Check(t, func(t *rapid.T) {
		d, all, versions := &driver{Company: newTest(1)}, map[string][]string{}, map[string]uint64{}
		var sent []*message.Message // applied edits, for resending
		of := map[*message.Message]string{}
		seq, n := uint64(0), 0
		client := func(m *message.Message) *message.Message {
			seq++
			m.Client[0], m.Seq = 1, seq
			return m
		}
		do := func(m *message.Message) (Result, Applied) {
			a := d.apply(1, m)
			if err := d.Verify(); err != nil {
				t.Fatalf("%s: %v", m, err)
			}
			return a.Results[0], a
		}
		keys := rapid.SampledFrom([]string{"a", "b", "c"})
		t.Repeat(map[string]func(*rapid.T){
			"edit": func(t *rapid.T) {
				key := keys.Draw(t, "key")
				n++
				e := &document.Edit{ID: fmt.Sprint("e", n), Of: key, Rev: versions[key]}
				next := slices.Clone(all[key])
				for i := range rapid.IntRange(1, 3).Draw(t, "changes") {
					if len(next) > 0 && rapid.IntRange(0, 2).Draw(t, "what") == 0 {
						at := rapid.IntRange(0, len(next)-1).Draw(t, "at")
						e.Changes = append(e.Changes, document.Change{Kind: document.Remove, Entry: document.Entry{ID: next[at]}})
						next = slices.Delete(next, at, at+1)
						continue
					}
					x := document.Entry{ID: fmt.Sprintf("x%d.%d", n, i), Sig: "s", Body: json.RawMessage(`{"text":"` + strings.Repeat("x", rapid.SampledFrom([]int{1, 3000}).Draw(t, "size")) + `"}`)}
					at := rapid.IntRange(0, len(next)).Draw(t, "at")
					e.Changes = append(e.Changes, document.Change{Kind: document.Insert, Index: at, Entry: x})
					next = slices.Insert(next, at, x.ID)
				}
				wrong := rapid.IntRange(0, 4).Draw(t, "wrong version") == 0
				check := message.Item{Kind: message.CheckKey, Key: []byte(key), Value: versions[key]}
				if wrong {
					check.Value++
				}
				m := client(editing(key, e, check))
				r, a := do(m)
				if r.Code == message.OutOfMemory || wrong && r.Code == message.Conflict {
					return
				}
				if r.Code != message.Done || wrong || r.Length <= versions[key] {
					t.Fatalf("%+v, wrong version: %v", r, wrong)
				}
				if x := a.Keys[0]; len(a.Keys) != 1 || x.Before != versions[key] || x.Version != r.Length || !bytes.Equal(x.Edit, document.AppendEdit(nil, e)) {
					t.Fatalf("the key changes are %+v", a.Keys)
				}
				all[key], versions[key], of[m], sent = next, r.Length, key, append(sent, m)
			},
			"again": func(t *rapid.T) { // resent by the same client, or through another node
				if len(sent) == 0 {
					t.Skip("nothing was sent")
				}
				m := *rapid.SampledFrom(sent[max(0, len(sent)-20):]).Draw(t, "edit")
				if key := of[sent[slices.IndexFunc(sent, func(x *message.Message) bool { return x.Seq == m.Seq })]]; versions[key] == 0 {
					return // the document was deleted, with its record of edits
				}
				if rapid.Bool().Draw(t, "another client") {
					m.Client[0], m.Seq = 2, seq
					seq++
				}
				r, a := do(&m)
				items, _ := message.ParseItems(m.Data)
				e, _ := document.ParseEdit(items[1].Data)
				report, err := document.ParseReport(r.Data, e)
				if r.Code != message.Done || err != nil || !report.Repeated || len(a.Keys) != 0 {
					t.Fatalf("%+v, %+v, %v", r, report, err)
				}
			},
			"drop": func(t *rapid.T) {
				key := keys.Draw(t, "key")
				if rapid.IntRange(0, 3).Draw(t, "really") > 0 {
					return
				}
				do(client(changeOf(message.Item{Kind: message.DropKey, Key: []byte(key)})))
				delete(all, key)
				delete(versions, key)
				sent = slices.DeleteFunc(sent, func(m *message.Message) bool { return of[m] == key })
			},
			"load": func(t *rapid.T) {
				again, err := Load(bytes.NewReader(saved(t, d.Snapshot())), Config{ID: 1, Capacity: testCapacity})
				if err != nil {
					t.Fatal(err)
				}
				d.Company = again
			},
			"": func(t *rapid.T) {
				for _, key := range slices.Sorted(maps.Keys(all)) {
					s, version := documentOf(t, d.Company, key)
					if s == nil || version != versions[key] {
						t.Fatalf("%s is at %d, not %d", key, version, versions[key])
					}
					ids := make([]string, len(s.Entries))
					for i := range ids {
						ids[i] = s.Entries[i].ID
					}
					if !slices.Equal(ids, all[key]) {
						t.Fatalf("%s has %v, not %v", key, ids, all[key])
					}
				}
			},
		})
	})
}

// An edit conflicts with a prepared transaction on its key, and must be the only change of its request.
func TestEditAndTransactions(t *testing.T) {
	d := &driver{Company: newTest(1)}
	taken := d.do(malloc(testCapacity - 100_000)).Address
	edit := func(id string, text string) *document.Edit {
		return &document.Edit{ID: id, Of: "a", Changes: []document.Change{{Kind: document.Insert, Entry: document.Entry{ID: id, Sig: "s", Body: json.RawMessage(`{"text":"` + text + `"}`)}}}}
	}
	item := message.Item{Kind: message.EditKey, Key: []byte("a"), Value: 1, Data: document.AppendEdit(nil, edit("1", ""))}
	txn := message.Txn{Client: message.ClientID{1}, Seq: 1}
	prepareMsg := txnOp(message.PREPARE, txn)
	prepareMsg.Value, prepareMsg.Data = 2, items(message.Item{Kind: message.SetKey, Key: []byte("a"), Data: []byte("x")})
	inTxn, inPrepare := changeOf(item), txnOp(message.PREPARE, txn)
	inTxn.Txn, inTxn.Blocks = txn, []message.Block{{Company: 2}}
	inPrepare.Value, inPrepare.Data = 2, items(item)
	for _, x := range []struct {
		what string
		m    *message.Message
		want message.Code
	}{
		{"two edits", changeOf(item, item), message.InvalidArgument},
		{"another change", changeOf(item, message.Item{Kind: message.DropKey, Key: []byte("b")}), message.InvalidArgument},
		{"over several companies", inTxn, message.InvalidArgument},
		{"in a prepared transaction", inPrepare, message.InvalidArgument},
		{"a damaged edit", changeOf(message.Item{Kind: message.EditKey, Key: []byte("a"), Data: []byte("x")}), message.InvalidArgument},
		{"larger than the free space", editing("a", edit("1", strings.Repeat("x", 200_000))), message.OutOfMemory},
		{"room", free(taken), message.Done},
		{"a document that is gone", editing("a", &document.Edit{ID: "1", Rev: 7}), message.Missing},
		{"preparing a change of the key", prepareMsg, message.Done},
		{"an edit of it", editing("a", edit("1", "")), message.Conflict},
		{"aborting it", txnOp(message.ABORT, txn), message.Done},
		{"the edit", editing("a", edit("1", "")), message.Done},
		{"the same edit, with a check that no longer holds", editing("a", edit("1", ""), message.Item{Kind: message.CheckKey, Key: []byte("a")}), message.Done},
		{"another under that check", editing("a", edit("2", ""), message.Item{Kind: message.CheckKey, Key: []byte("a")}), message.Conflict},
	} {
		x.m.Data = slices.Clone(x.m.Data)
		if r := d.do(x.m); r.Code != x.want {
			t.Errorf("%s: %s %s", x.what, r.Code, r.Text)
		}
		if err := d.Verify(); err != nil {
			t.Errorf("%s: %v", x.what, err)
		}
	}
	if s, _ := documentOf(t, d.Company, "a"); s == nil || len(s.Entries) != 1 {
		t.Errorf("%+v", s)
	}
}
