package company

import (
	"fmt"
	"testing"

	"dmalloc/internal/core/company/keytree"
	"dmalloc/message"
)

// withDocuments returns a company with n empty documents in the namespace doomed, and one in spared.
func withDocuments(n int) *Company {
	c := New(Config{ID: 1, Capacity: 1 << 30})
	for i := range n {
		c.tables.keys.Put(fmt.Appendf(nil, "%s\x01document-%08d", doomed, i), keytree.Entry{Version: 1})
	}
	c.tables.keys.Put([]byte(spared+"\x01document"), keytree.Entry{Version: 1})
	c.tables.newest = 1
	c.sealFields()
	return c
}

func renewNamespace(c *Company, index uint64, id string) *Applied {
	m := message.New(message.PAGEOUT)
	m.Data = message.AppendFeedRow(nil, &message.FeedRow{Key: []byte(id)})
	a := c.Apply(index, &message.Batch{Format: 7, Messages: []*message.Message{m}})
	return &a
}

// Replicas of every release must assign the same versions, but a large namespace is not listed key by key.
func TestRenewNamespace(t *testing.T) {
	for n, wantChanges := range map[int]int{0: 0, 300: 300, maxRenewalChanges + 1: 0} {
		c := withDocuments(n)
		a := renewNamespace(c, 100, doomed)
		if len(a.Keys) != wantChanges || a.MoreKeys != (wantChanges < n) {
			t.Errorf("%d documents: %d changes, and MoreKeys is %v", n, len(a.Keys), a.MoreKeys)
		}
		rows, err := message.ParseFeedRows(a.Results[0].Data[1:])
		if err != nil || len(rows) < min(n, 1000) {
			t.Fatalf("%d documents: %d rows in the reply, error %v", n, len(rows), err)
		}
		i := 0
		for key, k := range c.tables.keys.All {
			want := uint64(100 + i)
			if i == n { // of the other namespace
				want = 1
			}
			if k.Version != want || i < len(rows) && (string(rows[i].Key) != string(key) || rows[i].Version != want || rows[i].Before != 1) ||
				i < len(a.Keys) && (a.Keys[i].Key != string(key) || a.Keys[i].Version != want) {
				t.Fatalf("%d documents: %q has version %d, want %d, or it is reported wrongly", n, key, k.Version, want)
			}
			i++
		}
	}
}

// BenchmarkRenewNamespace measures how long a failover blocks a company with a million live documents.
func BenchmarkRenewNamespace(b *testing.B) {
	c := withDocuments(1_000_000)
	b.ReportAllocs()
	for b.Loop() {
		c.tables.keys.Snapshot() // the worst case: every node of the index must be copied
		renewNamespace(c, c.index+1, doomed)
	}
}
