package peer

import (
	"bytes"
	"slices"
	"testing"

	"dmalloc/internal/testing/slow"
	"dmalloc/message"
)

func TestEtcdBatch(t *testing.T) {
	slow.Skip(t)
	ctx := limit(t)
	c, err := dialMember(ctx, started(t, ctx, Etcd, t.TempDir()).Addresses[0], "")
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	send, targets, release, err := PrepareBatches(ctx, &Order{Work: BatchPut, Size: 16}, c)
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
