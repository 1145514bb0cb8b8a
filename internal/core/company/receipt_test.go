package company

import (
	"bytes"
	"slices"
	"testing"

	"golang.org/x/mod/sumdb/tlog"

	"dmalloc/internal/core/snapshots/translog"
	"dmalloc/message"
)

// receiptStore is the part of a receipt tree that an owner stores on disk.
type receiptStore struct {
	texts  [][]byte
	hashes []translog.Hash
}

func (k *receiptStore) add(t *testing.T, all []ReceiptLeaf) {
	t.Helper()
	for _, l := range all {
		if l.Number != int64(len(k.texts)) || translog.First(l.Number) != int64(len(k.hashes)) {
			t.Fatalf("leaf %d comes after %d leaves and %d hashes", l.Number, len(k.texts), len(k.hashes))
		}
		k.texts, k.hashes = append(k.texts, l.Text), append(k.hashes, l.Hashes...)
	}
}

func (k *receiptStore) ReadHashes(at []int64) (out []tlog.Hash, err error) {
	for _, i := range at {
		out = append(out, k.hashes[i])
	}
	return out, nil
}

func withReceipt(m *message.Message, seq uint64) *message.Message {
	m.Client[0], m.Seq, m.Flags = 1, seq, m.Flags|message.Receipt
	return m
}

// RECEIPT1: an applied request has one leaf, also after a retry or a snapshot. One that is refused or wants no receipt has none.
func TestReceipts(t *testing.T) {
	cfg := Config{ID: 1, Capacity: testCapacity, Cluster: "0123456789abcdef"}
	d, disk := &driver{Company: New(cfg)}, new(receiptStore)
	do := func(m *message.Message) Result {
		a := d.apply(1, m)
		disk.add(t, a.Leaves)
		return a.Results[0]
	}
	a := do(withReceipt(malloc(100), 1))
	w := do(withReceipt(write(a.Address, []byte("hello")), 2))
	if a.Leaf != 1 || w.Leaf != 2 || do(write(a.Address, []byte("plain"))).Leaf != 0 {
		t.Fatalf("leaves %d and %d", a.Leaf, w.Leaf)
	}
	if r := do(withReceipt(write(a.Address+1<<20, []byte("x")), 3)); r.Code == message.Done || r.Leaf != 0 {
		t.Fatalf("a refusal has leaf %d", r.Leaf)
	}
	state := save(t, d.Company)
	again, err := Load(bytes.NewReader(state), cfg)
	if err != nil {
		t.Fatal(err)
	}
	d.Company = again
	if !bytes.Equal(save(t, d.Company), state) {
		t.Fatal("a company with receipts is not written as it was read")
	}
	if r := do(withReceipt(write(a.Address, []byte("hello")), 2)); r.Leaf != 2 || r.Index != w.Index {
		t.Fatalf("the retry has leaf %d of entry %d", r.Leaf, r.Index)
	}
	for i := range uint64(20) {
		do(withReceipt(write(a.Address, []byte{byte(i)}), 10+i))
	}
	now, _ := d.ReceiptCheckpoint()
	for i, text := range disk.texts {
		path, err := tlog.ProveRecord(now.Size, int64(i), disk)
		if err == nil {
			err = tlog.CheckRecord(path, now.Size, now.Root, int64(i), translog.HashOf(text))
		}
		if err != nil {
			t.Fatalf("leaf %d: %v", i, err)
		}
	}
	if l, err := translog.ParseLeaf(disk.texts[1]); err != nil || l.Address != a.Address || l.Size != 5 || l.Op != message.WRITE || l.Entry != w.Index {
		t.Fatalf("%v: %s", err, disk.texts[1])
	}
}

// RECEIPT2: a new generation's tree refers to the previous one, and a tree in another cluster starts empty.
func TestReceiptsOfAnotherGeneration(t *testing.T) {
	cfg := Config{ID: 1, Capacity: testCapacity, Cluster: "0123456789abcdef"}
	d := &driver{Company: New(cfg)}
	a := d.do(withReceipt(malloc(100), 1))
	before, _ := d.ReceiptCheckpoint()
	image := saved(t, d.Snapshot().ForNewLog())

	d.next = 1 << message.IndexBits
	got := d.apply(1, withReceipt(write(a.Address, []byte("x")), 2))
	if len(got.Leaves) != 2 || got.Results[0].Leaf != 2 {
		t.Fatalf("%d leaves, number %d", len(got.Leaves), got.Results[0].Leaf)
	}
	after, err := translog.ParseAfter(got.Leaves[0].Text)
	if err != nil || after.Before != before || after.Origin.Generation != 1 {
		t.Fatalf("%v: %s", err, got.Leaves[0].Text)
	}

	cfg.Cluster = "fedcba9876543210"
	other, err := Load(bytes.NewReader(image), cfg)
	if err != nil {
		t.Fatal(err)
	}
	d = &driver{Company: other}
	if got := d.apply(1, withReceipt(write(a.Address, []byte("x")), 2)); len(got.Leaves) != 1 || slices.Contains(got.Leaves[0].Text, 0) {
		t.Fatalf("%d leaves in another cluster", len(got.Leaves))
	}
}
