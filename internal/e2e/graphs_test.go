//go:build long

package e2e

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

// Pictures follow the cluster: those of --graph and of graph --follow show a death, and an allocation, while the shell goes on.
func TestPicturesFollow(t *testing.T) {
	t.Parallel()
	l := start(t, "-n", "3", "--graph", "heap.dot", "--graph", "cluster=cluster.dot")
	has := func(file, word string) {
		t.Helper()
		deadline := time.Now().Add(time.Minute) // a busy machine is slow
		for {
			text, err := os.ReadFile(filepath.Join(l.dir, file))
			if err == nil && strings.Contains(string(text), word) {
				return
			}
			if time.Now().After(deadline) {
				t.Fatalf("%s lacks %q: %v\n%s", file, word, err, text)
			}
			time.Sleep(20 * time.Millisecond)
		}
	}
	if a := l.do("graph elections.dot elections --follow"); !a.OK {
		t.Fatal(a.Error)
	}
	has("heap.dot", "no allocations")
	a := l.do("m 100")
	has("heap.dot", "block_"+a.Address)
	has("cluster.dot", "node 0 alive")
	if a := l.do("kill 0"); !a.OK {
		t.Fatal(a.Error)
	}
	has("cluster.dot", "node 0 dead")
	has("heap.dot", "0 (dead)")
	has("elections.dot", "without a leader")
	l.do("f %s", a.Address)
	has("heap.dot", "no allocations")
}
