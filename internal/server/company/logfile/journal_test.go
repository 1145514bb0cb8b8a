package logfile

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"sync"
	"syscall"
	"testing"

	"github.com/lni/vfs"
	"pgregory.net/rapid"

	"dmalloc/internal/testing/slow"
)

// lengthPrefixed is a simple Framer. records parses its output, up to the preallocated space.
func lengthPrefixed(b []byte, _ int64, record []byte) []byte {
	return append(binary.LittleEndian.AppendUint32(b, uint32(len(record))), record...)
}

func records(file []byte) (all [][]byte) {
	for len(file) >= 4 && int(binary.LittleEndian.Uint32(file)) <= len(file)-4 {
		n := 4 + binary.LittleEndian.Uint32(file)
		all, file = append(all, file[4:n]), file[n:]
	}
	return all
}

type fataler interface{ Fatal(...any) }

func check(t fataler, errs ...error) {
	if err := errors.Join(errs...); err != nil {
		t.Fatal(err)
	}
}

// newJournalWithLogs creates a journal and the given number of logs in dir.
func newJournalWithLogs(t fataler, dir string, logs int) (*Journal, []vfs.File, []*spyDisk) {
	j, err := NewJournal(filepath.Join(dir, "journal"), lengthPrefixed, []byte(fillPattern), 0)
	check(t, err)
	fsys := Wrap(vfs.Default, Options{Log: isLog, FillPattern: []byte(fillPattern), Journal: j})
	var files []vfs.File
	var disks []*spyDisk
	for i := range logs {
		f, w := createLog(t, fsys, filepath.Join(dir, fmt.Sprint(i, ".log")))
		check(t, f.Sync())
		files, disks = append(files, f), append(disks, w)
	}
	check(t, j.Commit())
	return j, files, disks
}

func appendAll(t fataler, j *Journal, files []vfs.File, sizes ...int) {
	for i, size := range sizes {
		_, err := files[i].Write(bytes.Repeat([]byte{'a' + byte(i)}, size))
		check(t, err, files[i].Sync())
	}
	check(t, j.Commit())
}

// LOGFILE4: short appends share one write. A single or long append bypasses the journal.
func TestLogsShareAWrite(t *testing.T) {
	for _, c := range []struct {
		sizes   []int
		own     []int
		journal uint64
	}{
		{[]int{100, 200, 300}, []int{0, 0, 0}, 1},
		{[]int{100}, []int{1, 0, 0}, 0},
		{[]int{100, maxPiece + 1}, []int{1, 1, 0}, 0},
		{[]int{100, maxPiece + 1, 300}, []int{0, 1, 0}, 1},
	} {
		j, files, disks := newJournalWithLogs(t, t.TempDir(), 3)
		appendAll(t, j, files, c.sizes...)
		own := []int{disks[0].direct + disks[0].cached, disks[1].direct + disks[1].cached, disks[2].direct + disks[2].cached}
		if got := j.Commits().Writes; got != c.journal || !reflect.DeepEqual(own, c.own) {
			t.Errorf("%v: %d writes of the journal, and %v of the logs", c.sizes, got, own)
		}
		check(t, files[0].Close(), files[1].Close(), files[2].Close(), j.Close())
	}
}

// A commit skips the logs of other directories. If it names a directory without logs, it commits all logs.
func TestCommitCoversOnlyNamedDirectories(t *testing.T) {
	dir := t.TempDir()
	j, _, _ := newJournalWithLogs(t, dir, 0)
	fsys := Wrap(vfs.Default, Options{Log: isLog, FillPattern: []byte(fillPattern), Journal: j})
	var logs []*logFile
	for _, name := range []string{"a", "b"} {
		check(t, os.Mkdir(filepath.Join(dir, name), 0o700))
		f, _ := createLog(t, fsys, filepath.Join(dir, name, "1.log"))
		defer f.Close()
		check(t, f.Sync())
		logs = append(logs, f.(*logFile))
	}
	if check(t, j.Commit("a")); logs[0].needsCommit() || !logs[1].needsCommit() {
		t.Error("the commit of a must cover a and only a")
	}
	if check(t, j.Commit("c")); logs[1].needsCommit() {
		t.Error("b is not durable")
	}
	check(t, j.Close())
}

// LOGFILE2 with a journal: after a power failure at any step and a replay, each log has all that was committed.
func TestPowerFailureWithAJournal(t *testing.T) {
	slow.Thorough(t)
	base, runs, replayed, emptied := t.TempDir(), 0, 0, 0
	rapid.Check(t, func(t *rapid.T) {
		runs++
		dir := filepath.Join(base, fmt.Sprint(runs))
		check(t, os.Mkdir(dir, 0o700))
		defer os.RemoveAll(dir)
		var journal *powerDisk
		j := &Journal{path: filepath.Join(dir, "journal"), frame: lengthPrefixed, filler: newFiller([]byte(fillPattern)), maxSize: 100 << 10, logs: map[string][]*logFile{}, dependents: map[*logFile]bool{},
			open: func(f systemFile) logDisk {
				check(t, f.Close())
				journal = &powerDisk{}
				emptied++
				return journal
			}}
		check(t, j.reset())
		emptied--
		const n = 3
		var logs [n]*logFile
		var disks [n]powerDisk
		var want [n][]byte
		var requested, committed [n]int
		for i := range logs {
			logs[i] = newLogFile(&disks[i], j.filler)
			j.add(logs[i], fmt.Sprint(i, ".log"))
		}
		for range rapid.IntRange(1, 60).Draw(t, "rounds") {
			for i, f := range logs {
				size := rapid.SampledFrom([]int{0, 1, 70, 300, 1500, 4096, 9000, maxPiece, maxPiece + 1}).Draw(t, "bytes")
				p := bytes.Repeat([]byte{byte(len(want[i])%250 + 1)}, size)
				_, err := f.Write(p)
				check(t, err)
				if want[i] = append(want[i], p...); size > 0 && rapid.IntRange(0, 4).Draw(t, "sync") < 4 {
					check(t, f.Sync())
					requested[i] = len(want[i])
				}
			}
			if rapid.IntRange(0, 4).Draw(t, "commit") < 4 {
				check(t, j.Commit())
				committed = requested
			}
		}
		for i, f := range logs {
			before := bytes.Clone(disks[i].synced)
			if rapid.Bool().Draw(t, "in a sync of its own") {
				check(t, f.syncNow())
				disks[i].synced = before
			}
			check(t, os.WriteFile(filepath.Join(dir, f.name), disks[i].afterPowerFailure(t), 0o600))
		}
		into := Replay{Dir: dir, Log: isLog}
		for _, record := range records(journal.synced) {
			check(t, into.Record(record))
			replayed++
		}
		check(t, into.Close())
		for i, f := range logs {
			have, err := os.ReadFile(filepath.Join(dir, f.name))
			if err != nil || !bytes.HasPrefix(have, want[i][:committed[i]]) {
				t.Fatalf("log %d: %d bytes were committed, and are not what its file of %d begins with: %v", i, committed[i], len(have), err)
			}
		}
	})
	if replayed == 0 || emptied == 0 {
		t.Errorf("%d records were replayed, and %d journals were emptied", replayed, emptied)
	}
}

// Several goroutines commit at once, and close logs that have data in the journal. After Close, all data is in the logs.
func TestCloseLeavesAnEmptyJournal(t *testing.T) {
	dir := t.TempDir()
	j, files, _ := newJournalWithLogs(t, dir, 4)
	var all sync.WaitGroup
	for _, pair := range [][]vfs.File{files[:2], files[2:]} {
		all.Go(func() {
			for range 50 {
				appendAll(t, j, pair, 1000, 1000)
			}
			check(t, pair[0].Close())
		})
	}
	all.Wait()
	check(t, j.Close())
	if info, err := os.Stat(filepath.Join(dir, "journal")); err != nil || info.Size() != 0 || j.Commits().Writes == 0 {
		t.Errorf("the journal after %+v: %v, %v", j.Commits(), info, err)
	}
	for i := range files {
		if have, err := os.ReadFile(filepath.Join(dir, fmt.Sprint(i, ".log"))); err != nil || !bytes.HasPrefix(have, bytes.Repeat([]byte{'a' + byte(i%2)}, 50_000)) {
			t.Errorf("log %d has %d bytes: %v", i, len(have), err)
		}
	}
	check(t, files[1].Close(), files[3].Close())
}

// LOGFILE3: after a failure nothing is committed any more, and the journal is left for the next start.
func TestFailedJournalIsKept(t *testing.T) {
	dir := t.TempDir()
	j, files, disks := newJournalWithLogs(t, dir, 2)
	if files[0].(*logFile).cached {
		t.Skip("this file system has no direct writes")
	}
	appendAll(t, j, files, 10, 10)
	disks[0].refuse = func(int) error { return syscall.EIO }
	for _, f := range files {
		_, err := f.Write([]byte("more"))
		if err = errors.Join(err, f.Sync(), j.Commit()); !errors.Is(err, syscall.EIO) {
			t.Errorf("a commit ends with %v", err)
		}
	}
	_ = errors.Join(j.Close(), files[0].Close(), files[1].Close())
	if have, err := os.ReadFile(filepath.Join(dir, "journal")); err != nil || len(records(have)) != 1 {
		t.Errorf("the journal has %d bytes: %v", len(have), err)
	}
}

func TestReplayRejectsMismatchedPieces(t *testing.T) {
	dir := t.TempDir()
	check(t, os.WriteFile(filepath.Join(dir, "a.log"), []byte("abc"), 0o600), os.WriteFile(filepath.Join(dir, "other"), nil, 0o600))
	for _, c := range []struct {
		p    Piece
		want error
	}{
		{Piece{"a.log", 3, []byte("d")}, nil},
		{Piece{"deleted.log", 9, []byte("d")}, nil},
		{Piece{"a.log", 5, []byte("f")}, ErrMismatch},
		{Piece{"other", 0, []byte("x")}, ErrMismatch},
		{Piece{"../a.log", 0, []byte("x")}, ErrMismatch},
	} {
		into := Replay{Dir: dir, Log: isLog}
		if err := errors.Join(into.Record(c.p.append(nil)), into.Close()); !isErr(err, c.want) {
			t.Errorf("%+v: %v", c.p, err)
		}
	}
	if have, _ := os.ReadFile(filepath.Join(dir, "a.log")); string(have) != "abcd" {
		t.Errorf("the log has %q", have)
	}
}

func FuzzPieces(f *testing.F) {
	f.Add(Piece{"b.log", 1 << 40, nil}.append(Piece{"raft/a.log", 7, []byte("bytes")}.append(nil)))
	f.Fuzz(func(t *testing.T, record []byte) {
		pieces, ok := parsePieces(record)
		if !ok {
			return
		}
		var again []byte
		for _, p := range pieces {
			again = p.append(again)
		}
		if same, ok := parsePieces(again); !ok || !reflect.DeepEqual(same, pieces) || len(again) > len(record) {
			t.Errorf("%+v came back as %+v", pieces, same)
		}
	})
}
