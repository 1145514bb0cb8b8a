package proofs

import (
	"slices"
	"testing"

	"golang.org/x/mod/sumdb/tlog"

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
	if m := message.New(message.WRITE); Request(WithoutReceipts(ctx), m) != nil || m.Flags != 0 {
		t.Error("WithoutReceipts still asks for a receipt")
	}
	for _, c := range []struct {
		op     message.Op
		status message.Code
	}{{message.READ, message.Done}, {message.WRITE, message.OutOfBounds}, {message.WRITE, message.Done}} {
		m := message.New(c.op)
		r := Request(ctx, m)
		if flagged := m.Flags&message.Receipt != 0; flagged != (c.op == message.WRITE) {
			t.Errorf("%s: flagged is %v", c.op, flagged)
		}
		a := m.Answer(c.status, "")
		a.Index, a.Low = 3<<message.IndexBits|5, 18
		Collect(r, 2, a)
		Collect(r, 2, nil)
	}
	if got := receipts.Leaves(); !slices.Equal(got, []LeafID{{2, 3, 17}}) {
		t.Errorf("collected %v", got)
	}
}

func TestDecodeProofChecksLengths(t *testing.T) {
	data := append(make([]byte, 2*tlog.HashSize), "leaf"...)
	if path, leaf, err := decodeProof(&message.Message{Size: 2 * tlog.HashSize, Data: data}); err != nil || len(path) != 2 || string(leaf) != "leaf" {
		t.Errorf("got %d hashes, %q, %v", len(path), leaf, err)
	}
	for _, size := range []uint64{1, 3 * tlog.HashSize} {
		if _, _, err := decodeProof(&message.Message{Size: size, Data: data}); message.CodeOf(err) != message.Corrupt {
			t.Errorf("%d bytes of hashes: %v", size, err)
		}
	}
}

// An owner that is still joining does not sign, so it must not raise the number of signatures that a checkpoint needs.
func TestMajorityCountsOnlyVoters(t *testing.T) {
	d := &message.Directory{Settings: message.Settings{Replicas: 3}, Nodes: []message.Node{{Signs: "key"}}, Companies: []message.Company{
		{ID: 0, Owners: []message.Owner{{Node: 0}}},
		{ID: 1, Owners: []message.Owner{{Node: 0}, {Node: 1}, {Node: 2}, {Node: 3, Joining: true}}},
	}}
	keys, err := clusterKeys(d)
	if err != nil || keys.Needs(0) != 1 || keys.Needs(1) != 2 {
		t.Errorf("got %+v, %v", keys, err)
	}
}
