package translog

import (
	"crypto/sha256"
	"testing"

	"dmalloc/message"
)

// The cost of a receipt while an owner applies an entry.
func BenchmarkLeaf(b *testing.B) {
	b.ReportAllocs()
	var e Edge
	l := Leaf{Origin: Origin{cluster, 1, 0}, Op: message.WRITE, Address: 0x500000001000, Size: 11, Data: sha256.Sum256([]byte("hello world"))}
	var text []byte
	for b.Loop() {
		l.Entry++
		text = l.AppendText(text[:0])
		e.Append(HashOf(text))
	}
}
