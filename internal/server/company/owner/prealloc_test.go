package owner

import (
	"bytes"
	"encoding/binary"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"dmalloc/internal/server/company/owner/tanlog"
	"dmalloc/internal/testing/slow"
)

// A kill leaves preallocated space in the log, and a power failure may also leave a torn write in that space. The node restarts
// with every acknowledged write, and removes both.
func TestStartTruncatesPreallocatedSpace(t *testing.T) {
	slow.Skip(t)
	t.Parallel()
	_, killed, next := dataDirImages(t)
	for _, unfinished := range []bool{false, true} {
		dir := t.TempDir()
		if err := killed.save(dir); err != nil {
			t.Fatal(err)
		}
		kept, err := tanlog.Check(filepath.Join(dir, "raft"))
		if err != nil {
			t.Fatal(err)
		}
		if len(kept.Preallocated) == 0 {
			t.Skip("this file system writes logs through the page cache: there is no room")
		}
		room := kept.Preallocated[0]
		if unfinished {
			writeTornRecord(t, room)
		}
		image := readTree(t, dir)
		if n, err := startFrom(t, image); err != nil || n != next {
			t.Errorf("unfinished %v: it starts with %d of %d numbers, %v", unfinished, n, next, err)
		}
		cfg := singleNodeConfig(dir)
		h, _, _, err := openSingleNode(cfg)
		if err != nil {
			t.Fatal(err)
		}
		after, err := os.ReadFile(room.File)
		h.Close()
		if before := image[strings.TrimPrefix(room.File, dir)]; err == nil && string(after) != before[:room.End] {
			t.Errorf("unfinished %v: of %d bytes before %d are left, want %d", unfinished, len(before), len(after), room.End)
		}
	}
}

// writeTornRecord writes a record into a log's preallocated space, but leaves out one sector in the middle.
func writeTornRecord(t *testing.T, room tanlog.Preallocated) {
	t.Helper()
	f, err := os.OpenFile(room.File, os.O_RDWR, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	body := make([]byte, 2000)
	rnd := rand.New(rand.NewPCG(1, 1))
	for i := range body {
		body[i] = byte(rnd.Uint32())
	}
	chunk := binary.LittleEndian.AppendUint32(nil, 1)
	chunk = binary.LittleEndian.AppendUint16(chunk, uint16(len(body)))
	chunk = append(append(chunk, 1), body...)
	const sector = 512
	lost := (room.End/sector + 2) * sector
	copy(chunk[lost-room.End:], bytes.Repeat(tanlog.FillPattern(), sector/len(tanlog.FillPattern())))
	if _, err := f.WriteAt(chunk, room.End); err != nil {
		t.Fatal(err)
	}
}

// sizeRecorder is a disk that records the size of a file at every sync.
type sizeRecorder struct {
	path  string
	sizes []int64
}

func (*sizeRecorder) BeforeWrite(int) error { return nil }

func (n *sizeRecorder) BeforeSync() error {
	info, err := os.Stat(n.path)
	if err == nil {
		n.sizes = append(n.sizes, info.Size())
	}
	return err
}

// The truncation of a log must survive a power failure. Dragonboat relies on the log ending there, so a torn write that
// reappeared would be reported as corruption.
func TestLogTruncationIsSynced(t *testing.T) {
	path := filepath.Join(t.TempDir(), "000001.log")
	if err := os.WriteFile(path, make([]byte, 100), 0o600); err != nil {
		t.Fatal(err)
	}
	disk := &sizeRecorder{path: path}
	if err := newDiskGuard(Config{Dir: filepath.Dir(path), Disk: disk}).truncateLogs([]tanlog.Preallocated{{File: path, End: 40}}); err != nil {
		t.Fatal(err)
	}
	if len(disk.sizes) != 1 || disk.sizes[0] != 40 {
		t.Errorf("it is cut to 40 bytes; what was synced had %v", disk.sizes)
	}
}
