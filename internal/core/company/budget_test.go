package company

import (
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"

	"dmalloc/internal/core/documents/document"
	"dmalloc/internal/testing/slow"
	"dmalloc/message"
)

const largeEntry = 500_000

// withLargeDocument returns a company whose key "d" holds a document with one large entry.
func withLargeDocument(t *testing.T) *driver {
	d := &driver{Company: New(Config{ID: 1, Capacity: 8 << 20})}
	body := json.RawMessage(`{"t":"` + strings.Repeat("x", largeEntry) + `"}`)
	stored, err := document.Put(nil, &document.Document{ID: "d", Entries: []document.Entry{{ID: "big", Sig: "s", Body: body}}})
	if err != nil {
		t.Fatal(err)
	}
	d.next = 10
	d.do(changeOf(message.Item{Kind: message.SetKey, Key: []byte("d"), Value: 1, Data: stored}))
	return d
}

// refusedRemovals returns short edits that each get the large entry back in their report.
func refusedRemovals(n int) (all []*message.Message) {
	for i := range n {
		m := editing("d", &document.Edit{ID: fmt.Sprint(i), Rev: 1, Changes: []document.Change{{Kind: document.Remove, Entry: document.Entry{ID: "big"}, Was: "old"}}})
		m.Client[0], m.Seq = 1, uint64(i+1)
		all = append(all, m)
	}
	return all
}

func (d *driver) applyFormat(format int, messages ...*message.Message) []Result {
	d.next++
	return d.Apply(d.next, &message.Batch{Format: format, Messages: messages}).Results
}

// BUDGET1: requests beyond the budget are postponed. They succeed in later entries, with their full reports.
func TestWorkOfAnEntryIsBounded(t *testing.T) {
	slow.Skip(t)
	d := withLargeDocument(t)
	block := d.do(malloc(1 << 20)).Address
	zeros := sha256.Sum256(make([]byte, 1<<20))
	check := message.Item{Kind: message.CheckBytes, Address: block, Size: 1 << 20, Data: zeros[:]}
	for name, waiting := range map[string][]*message.Message{
		"edits":  refusedRemovals(100),
		"checks": slices.Repeat([]*message.Message{changeOf(check)}, 50),
	} {
		for len(waiting) > 0 {
			var postponed []*message.Message
			for i, r := range d.applyFormat(6, waiting...) {
				if r.Code == message.Busy {
					postponed = append(postponed, waiting[i])
				} else if r.Code != message.Done || name == "edits" && len(r.Data) < largeEntry {
					t.Fatalf("%s: %s %s, with a report of %d bytes", name, r.Code, r.Text, len(r.Data))
				}
			}
			if done := len(waiting) - len(postponed); done == 0 || done > 40 {
				t.Fatalf("one entry did %d %s", done, name)
			}
			waiting = postponed
		}
	}
	if r := d.applyFormat(6, changeOf(slices.Repeat([]message.Item{check}, 200)...))[0]; r.Code != message.InvalidArgument {
		t.Errorf("a transaction that checks one megabyte 200 times: %s", r.Code)
	}
}
