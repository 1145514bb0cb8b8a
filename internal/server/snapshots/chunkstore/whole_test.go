package chunkstore

import (
	"errors"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"dmalloc/internal/core/snapshots/image"
	"dmalloc/internal/testing/slow"
	"dmalloc/message"
)

// closedStore returns the files of a store with the labels "a" and "b", and the roots of those. An old store is as older releases
// wrote it, without a sync count.
func closedStore(t *testing.T, old bool) (*vfs.MemFS, []image.Name) {
	files := vfs.NewCrashableMem()
	s := open(t, files)
	roots := []image.Name{commitPages(t, s, "a", 1), commitPages(t, s, "b", 2)}
	if old {
		succeed(t, dbOf(s.db).Delete([]byte{keySyncCount}, pebble.NoSync))
		succeed(t, dbOf(s.db).Flush())
	}
	succeed(t, s.Close())
	if old {
		succeed(t, removeSyncCount(files, "store"))
	}
	return files, roots
}

func clone(files *vfs.MemFS) *vfs.MemFS {
	return files.CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: 100, RNG: rand.New(rand.NewPCG(1, 1))})
}

// newest returns the path of the last file in dir whose name has a prefix.
func newest(t *testing.T, files vfs.FS, dir, prefix string) string {
	t.Helper()
	names, err := files.List(dir)
	succeed(t, err)
	return files.PathJoin(dir, slices.Max(slices.DeleteFunc(names, func(name string) bool { return !strings.HasPrefix(name, prefix) })))
}

func contentOf(t *testing.T, files vfs.FS, path string) []byte {
	t.Helper()
	content, err := readFile(files, path)
	succeed(t, err)
	return content
}

func rewrite(t *testing.T, files vfs.FS, path string, content []byte) {
	t.Helper()
	f, err := files.Create(path, vfs.WriteCategoryUnspecified)
	succeed(t, err)
	_, err = f.Write(slices.Clone(content))
	succeed(t, errors.Join(err, f.Close()))
}

func flipAt(t *testing.T, files vfs.FS, path string, at int) {
	t.Helper()
	content := contentOf(t, files, path)
	content[at] ^= 1
	rewrite(t, files, path, content)
}

// wantNoLoss opens a store, and checks that it or its remains have the labels of closedStore. It reports whether it was set aside.
func wantNoLoss(t *testing.T, files vfs.FS, roots []image.Name, damage string) (wasSetAside bool) {
	t.Helper()
	s := open(t, files)
	defer s.Close()
	var source interface {
		image.Source
		Labels() ([]Label, error)
	} = s

	dirs := findSetAside(files, "/store")
	if len(dirs) > 0 {
		remains, err := openRemains(files, dirs[0])
		succeed(t, err)
		defer remains.Close()
		source = remains
	}
	labels, err := source.Labels()
	if err != nil || len(labels) != len(roots) {
		t.Fatalf("%s: %d of %d labels are left: %v", damage, len(labels), len(roots), err)
	}
	if err := image.Copy(image.NewMemStore(), source, labels[1].Roots[0]); err != nil || labels[1].Roots[0] != roots[1] {
		t.Fatalf("%s: the last label has lost its chunks: %v", damage, err)
	}
	return len(dirs) > 0
}

// DATABASE1: Pebble takes most of this damage for the end of its manifest.
func TestDamagedManifestLosesNothing(t *testing.T) {
	for _, old := range []bool{false, true} {
		whole, roots := closedStore(t, old)
		path := newest(t, whole, "store", "MANIFEST-")
		content := contentOf(t, whole, path)

		const stride = 37
		for at := 0; at < len(content); at += stride {
			files := clone(whole)
			flipAt(t, files, path, at)
			wantNoLoss(t, files, roots, fmt.Sprintf("old %t, flipped byte %d", old, at))

			files = clone(whole)
			rewrite(t, files, path, content[:at])
			wantNoLoss(t, files, roots, fmt.Sprintf("old %t, cut at byte %d", old, at))
		}
	}
}

// Only the sync count can tell this from a crash. An old store gets one at its first opening.
func TestManifestWithoutItsLastRecordIsNoticed(t *testing.T) {
	files, roots := closedStore(t, true)
	s := open(t, files)
	path := newest(t, files, "store", "MANIFEST-")
	earlier := contentOf(t, files, path)
	roots = append(roots, commitPages(t, s, "c", 3))
	succeed(t, s.Close())

	rewrite(t, files, path, earlier)
	if !wantNoLoss(t, files, roots, "an earlier manifest") {
		t.Error("the store was not set aside")
	}
}

// DATABASE1 and DATABASE2
func TestMissingOrDamagedSmallFileLosesNothing(t *testing.T) {
	for _, old := range []bool{false, true} {
		whole, roots := closedStore(t, old)
		if wantNoLoss(t, clone(whole), roots, "no damage") {
			t.Errorf("old %t: a whole store was set aside", old)
		}

		for _, marker := range []string{"marker.manifest", "marker.format-version"} {
			files := clone(whole)
			succeed(t, files.Remove(newest(t, files, "store", marker)))
			if !wantNoLoss(t, files, roots, "no "+marker) {
				t.Errorf("old %t: a store without %s was not set aside", old, marker)
			}
		}

		files := clone(whole)
		options := newest(t, files, "store", "OPTIONS-")
		flipAt(t, files, options, strings.Index(string(contentOf(t, files, options)), "Bytewise"))
		if !wantNoLoss(t, files, roots, "damaged options") {
			t.Errorf("old %t: a store with damaged options was not set aside", old)
		}
	}
}

func TestDamagedSyncCountIsWrittenAgain(t *testing.T) {
	files, roots := closedStore(t, false)
	const path = "store" + syncCountSuffix
	want := contentOf(t, files, path)
	flipAt(t, files, path, 0)
	if wantNoLoss(t, files, roots, "a damaged count") || !slices.Equal(contentOf(t, files, path), want) {
		t.Error("the store was set aside, or its count was not restored")
	}
}

// DATABASE3: an older release may have lost power while it appended to the manifest.
func TestTornManifestOfAnOldStoreIsNoDamage(t *testing.T) {
	whole, roots := closedStore(t, true)
	path := newest(t, whole, "store", "MANIFEST-")
	content := contentOf(t, whole, path)

	toSector := sectorBytes - len(content)%sectorBytes
	for name, tail := range map[string][]byte{
		"zeros":                make([]byte, 60),
		"the start of a write": slices.Repeat([]byte{1}, toSector),
	} {
		files := clone(whole)
		rewrite(t, files, path, append(slices.Clone(content), tail...))
		if wantNoLoss(t, files, roots, name) {
			t.Errorf("a store whose manifest ends with %s was set aside", name)
		}
	}
}

// DATABASE2
func TestErrorThatSaysNothingAboutTheFilesIsNoDamage(t *testing.T) {
	files, _ := closedStore(t, false)
	for _, cause := range []error{syscall.ENOSPC, syscall.EACCES, syscall.EMFILE} {
		for _, part := range []string{"MANIFEST-", tableSuffix, syncCountSuffix, packSuffix} {
			failing := errorfs.Wrap(files, errorfs.InjectorFunc(func(op errorfs.Op) error {
				if op.Kind == errorfs.OpOpen && strings.Contains(op.Path, part) {
					return &fs.PathError{Op: "open", Path: op.Path, Err: cause}
				}
				return nil
			}))
			if _, err := Open(Config{Dir: "store", Files: failing}); !errors.Is(err, cause) {
				t.Errorf("%v for %s: Open = %v, want that error", cause, part, err)
			}
		}
	}

	s := open(t, files)
	defer s.Close()
	if _, err := Open(Config{Dir: "store", Files: files}); err == nil || message.CodeOf(err) == message.Corrupt {
		t.Errorf("Open of a locked store = %v, want an error other than Corrupt", err)
	}
	if dirs := findSetAside(files, "/store"); len(dirs) > 0 {
		t.Errorf("the store was set aside as %q", dirs)
	}
}

// A power failure at any write of the replacement leaves the data in the store or in its remains.
func TestPowerCutWhileAStoreIsSetAside(t *testing.T) {
	slow.Skip(t)
	disk, roots := closedStore(t, false)
	succeed(t, disk.Remove(newest(t, disk, "store", "marker.manifest")))
	succeed(t, syncDir(disk, "store"))

	c := &crashRecorder{rng: rand.New(rand.NewPCG(1, 2)), disk: disk}
	for range 4 { // the recorder takes a sample of the writes
		c.disk = clone(disk)
		succeed(t, open(t, errorfs.Wrap(c.disk, errorfs.InjectorFunc(c.beforeOp))).Close())
	}
	for i, crash := range c.images {
		wantNoLoss(t, crash.disk, roots, fmt.Sprint("power cut ", i))
	}
}
