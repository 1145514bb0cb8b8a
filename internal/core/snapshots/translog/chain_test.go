package translog

import (
	"bytes"
	"crypto/sha256"
	"fmt"
	"slices"
	"testing"

	"golang.org/x/mod/sumdb/tlog"

	"dmalloc/message"
)

const cluster = "5f3a0123456789ab"

// log is a company's tree with its leaves and stored hashes.
type log struct {
	origin Origin
	edge   Edge
	hashes []Hash
	leaves [][]byte
}

func newLog(company message.CompanyID, leaves int) *log {
	l := &log{origin: Origin{cluster, company, 0}}
	for i := range leaves {
		l.add((&Leaf{Origin: l.origin, Entry: 800 + uint64(i), Client: message.ClientID{1, 2}, Number: uint64(i) + 1, Op: message.WRITE,
			Address: company.Base() + 4096, Size: 11, Data: sha256.Sum256([]byte("hello world"))}).AppendText(nil))
	}
	return l
}

func (l *log) add(leaf []byte) {
	if n := First(l.edge.Size()); n != int64(len(l.hashes)) {
		panic(fmt.Sprintf("leaf %d has its hashes from %d on, and there are %d", l.edge.Size(), n, len(l.hashes)))
	}
	l.leaves = append(l.leaves, leaf)
	l.hashes = append(l.hashes, l.edge.Append(HashOf(leaf))...)
}

func (l *log) ReadHashes(indexes []int64) ([]Hash, error) {
	var out []Hash
	for _, i := range indexes {
		out = append(out, l.hashes[i])
	}
	return out, nil
}

// owner is the key of a node.
func owner(t testing.TB, n message.NodeID) *Key {
	t.Helper()
	k, err := NewKey(NodeName(cluster, n), bytes.Repeat([]byte{byte(n) + 1}, SeedSize))
	if err != nil {
		t.Fatal(err)
	}
	return k
}

// signed is a checkpoint with the signatures of nodes.
func signed(t testing.TB, c Checkpoint, nodes ...message.NodeID) []byte {
	t.Helper()
	var all [][]byte
	for _, n := range nodes {
		s, err := Sign(c, owner(t, n))
		if err != nil {
			t.Fatal(err)
		}
		all = append(all, s)
	}
	s, err := Gather(all...)
	if err != nil {
		t.Fatal(err)
	}
	return s
}

// keysOf returns a key file for the nodes, with a majority of two.
func keysOf(t testing.TB, nodes ...message.NodeID) *Keys {
	k := &Keys{Cluster: cluster, Majority: 2}
	for _, n := range nodes {
		k.Public = append(k.Public, owner(t, n).Public())
	}
	return k
}

// receipt returns the proof file for a leaf.
func (l *log) receipt(t testing.TB, index int64, nodes ...message.NodeID) []byte {
	t.Helper()
	c := l.edge.Checkpoint(l.origin)
	p, err := Prove(l.leaves[index], index, c, signed(t, c, nodes...), l)
	if err != nil {
		t.Fatal(err)
	}
	return p.Text()
}

func check(file []byte, keys *Keys) (*Receipt, error) {
	p, err := ParseProof(file)
	if err != nil {
		return nil, err
	}
	return p.Check(keys)
}

// TRANSLOG2, and tlog.CheckRecord alone agrees.
func TestProof(t *testing.T) {
	l := newLog(1, 21)
	keys := keysOf(t, 0, 1, 2)
	for i := range int64(21) {
		file := l.receipt(t, i, 0, 1, 2)
		r, err := check(file, keys)
		if err != nil {
			t.Fatalf("leaf %d: %v\n%s", i, err, file)
		}
		if r.Leaf.Entry != 800+uint64(i) || !slices.Equal(r.Nodes, []message.NodeID{0, 1, 2}) || r.Needed != 2 {
			t.Errorf("leaf %d: %+v", i, r)
		}
		p, _ := ParseProof(file)
		if err := tlog.CheckRecord(p.Path, r.Size, r.Root, i, tlog.RecordHash(p.Leaf)); err != nil {
			t.Errorf("leaf %d: %v", i, err)
		}
	}
}

// TRANSLOG3, for a file with an unknown signer, whose line only the seal covers.
func TestAnyChangedByte(t *testing.T) {
	file := newLog(1, 21).receipt(t, 17, 0, 1, 2)
	keys := keysOf(t, 0, 1)
	if _, err := check(file, keys); err != nil {
		t.Fatal(err)
	}
	for i := range file {
		for _, flip := range []byte{1, 4, 0x20, 0x80} {
			changed := bytes.Clone(file)
			changed[i] ^= flip
			if _, err := check(changed, keys); err == nil && !bytes.Equal(bytes.TrimSpace(changed), bytes.TrimSpace(file)) {
				t.Fatalf("byte %d, %q for %q, was not noticed:\n%s", i, changed[i], file[i], changed)
			}
		}
	}
}

// TRANSLOG2: malicious owners add a leaf of another company to their tree.
func TestLeafOfAnotherHistory(t *testing.T) {
	l, other := newLog(1, 3), newLog(2, 1)
	l.add(other.leaves[0])
	if _, err := check(l.receipt(t, 3, 0, 1), keysOf(t, 0, 1, 2)); err == nil {
		t.Error("a leaf of company 2 was proved by company 1")
	}
}
