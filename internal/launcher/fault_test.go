package launcher

import (
	"bytes"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	"dmalloc/client"
	"dmalloc/message"
)

// injectFault injects a fault, and fails the test on an error.
func injectFault(t *testing.T, l *Launcher, words string, duration time.Duration) client.Fault {
	t.Helper()
	f, err := l.Fault(testContext(t), words, duration)
	if err != nil {
		t.Fatalf("%s: %v", words, err)
	}
	return f
}

// activeFaults returns the descriptions of the active faults.
func activeFaults(t *testing.T, l *Launcher) (all []string) {
	t.Helper()
	list, err := l.Faults(testContext(t))
	if err != nil {
		t.Fatal(err)
	}
	for _, f := range list {
		all = append(all, f.Fault)
	}
	return all
}

func contents(t *testing.T, dir string) map[string][]byte {
	t.Helper()
	all := map[string][]byte{}
	entries, err := os.ReadDir(dir)
	if err != nil {
		t.Fatal(err)
	}
	for _, e := range entries {
		if all[e.Name()], err = os.ReadFile(filepath.Join(dir, e.Name())); err != nil {
			t.Fatal(err)
		}
	}
	return all
}

// The flips depend only on the seed, never repeat a bit, and include one in the first half of the largest file.
func TestChooseFlips(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		var targets []targetFile
		for i, size := range rapid.SliceOfN(rapid.Int64Range(1, 1<<20), 1, 5).Draw(t, "sizes") {
			targets = append(targets, targetFile{strings.Repeat("x", i+1), size})
		}
		seed := rapid.Uint64().Draw(t, "seed")
		got := chooseFlips(targets, seed)
		if !slices.Equal(got, chooseFlips(targets, seed)) {
			t.Fatal("the same seed chose others")
		}
		seen := map[message.Flip]bool{}
		for i, f := range got {
			x := targets[len(f.File)-1]
			if seen[f] || f.Offset < 0 || f.Offset >= x.size || f.Bit < 0 || f.Bit > 7 {
				t.Fatalf("%+v of %+v", f, x)
			}
			seen[f] = true
			if i == 0 && (f.Offset > x.size/2 || slices.ContainsFunc(targets, func(y targetFile) bool { return y.size > x.size })) {
				t.Fatalf("the first is %+v of %+v", f, targets)
			}
		}
	})
}

func TestUsedSize(t *testing.T) {
	path := filepath.Join(t.TempDir(), "log")
	for _, c := range []struct {
		head, zeroes int
	}{{0, 0}, {1, 0}, {0, 1}, {0, 200_000}, {70_000, 0}, {70_000, 70_000}, {1, 65_536}, {65_536, 65_536}} {
		if err := os.WriteFile(path, append(bytes.Repeat([]byte{7}, c.head), make([]byte, c.zeroes)...), 0o600); err != nil {
			t.Fatal(err)
		}
		if n, err := usedSize(path); err != nil || n != int64(c.head) {
			t.Errorf("%+v: %d, %v", c, n, err)
		}
	}
}
