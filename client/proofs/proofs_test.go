package proofs

import (
	"testing"

	"golang.org/x/mod/sumdb/tlog"

	"dmalloc/message"
)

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
