package keytree

import (
	"math/rand/v2"
	"testing"
)

// BenchmarkTree measures the tree alone. BenchmarkKeys in package company measures whole requests.
func BenchmarkTree(b *testing.B) {
	const n = 200_000
	tree, keys := New(0, 0), make([][]byte, n)
	for i, number := range rand.New(rand.NewPCG(1, 2)).Perm(n) {
		keys[i] = userKey(number)
		tree.Put(keys[i], Entry{Version: 1})
	}

	perKey := func(name string, f func(key []byte)) {
		b.Run(name, func(b *testing.B) {
			for i := 0; b.Loop(); i++ {
				f(keys[i%n])
			}
		})
	}
	perKey("find", func(key []byte) { tree.Find(key) })
	perKey("replace", func(key []byte) {
		tree.FindForPut(key)
		tree.Put(key, Entry{Version: 2})
	})
	perKey("delete and insert", func(key []byte) {
		tree.Delete(key)
		tree.Put(key, Entry{Version: 3})
	})
	perKey("scan 100", func(key []byte) {
		left := 100
		tree.Range(key, []byte{0xff}, func([]byte, Entry) bool {
			left--
			return left > 0
		})
	})
}
