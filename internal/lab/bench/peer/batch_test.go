package peer

import (
	"bytes"
	"slices"
	"testing"
	"time"

	"dmalloc/internal/testing/slow"
	"dmalloc/internal/testing/testcluster"
	"dmalloc/message"
)

// A batch reaches all companies, and one failed element fails it.
func TestBatchOfWrites(t *testing.T) {
	ctx := limit(t)
	h := testcluster.New(t, 3, testcluster.Latest, testcluster.Companies(3)).Dial(0)
	send, targets, release, err := batchTargets(ctx, &Order{Work: BatchWrite, Size: 16}, h)
	defer release()
	if err != nil {
		t.Fatal(err)
	}
	shares := map[message.CompanyID]int{}
	for _, a := range targets {
		company, _ := a.Company()
		shares[company]++
	}
	for company := range message.CompanyID(3) {
		if shares[company+1] < BatchTargets/6 {
			t.Errorf("targets per company: %v", shares)
		}
	}
	value := bytes.Repeat([]byte{7}, 16)
	if err := send(ctx, h, targets[:300], value); err != nil {
		t.Fatal(err)
	}
	got := make([]byte, 16)
	if err := h.ReadAt(ctx, got, targets[299]); err != nil || !bytes.Equal(got, value) {
		t.Errorf("%x, %v", got, err)
	}
	if err := h.Free(ctx, targets[150]); err != nil {
		t.Fatal(err)
	}
	if err := send(ctx, h, targets[:300], value); message.CodeOf(err) != message.NotAllocated {
		t.Errorf("a batch with a freed address: %v", err)
	}
}

// The result counts elements, not batches.
func TestBatchesCountElements(t *testing.T) {
	ctx := limit(t)
	c := testcluster.New(t, 1, testcluster.Latest)
	r, err := Do(ctx, Order{Peer: Heap, Work: BatchPut, Addresses: []string{c.Address(0)}, Size: 16, Batch: 1009, Connections: 1, InFlight: 2, Length: 50 * time.Millisecond})
	if err != nil || r.Count == 0 || r.Count%1009 != 0 || r.Errors > 0 {
		t.Errorf("%+v, %v", r, err)
	}
}

func TestEtcdBatch(t *testing.T) {
	slow.Skip(t)
	ctx := limit(t)
	c, err := dialMember(ctx, started(t, ctx, Etcd, t.TempDir()).Addresses[0])
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	send, targets, release, err := batchTargets(ctx, &Order{Work: BatchPut, Size: 16}, c)
	if err != nil {
		t.Fatal(err)
	}
	value, got := bytes.Repeat([]byte{7}, 16), make([]byte, 16)
	last := slices.Clone(targets[BatchTargets-setupBatch:])
	if err := send(ctx, c, last, value); err != nil {
		t.Fatal(err)
	}
	for _, a := range last {
		if err := c.ReadAt(ctx, got, a); err != nil || !bytes.Equal(got, value) {
			t.Fatalf("%x, %v", got, err)
		}
	}
	release()
	if err := c.ReadAt(ctx, got, last[setupBatch-1]); message.CodeOf(err) != message.NotAllocated {
		t.Errorf("after the release: %v", err)
	}
}
