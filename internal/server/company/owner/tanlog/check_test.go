package tanlog

import (
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"

	"dmalloc/internal/testing/slow"
	"dmalloc/message"
)

// Check accepts a node's files through a series of clean shutdowns, kills and snapshots.
func TestUnalteredFilesPass(t *testing.T) {
	slow.Skip(t)
	synctest.Test(t, func(t *testing.T) {
		rnd := newRand(1)
		dir := filepath.Join(t.TempDir(), "node")
		if r := mustCheck(t, dir); r.Files != 0 {
			t.Fatalf("no directory has %v", r)
		}
		s := openSingleHost(t, dir)
		s.writeMany(rnd, 60)
		s.snapshot()
		s.writeMany(rnd, 20)
		s.close()
		mustCheck(t, dir)

		for range 3 {
			s = openSingleHost(t, dir)
			s.writeMany(rnd, 20)
			s.snapshot()
			s.writeMany(rnd, 5)
			want := s.count()
			crash := dir + "-crash"
			crashImage(t, dir, crash)
			s.close()
			r := mustCheck(t, dir)
			if r.Logs != 1 || r.Bytes == 0 || len(r.Torn) != 0 {
				t.Fatalf("read %v", r)
			}
			mustCheck(t, crash)
			copyDir(t, crash, dir)
			s = openSingleHost(t, dir)
			if got := s.count(); got != want {
				t.Fatalf("%d of %d entries are left", got, want)
			}
			s.close()
			mustCheck(t, dir)
		}
	})
}

// These faults can be detected only by comparing files with each other (TANLOG4).
func TestMissingFilesAreRefused(t *testing.T) {
	base := filepath.Join(t.TempDir(), "node")
	s := openSingleHost(t, base)
	rnd := newRand(2)
	s.writeMany(rnd, 20)
	s.snapshot()
	s.writeMany(rnd, 10)
	s.close()
	s = openSingleHost(t, base)
	s.writeMany(rnd, 10)
	s.close()
	mustCheck(t, base)
	work := base + "-work"
	node := filepath.Dir(lastMatch(t, base, "CURRENT"))
	rel, _ := filepath.Rel(base, node)
	files := listDatabase(fileNames(t, node))
	if len(files.logs) < 2 || len(files.indexes) != len(files.logs) {
		t.Fatalf("two runs left %+v", files)
	}
	first, last := files.logs[0], files.logs[len(files.logs)-1]
	remove := func(name string) func(string) error {
		return func(node string) error { return os.Remove(filepath.Join(node, name)) }
	}
	for _, c := range []struct {
		what  string
		alter func(node string) error
		file  string
	}{
		{"CURRENT", remove("CURRENT"), "CURRENT"},
		{"manifest", remove(manifestName(files.manifests[0])), "MANIFEST-"},
		{"first log", remove(logName(first)), logName(first)},
		{"last log", remove(logName(last)), logName(last)},
		{"first index", remove(indexName(first)), indexName(first)},
		{"bootstrap", func(n string) error { return os.RemoveAll(filepath.Join(n, "..", "bootstrap")) }, "BOOTSTRAP-1-1"},
		{"replica's log", os.RemoveAll, "node-1-1"},
		{"snapshot", func(n string) error { return os.RemoveAll(snapshotOf(t, n)) }, "snapshot-0"},
		{"snapshot's file", func(n string) error { return os.Remove(lastMatch(t, snapshotOf(t, n), "*.gbsnap")) }, "snapshot-0"},
		{"indexed log cut where a record ends", func(n string) error { return dropLastRecords(filepath.Join(n, logName(last)), 2) }, logName(last)},
		{"manifest cut where a record ends", func(n string) error { return dropLastRecords(lastMatch(t, n, "MANIFEST-*"), 1) }, "MANIFEST-"},
		{"index cut where a record ends", func(n string) error { return dropLastRecords(filepath.Join(n, indexName(last)), 1) }, indexName(last)},
		{"log of another file", func(n string) error {
			return os.Rename(filepath.Join(n, logName(first)), filepath.Join(n, logName(last)))
		}, logName(last)},
	} {
		t.Run(c.what, func(t *testing.T) {
			copyDir(t, base, work)
			if err := c.alter(filepath.Join(work, rel)); err != nil {
				t.Fatal(err)
			}
			_, err := Check(work)
			var d *DamageError
			if !errors.As(err, &d) || !strings.Contains(d.File, c.file) {
				t.Fatalf("%v", err)
			}
		})
	}
}

// snapshotOf returns the directory of the newest snapshot of the replica whose log directory is node.
func snapshotOf(t *testing.T, node string) string {
	return filepath.Dir(lastMatch(t, filepath.Join(node, "..", ".."), "*.gbsnap"))
}

func fileNames(t *testing.T, dir string) []string {
	t.Helper()
	var all []string
	for _, f := range filesOf(t, dir) {
		all = append(all, filepath.Base(f))
	}
	return all
}

// recordEnds returns the end offset of each record in a file.
func recordEnds(path string) ([]int64, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	var all []int64
	s := &scanner{r: f, each: func(_, end int64, _ []byte) error {
		all = append(all, end)
		return nil
	}}
	_, err = s.scan()
	return all, err
}

// dropLastRecords truncates the last n records of a file. In a log, every second record may be empty, and no index refers to
// those.
func dropLastRecords(path string, n int) error {
	all, err := recordEnds(path)
	if err != nil || len(all) <= n {
		return errors.Join(err, errors.New("no record to drop"))
	}
	return os.Truncate(path, all[len(all)-1-n])
}

func TestDamageSaysWhatToDo(t *testing.T) {
	err := error(&DamageError{"kept/000003.log", 4711, "record checksum mismatch"})
	for _, part := range []string{"kept/000003.log", "offset 4711", "checksum", "will not start", "files were left unchanged", "revive ID --wipe"} {
		if !strings.Contains(err.Error(), part) {
			t.Errorf("%q lacks %q", err, part)
		}
	}
	if message.CodeOf(err) != message.Corrupt || !errors.Is(err, &message.Error{Code: message.Corrupt}) {
		t.Errorf("%v has class %v", err, message.CodeOf(err))
	}
	if err := fileError("x", io.ErrClosedPipe); message.CodeOf(err) != message.Unavailable {
		t.Errorf("%v has class %v", err, message.CodeOf(err))
	}
}
