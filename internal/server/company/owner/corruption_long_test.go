//go:build long

package owner

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
)

// If a file is corrupted while the node is down, the node either detects that before it serves anything, or is unaffected. The
// only exception is a truncated last log file, which looks the same as a crash. The node then serves a prefix of the writes.
func TestAlteredFilesAreNeverServed(t *testing.T) {
	ended, killed, next := dataDirImages(t)
	rnd := rand.New(rand.NewPCG(1, 2))
	const rounds = 4
	var tried, refused, harmless, torn int
	count := map[string]int{}
	for round := range rounds {
		for _, image := range []struct {
			name string
			tree tree
		}{{"ended", ended}, {"killed", killed}} {
			for _, path := range image.tree.paths() {
				for _, alter := range alterations {
					content := image.tree[path]
					if content == "" || !slices.Contains(fileKinds, fileKind(path)) {
						continue
					}
					changed := alter.of(rnd, round, content)
					if changed == content {
						continue
					}
					what := fmt.Sprintf("%s of %s of the %s node", alter.name, path, image.name)
					altered := tree{}
					maps.Copy(altered, image.tree)
					altered[path] = changed
					tried++
					count[fileKind(path)]++
					switch n, err := startFrom(t, altered); {
					case isDamage(err):
						refused++
					case err != nil:
						t.Errorf("%s: it is not said to be damage: %v", what, err)
					case n == next:
						harmless++
					case alter.name == "a cut" && fileKind(path) == ".log" && image.name == "killed" && image.tree[strings.TrimSuffix(path, ".log")+".index"] == "":
						torn++
					default:
						t.Errorf("%s: the node starts with %d of %d numbers", what, n, next)
					}
				}
			}
		}
	}
	t.Logf("%d alterations: %d refused, %d harmless, %d like a crash; by file: %v", tried, refused, harmless, torn, count)
	if tried < 200 {
		t.Errorf("only %d alterations were tried", tried)
	}
	for _, k := range fileKinds {
		if count[k] == 0 {
			t.Errorf("no %s was altered", k)
		}
	}
	if refused < tried/2 {
		t.Errorf("only %d of %d alterations were refused", refused, tried)
	}
}
