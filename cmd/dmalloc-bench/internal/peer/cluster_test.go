package peer

import (
	"bytes"
	"testing"
	"time"

	"dmalloc/internal/testing/testcluster"
	"dmalloc/message"
)

// A batch reaches all companies, and one failed element fails it.
func TestBatchOfWrites(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		ctx := t.Context()
		h := testcluster.New(t, 3, testcluster.Companies(3)).Dial(0)
		send, targets, release, err := PrepareBatches(ctx, &Order{Work: BatchWrite, Size: 16}, h)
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
	})
}

// The result counts elements, not batches.
func TestBatchesCountElements(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		ctx := t.Context()
		c := testcluster.New(t, 1)
		r, err := Do(ctx, Order{Peer: Heap, Work: BatchPut, Addresses: []string{c.Address(0)}, Size: 16, Batch: 1009, Connections: 1, InFlight: 2, Length: 5 * time.Millisecond, Dial: c.Options().Dial})
		if err != nil || r.Count == 0 || r.Count%1009 != 0 || r.Errors > 0 {
			t.Errorf("%+v, %v", r, err)
		}
	})
}
