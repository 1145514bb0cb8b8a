package logfile

import (
	"bytes"
	"fmt"
	"path/filepath"
	"sync"
	"syscall"
	"testing"

	"github.com/lni/vfs"
)

// Concurrent logs share pooled buffers, but never while a buffer holds data.
func TestLogsShareNoMemoryInUse(t *testing.T) {
	fsys := Wrap(vfs.Default, Options{Log: isLog, FillPattern: []byte(fillPattern)})
	dir := t.TempDir()
	const rounds, part = 60, mediumBuffer - smallBuffer // the first part needs a medium buffer, and the second a large one
	var all sync.WaitGroup
	for i := range 8 {
		path := filepath.Join(dir, fmt.Sprint(i, ".log"))
		f, _ := createLog(t, fsys, path)
		all.Go(func() {
			defer f.Close()
			l := f.(*logFile)
			p := bytes.Repeat([]byte{byte(i + 1)}, part)
			for range rounds {
				for range 2 {
					if _, err := f.Write(p); err != nil {
						t.Error(err)
						return
					}
				}
				l.mu.Lock()
				foreign := len(l.buffer) - bytes.Count(l.buffer, p[:1])
				l.mu.Unlock()
				if foreign > 0 {
					t.Errorf("%d buffered bytes of log %d belong to another log", foreign, i)
				}
				if err := f.Sync(); err != nil {
					t.Error(err)
					return
				}
			}
		})
	}
	all.Wait()
}

// A partial write continues after the bytes that were written.
func TestRemainingAfter(t *testing.T) {
	p, more := []byte("abc"), []byte("defg")
	for n, want := range []string{"abc defg", "bc defg", "c defg", "defg ", "efg ", "fg ", "g ", " "} {
		left, then := remainingAfter(p, more, n)
		if got := fmt.Sprintf("%s %s", left, then); got != want {
			t.Errorf("%d bytes are written: left is %q, want %q", n, got, want)
		}
	}
	if left, then := remainingAfter(p, nil, 1); string(left) != "bc" || then != nil {
		t.Errorf("left is %q, %q", left, then)
	}
}

// A closed log is unregistered. A sibling file's Sync that races with the Close does not fail.
func TestClosedLogIsForgotten(t *testing.T) {
	dir := t.TempDir()
	fsys := Wrap(vfs.Default, Options{Log: isLog})
	log, _ := createLog(t, fsys, filepath.Join(dir, "1.log"))
	if err := log.Close(); err != nil {
		t.Fatal(err)
	}
	logs := &fsys.(*filesystem).logs
	logs.Range(func(name, _ any) bool {
		t.Errorf("%s is still known", name)
		return true
	})
	logs.Store(filepath.Join(dir, "1.log"), log)
	sibling, err := fsys.Create(filepath.Join(dir, "1.index"))
	if err != nil {
		t.Fatal(err)
	}
	defer sibling.Close()
	if err := sibling.Sync(); err != nil {
		t.Error(err)
	}
}

// A log's disk usage is proportional to its data, and Close frees the unused space.
func TestReserve(t *testing.T) {
	path := filepath.Join(t.TempDir(), "a.log")
	f, _ := createLog(t, Wrap(vfs.Default, Options{Log: isLog}), path)
	takes := func() int64 {
		var st syscall.Stat_t
		check(t, syscall.Stat(path, &st))
		return st.Blocks * 512
	}
	var holds int64
	for _, size := range []int64{100, 100 << 10, 2 << 20, 2 << 20} {
		_, err := f.Write(make([]byte, size))
		check(t, err, f.Sync())
		if holds += size; takes() > 2*holds+64<<10 {
			t.Errorf("%d bytes take %d", holds, takes())
		}
	}
	if check(t, f.Close()); takes() > holds+64<<10 {
		t.Errorf("closed, %d bytes take %d", holds, takes())
	}
}
