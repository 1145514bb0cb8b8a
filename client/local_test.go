package client

import (
	"testing"
	"time"

	"dmalloc/message"
)

// localPage is a Local with one cached page.
type localPage struct {
	from, to message.Addr
	txn      message.Txn
}

func (k localPage) Read(a message.Addr, txn message.Txn, p []byte) bool {
	if a < k.from || a+message.Addr(len(p)) > k.to || txn != k.txn {
		return false
	}
	for i := range p {
		p[i] = byte(a) + byte(i)
	}
	return true
}

// A locally cached page is read without a message and without allocating. Other reads go to the company.
func TestLocal(t *testing.T) {
	ctx := withTimeout(t, 10*time.Second)
	r := &leaseCluster{leader: serveBytes, home: redirectTo(0)}
	h := reopen(r.open(t), Config{Local: localPage{from: leasedPage, to: leasedPage + message.PageSize}})
	p := make([]byte, 16)
	if err := h.ReadAt(ctx, p, leasedPage+3); err != nil || p[0] != 3 || p[15] != 18 || r.takeLog() != "" {
		t.Errorf("%v %v", p, err)
	}
	if n := testing.AllocsPerRun(100, func() { _ = h.ReadAt(ctx, p, leasedPage) }); n != 0 {
		t.Errorf("%v allocations a read", n)
	}
	if err := h.ReadAt(ctx, p, leasedPage+message.PageSize-8); err != nil || p[15] != 0 || r.takeLog() != "0 READ" {
		t.Errorf("%v %v", p, err)
	}
}

// A part of a spanning allocation is read locally by its backing address and its transaction.
func TestLocalPart(t *testing.T) {
	c := newCompanies(0, false)
	var cached localPage
	h := reopen(c.heap(t), Config{Local: &cached})
	a, err := h.Malloc(t.Context(), spanSize)
	if err != nil || len(a.Blocks) != 3 {
		t.Fatalf("%+v %v", a, err)
	}
	b := a.Blocks[1]
	p := make([]byte, 4)
	if err := h.ReadAt(t.Context(), p, b.Address); err != nil { // which tells the client where the parts are
		t.Fatal(err)
	}
	at, err := h.Memory.Locate(b.Address)
	if err != nil || at.Txn.IsZero() {
		t.Fatalf("%+v %v", at, err)
	}
	cached = localPage{from: b.Behind, to: b.Behind + message.PageSize, txn: at.Txn}
	if err := h.ReadAt(t.Context(), p, b.Address+5); err != nil || p[0] != byte(b.Behind+5) {
		t.Errorf("%v %v", p, err)
	}
}
