package owner

import (
	"bytes"
	"errors"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/lni/dragonboat/v4"

	"dmalloc/internal/server/company/owner/tanlog"
	"dmalloc/message"
)

// readTree reads a directory of the OS file system.
func readTree(t testing.TB, dir string) tree {
	t.Helper()
	all := tree{}
	err := filepath.WalkDir(dir, func(p string, d fs.DirEntry, err error) error {
		if err != nil || p == dir {
			return err
		}
		at := strings.TrimPrefix(p, dir)
		if d.IsDir() {
			all[at+"/"] = ""
			return nil
		}
		b, err := os.ReadFile(p)
		all[at] = string(b)
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return all
}

// fileKind classifies one of Dragonboat's files by its name.
func fileKind(path string) string {
	name := filepath.Base(path)
	if ext := filepath.Ext(name); ext == ".log" || ext == ".index" || ext == ".gbsnap" {
		return ext
	}
	name, _, _ = strings.Cut(name, "-")
	return name
}

// fileKinds lists the kinds of a replica's files, except for LOCK, which is empty.
var fileKinds = []string{".log", ".index", "MANIFEST", "CURRENT", "BOOTSTRAP", ".gbsnap", "snapshot.metadata", "NODEHOST.ID", "dragonboat.ds"}

// dataDirImages returns the files of a node that has taken a snapshot, both after a clean shutdown and after a kill. Both images
// hold the writes with sequence numbers below next.
func dataDirImages(t *testing.T) (ended, killed tree, next uint64) {
	t.Helper()
	dir := t.TempDir()
	cfg := singleNodeConfig(dir)
	for life := range 2 {
		h, r, _, err := openSingleNode(cfg)
		if err != nil {
			t.Fatal(err)
		}
		awaitCaughtUp(t, r)
		for ; next < uint64(40*(life+1)); next++ {
			if code := propose(r, next, 200); code != message.Done {
				t.Fatalf("write %d: %s", next, code)
			}
			if next == 20 {
				s, err := h.nh.RequestSnapshot(1, dragonboat.SnapshotOption{OverrideCompactionOverhead: true, CompactionOverhead: 5}, h.scheduler.timeout(10*time.Second))
				if err != nil {
					t.Fatal(err)
				}
				<-s.ResultC()
			}
		}
		if life == 1 {
			killed = readTree(t, dir) // a company with one owner writes nothing more once it has replied
		}
		h.Close()
	}
	return readTree(t, dir), killed, next
}

var alterations = []struct {
	name string
	of   func(rnd *rand.Rand, round int, content string) string
}{
	{"a flipped bit", func(rnd *rand.Rand, _ int, content string) string {
		b := []byte(content)
		b[rnd.IntN(len(b))] ^= 1 << rnd.IntN(8)
		return string(b)
	}},
	{"a zeroed part", func(rnd *rand.Rand, _ int, content string) string {
		b := []byte(content)
		at := rnd.IntN(len(b))
		clear(b[at:min(len(b), at+1+rnd.IntN(64))])
		return string(b)
	}},
	{"a cut", func(rnd *rand.Rand, round int, content string) string {
		if round == 0 {
			return ""
		}
		return content[:rnd.IntN(len(content))]
	}},
}

func isDamage(err error) bool {
	var d *tanlog.DamageError
	return errors.As(err, &d)
}

// startFrom starts a node from an image and returns how many writes it has. It checks that they are the first ones, in order.
func startFrom(t *testing.T, image tree) (uint64, error) {
	t.Helper()
	dir, err := os.MkdirTemp(t.TempDir(), "")
	if err != nil {
		t.Fatal(err)
	}
	defer os.RemoveAll(dir)
	if err := image.save(dir); err != nil {
		t.Fatal(err)
	}
	h, r, state, err := openSingleNode(singleNodeConfig(dir))
	if err != nil {
		if after := readTree(t, dir); isDamage(err) && !sameFiles(image, after) {
			t.Errorf("the files that are refused were changed: %v", err)
		}
		return 0, err
	}
	defer h.Close()
	awaitCaughtUp(t, r)
	var n uint64
	r.View(func(Machine) {
		for _, seq := range state.seqs {
			if seq != n {
				t.Errorf("number %d is served where %d was written", seq, n)
			}
			n++
		}
	})
	return n, nil
}

func sameFiles(a, b tree) bool {
	x, y := a.paths(), b.paths()
	return slices.Equal(x, y) && !slices.ContainsFunc(x, func(p string) bool { return !bytes.Equal([]byte(a[p]), []byte(b[p])) })
}
