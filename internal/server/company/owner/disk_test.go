package owner

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/lni/dragonboat/v4"
	"github.com/lni/vfs"

	"dmalloc/internal/server/faults/faultfs"
	"dmalloc/message"
)

// When the disk fills up, the node reports one line and acknowledges no more writes (OWNER5).
func TestFullDiskEndsTheNode(t *testing.T) {
	dir := t.TempDir()
	var disk faultfs.Switch
	cfg := singleNodeConfig(dir)
	failed := make(chan error, 16)
	cfg.Disk, cfg.Failed = &disk, func(err error) { failed <- err }
	h, r, _, err := openSingleNode(cfg)
	if err != nil {
		t.Fatal(err)
	}
	awaitCaughtUp(t, r)
	for seq := range uint64(20) {
		if code := propose(r, seq, 100); code != message.Done {
			t.Fatalf("write %d: %s", seq, code)
		}
	}
	disk.Set(true, 0)
	var late sync.WaitGroup
	for seq := range uint64(8) {
		late.Go(func() {
			if code := propose(r, 100+seq, 100); code == message.Done {
				t.Errorf("write %d on a full disk was acknowledged", 100+seq)
			}
		})
	}
	err = <-failed
	late.Wait()
	if code := propose(r, 200, 1); code != message.NotLeader {
		t.Errorf("a write after the failure: %s", code)
	}
	h.Close()
	if len(failed) > 0 {
		t.Errorf("told again: %v", <-failed)
	}
	checkDiskError(t, err, dir, syscall.ENOSPC, "is full")

	if _, _, _, err := openSingleNode(cfg); err == nil {
		t.Error("it starts on a disk that is still full")
	} else {
		checkDiskError(t, err, dir, syscall.ENOSPC, "is full")
	}
}

func checkDiskError(t *testing.T, err error, dir string, cause error, what string) {
	t.Helper()
	if !errors.Is(err, cause) || message.CodeOf(err) != message.Unavailable {
		t.Errorf("%v is a %s", err, message.CodeOf(err))
	}
	checkDiskLine(t, err.Error(), dir, what)
}

func checkDiskLine(t *testing.T, text, dir, what string) {
	t.Helper()
	if strings.ContainsAny(text, "\n") || !strings.Contains(text, "the disk of node 0 (directory "+dir+") "+what+"; ") || !strings.Contains(text, "run `revive 0`") {
		t.Errorf("the error does not name the disk, what is wrong and what to do: %+q", text)
	}
}

// Without the diskGuard, a full disk makes Dragonboat panic in one of its own goroutines. If this test fails, Dragonboat has
// learned to return an error, and the guard can be removed.
func TestDragonboatPanicsOnFullDisk(t *testing.T) {
	if dir := os.Getenv("DMALLOC_FULL_DISK"); dir != "" {
		var disk faultfs.Switch
		cfg := singleNodeConfig(dir)
		cfg.Disk = &disk // cfg.Failed is nil, so the failure reaches Dragonboat
		_, r, _, err := openSingleNode(cfg)
		if err != nil {
			t.Fatal(err)
		}
		awaitCaughtUp(t, r)
		disk.Set(true, 0)
		propose(r, 1, 100)
		<-time.After(30 * time.Second) // another goroutine panics, possibly after the write was refused
		return
	}
	cmd := exec.Command(os.Args[0], "-test.run", "^TestDragonboatPanicsOnFullDisk$", "-test.timeout", "60s")
	cmd.Env = append(os.Environ(), "DMALLOC_FULL_DISK="+t.TempDir())
	out, err := cmd.CombinedOutput()
	if err == nil || !strings.Contains(string(out), "no space left on device") || !strings.Contains(string(out), "\ngoroutine ") {
		t.Errorf("%v: %s", err, out)
	}
	t.Logf("%d lines of panic", strings.Count(string(out), "\n"))
}

// readOnly is a file system that refuses to create files.
type readOnly struct{ vfs.FS }

func (readOnly) Create(path string) (vfs.File, error) {
	return nil, &fs.PathError{Op: "open", Path: path, Err: syscall.EROFS}
}

func TestReadOnlyDirectoryIsNamedAtTheStart(t *testing.T) {
	files := vfs.NewStrictMem()
	cfg := singleNodeConfig("/node")
	cfg.Files = files
	h, r, _, err := openSingleNode(cfg)
	if err != nil {
		t.Fatal(err)
	}
	awaitCaughtUp(t, r)
	h.Close()
	cfg.Files = readOnly{files}
	_, err = Open(cfg)
	if err == nil {
		t.Fatal("it starts")
	}
	checkDiskError(t, err, "/node", syscall.EROFS, "is not writable")
	if !strings.Contains(err.Error(), "failed to create probe") {
		t.Error(err)
	}
}

// OWNER6: a start syncs the data and the directory entries that a killed process left unsynced.
func TestStartSyncsWhatItReads(t *testing.T) {
	log := "/node/raft/host/00c0ffee/tandb/node-1-1/000002.log"
	synced := tree{log: "synced"}
	for dir := filepath.Dir(log); dir != "/"; dir = filepath.Dir(dir) {
		synced[dir+"/"] = ""
	}
	written := tree{log: "synced, and not", filepath.Dir(log) + "/000002.index": "new"}
	for p, b := range synced {
		if p != log {
			written[p] = b
		}
	}
	cfg := singleNodeConfig("/node")
	for _, start := range []bool{false, true} {
		files := afterKill(t, written, synced)
		if cfg.Files = files; start {
			if err := newDiskGuard(cfg).prepare("/node/raft"); err != nil {
				t.Fatal(err)
			}
		}
		read, kept := files.crash(func() {})
		want := synced
		if start {
			want = written
		}
		if !maps.Equal(read, written) || !maps.Equal(kept, want) {
			t.Errorf("after a start %v: read %v, kept %v; want %v, %v", start, read, kept, written, want)
		}
	}
}

// A start removes the leftovers of a first start that created no replica, but never any trace of a replica.
func TestAbortedFirstStartIsRemoved(t *testing.T) {
	for name, want := range map[string]bool{
		"raft/dragonboat.ds":                                       true,
		"raft/host/00c0ffee/tandb/LOCK":                            true,
		"raft/node-7/00c0ffee/tandb/bootstrap/LOCK":                true, // a host may have any name
		"raft/host/00c0ffee/tandb/bootstrap/BOOTSTRAP-1-1":         false,
		"raft/host/00c0ffee/tandb/node-1-1/000001.log":             false,
		"raft/host/00c0ffee/snapshot-part-1/snapshot-1-1/anything": false,
	} {
		files := newCrashFS()
		cfg := singleNodeConfig("/node")
		cfg.Files = files
		content := tree{"/node/" + name: "half"}
		for dir := filepath.Dir("/node/" + name); dir != "/"; dir = filepath.Dir(dir) {
			content[dir+"/"] = ""
		}
		files.put(t, content)
		if err := newDiskGuard(cfg).prepare("/node/raft"); err != nil {
			t.Error(err)
		}
		if _, there := files.tree()["/node/"+name]; there == want {
			t.Errorf("%s is still there: %v", name, there)
		}
	}
}

// Writes that were acknowledged before the disk filled up are still there once space has been freed.
func TestFullDiskLosesNoAcknowledgedWrite(t *testing.T) {
	var disk faultfs.Switch
	files := newCrashFS()
	cfg := singleNodeConfig("/node")
	failed := make(chan error, 1)
	cfg.Files, cfg.Disk, cfg.Failed = files, &disk, func(err error) { failed <- err }
	h, r, _, err := openSingleNode(cfg)
	if err != nil {
		t.Fatal(err)
	}
	awaitCaughtUp(t, r)
	w := &crashNode{t: t, acked: map[uint64]bool{}}
	for ; w.next < 50; w.next++ {
		disk.Set(w.next >= 40, 0)
		if propose(r, w.next, 100) == message.Done {
			w.acked[w.next] = true
		}
	}
	checkDiskError(t, <-failed, "/node", syscall.ENOSPC, "is full")
	if len(w.acked) != 40 {
		t.Errorf("%d writes were acknowledged, 40 before the disk was full", len(w.acked))
	}
	written, synced := files.crash(h.Close)
	disk.Set(false, 0)
	cfg.Files = afterKill(t, written, synced)
	h, r, state, err := openSingleNode(cfg)
	if err != nil {
		t.Fatal(err)
	}
	awaitCaughtUp(t, r)
	r.View(func(Machine) { w.check(state.seqs) })
	if code := propose(r, w.next, 100); code != message.Done {
		t.Errorf("a write with room again: %s", code)
	}
	h.Close()
}

var diskCauses = []struct {
	err error
	is  string
}{{syscall.EIO, "failed"}, {syscall.ENOSPC, "is full"}, {syscall.EROFS, "is not writable"}}

// childResult is what a child process reported.
type childResult struct {
	dir  string
	end  string // the failure that ended it early, if any
	left int    // how many more writes and syncs would have succeeded
}

// runChild runs a node in a child process whose disk fails after n writes and syncs, and checks the files that it leaves.
func runChild(t *testing.T, n int, cause error) (l childResult) {
	t.Helper()
	l.dir = t.TempDir()
	number := 0
	if cause != nil {
		number = int(cause.(syscall.Errno))
	}
	cmd := exec.Command(os.Args[0], "-test.run", "^TestDiskFailsAnywhere$", "-test.timeout", "60s")
	cmd.Env = append(os.Environ(), "DMALLOC_DISK_FAILS="+l.dir, fmt.Sprintf("DMALLOC_DISK_LEFT=%d %d", n, number))
	out, err := cmd.CombinedOutput()
	if err != nil || strings.Contains(string(out), "panic") {
		t.Fatalf("the disk fails after %d: %v: %.3000s", n, err, out)
	}
	w := &crashNode{t: t, acked: map[uint64]bool{}, next: childWrites}
	for line := range strings.Lines(string(out)) {
		line = strings.TrimSpace(line)
		if seq, ok := strings.CutPrefix(line, "done "); ok {
			var n uint64
			fmt.Sscan(seq, &n)
			w.acked[n] = true
		}
		if text, ok := strings.CutPrefix(line, "left "); ok {
			fmt.Sscan(text, &l.left)
		}
		if text, ok := strings.CutPrefix(line, "end "); ok {
			if l.end != "" {
				t.Errorf("told twice: %s; %s", l.end, text)
			}
			l.end = text
		}
	}
	if l.end == "" && len(w.acked) != childWrites {
		t.Errorf("only %d writes were acknowledged, and nothing is said: %.3000s", len(w.acked), out)
	}
	h, r, state, err := openSingleNode(singleNodeConfig(l.dir))
	if err != nil {
		t.Fatalf("the disk, which failed after %d, works again, and the node does not start: %v", n, err)
	}
	awaitCaughtUp(t, r)
	r.View(func(Machine) { w.check(state.seqs) })
	h.Close()
	return l
}

const childWrites = 6

// childMain is the body of the process that runChild starts.
func childMain(dir string) {
	disk := &failingDisk{}
	var left, cause int
	fmt.Sscan(os.Getenv("DMALLOC_DISK_LEFT"), &left, &cause)
	disk.left.Store(int64(left))
	disk.err = syscall.Errno(cause)
	cfg := singleNodeConfig(dir)
	failed := make(chan error, 16)
	cfg.Disk, cfg.Failed = disk, func(err error) { failed <- err }
	h, r, _, err := openSingleNode(cfg)
	if err == nil {
		childWorkload(h, r, failed)
		h.Close()
	} else if len(failed) == 0 {
		failed <- err
	}
	for len(failed) > 0 {
		fmt.Printf("end %v\n", <-failed)
	}
	fmt.Printf("left %d\n", disk.left.Load())
}

func childWorkload(h *Host, r *Replica, failed chan error) {
	for !r.Leads() && len(failed) == 0 {
		time.Sleep(time.Millisecond)
	}
	for seq := range uint64(childWrites) {
		if propose(r, seq, 100) == message.Done {
			fmt.Printf("done %d\n", seq)
		}
		if seq != childWrites/2 {
			continue
		}
		if s, err := h.nh.RequestSnapshot(1, dragonboat.SnapshotOption{}, h.scheduler.timeout(time.Second)); err == nil {
			select {
			case <-s.ResultC():
			case err := <-failed:
				failed <- err
			}
		}
	}
}

// failingDisk fails permanently after a number of writes and syncs.
type failingDisk struct {
	left atomic.Int64
	err  error
}

func (f *failingDisk) BeforeWrite(int) error { return f.BeforeSync() }

func (f *failingDisk) BeforeSync() error {
	if f.left.Add(-1) < 0 {
		return f.err
	}
	return nil
}
