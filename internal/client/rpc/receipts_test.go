package rpc

import (
	"slices"
	"testing"

	"dmalloc/message"
)

func TestParseLeafID(t *testing.T) {
	if got, err := ParseLeafID("1-0-17"); err != nil || got != (LeafID{1, 0, 17}) {
		t.Errorf("got %v, %v", got, err)
	}
	for _, bad := range []string{"", "1-0", "1-0-17x", "01-0-17", "1-0--1", "1-0-4611686018427387904"} {
		if _, err := ParseLeafID(bad); message.CodeOf(err) != message.InvalidArgument {
			t.Errorf("%q: %v", bad, err)
		}
	}
}

func TestOnlySuccessfulChangesAreCollected(t *testing.T) {
	ctx, receipts := WithReceipts(t.Context())
	if m := message.New(message.WRITE); requestReceipt(WithoutReceipts(ctx), m) != nil || m.Flags != 0 {
		t.Error("WithoutReceipts still asks for a receipt")
	}
	for _, c := range []struct {
		op     message.Op
		status message.Code
	}{{message.READ, message.Done}, {message.WRITE, message.OutOfBounds}, {message.WRITE, message.Done}} {
		m := message.New(c.op)
		r := requestReceipt(ctx, m)
		if flagged := m.Flags&message.Receipt != 0; flagged != (c.op == message.WRITE) {
			t.Errorf("%s: flagged is %v", c.op, flagged)
		}
		a := m.Answer(c.status, "")
		a.Index, a.Low = 3<<message.IndexBits|5, 18
		r.collect(2, a)
		r.collect(2, nil)
	}
	if got := receipts.Leaves(); !slices.Equal(got, []LeafID{{2, 3, 17}}) {
		t.Errorf("collected %v", got)
	}
}
