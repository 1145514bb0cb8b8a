package chunkstore

import (
	"strings"
	"sync/atomic"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"dmalloc/internal/core/snapshots/image"
)

func unpaced(uint64) error { return nil }

func succeed(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// storeWithoutPacks returns a store whose label "a" has lost all of its chunks, and the root of that label.
func storeWithoutPacks(t *testing.T) (*Store, image.Name) {
	files := vfs.NewMem()
	s := open(t, files)
	root := commitPages(t, s, "a", 1)
	numbers := s.packs.numbers()
	succeed(t, s.Close())
	for _, number := range numbers {
		succeed(t, files.Remove(s.packs.path(number)))
	}

	s = open(t, files)
	t.Cleanup(func() { succeed(t, s.Close()) })
	return s, root
}

// CHUNKSTORE1 and CHUNKSTORE6: a draft rewrites lost chunks, and does not count their references twice.
func TestDraftRewritesLostChunks(t *testing.T) {
	s, root := storeWithoutPacks(t)
	if s.Losses() == 0 {
		t.Error("Open found no loss, want one for each missing pack")
	}
	succeed(t, s.Audit(t.Context(), Label{Roots: []image.Name{root}}))
	if !s.Broken(root) {
		t.Error("the root is not broken after an audit, want it broken")
	}

	commitPages(t, s, "b", 1)
	if s.Broken(root) {
		t.Error("the root is broken after it was written again, want it intact")
	}
	checkConsistent(t, s)
}

// CHUNKSTORE6: the children of a lost chunk outlive its label. No label leads to them, but a draft must not share them.
func TestDraftDoesNotShareLeakedChunks(t *testing.T) {
	s, _ := storeWithoutPacks(t)
	_, err := s.Remove("a")
	succeed(t, err)
	succeed(t, s.Scrub(unpaced))

	root := commitPages(t, s, "b", 1)
	if err := image.Copy(image.NewMemStore(), s, root); err != nil {
		t.Errorf("reading the new tree: %v, want success", err)
	}
}

// CHUNKSTORE6: a draft reads what it shares while packs are suspect, and nothing otherwise.
func TestDraftReadsOnlySuspectChunks(t *testing.T) {
	var reads atomic.Int64
	s := open(t, errorfs.Wrap(vfs.NewMem(), errorfs.InjectorFunc(func(op errorfs.Op) error {
		if op.Kind == errorfs.OpFileReadAt && strings.HasSuffix(op.Path, packSuffix) {
			reads.Add(1)
		}
		return nil
	})))
	defer s.Close()
	root := commitPages(t, s, "a", 1)
	readsToShare := func() int64 {
		reads.Store(0)
		succeed(t, s.CheckFiles())
		d := s.Draft()
		if have, err := d.Have(root); !have || err != nil {
			t.Fatalf("Have = %t, %v; want true", have, err)
		}
		succeed(t, d.Abort())
		return reads.Load()
	}

	if n := readsToShare(); n != 0 {
		t.Errorf("sharing a new tree took %d reads, want 0", n)
	}
	s.Distrust()
	if n, want := readsToShare(), int64(checkConsistent(t, s)); n != want {
		t.Errorf("sharing a suspect tree took %d reads, want %d", n, want)
	}
	if n := readsToShare(); n != 0 {
		t.Errorf("sharing it again took %d reads, want 0", n)
	}
	s.Distrust()
	succeed(t, s.Scrub(unpaced))
	if n := readsToShare(); n != 0 || s.NeedsScrub() {
		t.Errorf("after a scrub, sharing it took %d reads and NeedsScrub is %t, want 0 and false", n, s.NeedsScrub())
	}
}
