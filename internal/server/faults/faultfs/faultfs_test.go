package faultfs

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"reflect"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lni/vfs"
)

// failureLog records the calls of Options.Failed.
type failureLog struct {
	mu  sync.Mutex
	all []string
}

func (l *failureLog) record(op, path string, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.all = append(l.all, fmt.Sprintf("%s %s: %v", op, filepath.Base(path), errors.Is(err, syscall.ENOSPC)))
}

func (l *failureLog) take() []string {
	l.mu.Lock()
	defer l.mu.Unlock()
	all := l.all
	l.all = nil
	return all
}

func write(t *testing.T, f vfs.FS, path, text string) vfs.File {
	t.Helper()
	file, err := f.Create(path)
	if err == nil {
		_, err = file.Write([]byte(text))
	}
	if err != nil {
		t.Fatal(err)
	}
	return file
}

func read(t *testing.T, f vfs.FS, path string) string {
	t.Helper()
	file, err := f.Open(path)
	if err != nil {
		t.Fatal(err)
	}
	b, err := io.ReadAll(file)
	if err := errors.Join(err, file.Close()); err != nil {
		t.Fatal(err)
	}
	return string(b)
}

// FAULTFS1: every operation that needs space fails with ENOSPC and is reported. The others work, and all work after healing.
func TestFullDisk(t *testing.T) {
	dir := t.TempDir()
	var s Switch
	var l failureLog
	f := Wrap(vfs.Default, Options{Disk: &s, Failed: l.record})
	a := write(t, f, filepath.Join(dir, "a"), "before")
	needSpace := []struct {
		name   string
		do     func() error
		report string
	}{
		{"create", func() error { return closeOpened(f.Create(filepath.Join(dir, "b"))) }, "create b: true"},
		{"write", func() error { return errOfIO(a.Write([]byte(" after"))) }, "write a: true"},
		{"overwrite", func() error { return errOfIO(a.WriteAt([]byte("B"), 0)) }, "write a: true"},
		{"link", func() error { return f.Link(filepath.Join(dir, "a"), filepath.Join(dir, "c")) }, "link c: true"},
		{"directory", func() error { return f.MkdirAll(filepath.Join(dir, "d", "e"), 0o700) }, "make e: true"},
		{"reuse", func() error { return closeOpened(f.ReuseForWrite(filepath.Join(dir, "b"), filepath.Join(dir, "g"))) }, "create g: true"},
	}
	s.Set(true, 0)
	for _, c := range needSpace {
		if err := c.do(); !errors.Is(err, syscall.ENOSPC) || !errors.Is(err, ErrFull) {
			t.Errorf("%s on a full disk: %v", c.name, err)
		}
		if got := l.take(); !reflect.DeepEqual(got, []string{c.report}) {
			t.Errorf("%s reported %q, want %q", c.name, got, c.report)
		}
	}
	if err := errors.Join(a.Sync(), f.MkdirAll(dir, 0o700), f.Rename(filepath.Join(dir, "a"), filepath.Join(dir, "h"))); err != nil {
		t.Error(err)
	}
	if got := read(t, f, filepath.Join(dir, "h")); got != "before" {
		t.Errorf("a full disk wrote, the file is %q", got)
	}
	if err := f.Rename(filepath.Join(dir, "h"), filepath.Join(dir, "a")); err != nil {
		t.Error(err)
	}
	if names, err := f.List(dir); err != nil || len(names) != 1 {
		t.Errorf("a full disk created %q, %v", names, err)
	}
	s.Set(false, 0)
	for _, c := range needSpace {
		if err := c.do(); err != nil {
			t.Errorf("%s after the disk was healed: %v", c.name, err)
		}
	}
	if err := errors.Join(a.Close(), f.Remove(filepath.Join(dir, "c")), f.RemoveAll(filepath.Join(dir, "d"))); err != nil {
		t.Error(err)
	}
	if got := read(t, f, filepath.Join(dir, "a")); got != "Before after" {
		t.Errorf("the file is %q", got)
	}
	if got := l.take(); got != nil {
		t.Errorf("unexpected reports: %q", got)
	}
}

func closeOpened(f vfs.File, err error) error {
	if err == nil {
		err = f.Close()
	}
	return err
}

func errOfIO(_ int, err error) error { return err }

// FAULTFS2: a sync waits for the configured delay, or until the delay is cleared. No other operation waits.
func TestSlowDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var s Switch
		f := Wrap(vfs.NewMem(), Options{Disk: &s})
		a := write(t, f, "a", "x")
		took := func(do func() error) time.Duration {
			begin := time.Now()
			if err := do(); err != nil {
				t.Error(err)
			}
			return time.Since(begin)
		}
		if d := took(a.Sync); d != 0 {
			t.Errorf("a sync of a healthy disk took %s", d)
		}
		s.Set(false, time.Hour)
		if d := took(a.Sync); d != time.Hour {
			t.Errorf("a sync of a slow disk took %s", d)
		}
		if d := took(func() error { return errOfIO(a.Write([]byte("y"))) }); d != 0 {
			t.Errorf("a write to a slow disk took %s", d)
		}
		times := make(chan time.Duration, 3)
		for range cap(times) {
			go func() { times <- took(a.Sync) }()
		}
		time.Sleep(time.Minute)
		synctest.Wait()
		s.Set(true, 0)
		for range cap(times) {
			if d := <-times; d != time.Minute {
				t.Errorf("a sync took %s on a disk that was slow for a minute", d)
			}
		}
	})
}

// failingFS fails every operation with an error other than ENOSPC.
type failingFS struct{ vfs.FS }

func (failingFS) fail(path string) error {
	return &fs.PathError{Op: "open", Path: path, Err: syscall.EROFS}
}
func (r failingFS) Create(path string) (vfs.File, error)                    { return nil, r.fail(path) }
func (r failingFS) OpenDir(path string) (vfs.File, error)                   { return nil, r.fail(path) }
func (r failingFS) OpenForAppend(path string) (vfs.File, error)             { return nil, r.fail(path) }
func (r failingFS) ReuseForWrite(_, path string) (vfs.File, error)          { return nil, r.fail(path) }
func (r failingFS) Open(path string, _ ...vfs.OpenOption) (vfs.File, error) { return nil, r.fail(path) }
func (r failingFS) Link(_, path string) error                               { return r.fail(path) }
func (r failingFS) Rename(_, path string) error                             { return r.fail(path) }
func (r failingFS) Remove(path string) error                                { return r.fail(path) }
func (r failingFS) RemoveAll(path string) error                             { return r.fail(path) }
func (r failingFS) MkdirAll(path string, _ os.FileMode) error               { return r.fail(path) }
func (r failingFS) List(path string) ([]string, error)                      { return nil, r.fail(path) }
func (r failingFS) Stat(path string) (os.FileInfo, error)                   { return nil, r.fail(path) }

// failingFile is a file whose disk failed after it was opened.
type failingFile struct{ vfs.File }

func (failingFile) Write([]byte) (int, error)          { return 0, syscall.EIO }
func (failingFile) WriteAt([]byte, int64) (int, error) { return 0, syscall.EIO }
func (failingFile) Read([]byte) (int, error)           { return 0, syscall.EIO }
func (failingFile) ReadAt([]byte, int64) (int, error)  { return 0, syscall.EIO }
func (failingFile) Sync() error                        { return syscall.EIO }
func (failingFile) Close() error                       { return syscall.EIO }

// FAULTFS3: a real failure is reported and returned unchanged. Errors such as "not found" are not reported.
func TestFailuresAreReported(t *testing.T) {
	var l failureLog
	f := Wrap(failingFS{vfs.NewMem()}, Options{Failed: l.record})
	b := &file{failingFile{}, f.(*filesystem), "b"}
	for _, c := range []struct {
		report string
		want   error
		err    error
	}{
		{"create a: false", syscall.EROFS, closeOpened(f.Create("a"))},
		{"open a: false", syscall.EROFS, closeOpened(f.Open("a"))},
		{"open a: false", syscall.EROFS, closeOpened(f.OpenDir("a"))},
		{"open a: false", syscall.EROFS, closeOpened(f.OpenForAppend("a"))},
		{"create a: false", syscall.EROFS, closeOpened(f.ReuseForWrite("b", "a"))},
		{"link a: false", syscall.EROFS, f.Link("b", "a")},
		{"rename a: false", syscall.EROFS, f.Rename("b", "a")},
		{"remove a: false", syscall.EROFS, f.Remove("a")},
		{"remove a: false", syscall.EROFS, f.RemoveAll("a")},
		{"make a: false", syscall.EROFS, f.MkdirAll("a", 0o700)},
		{"list a: false", syscall.EROFS, errOfList(f.List("a"))},
		{"stat a: false", syscall.EROFS, errOfStat(f.Stat("a"))},
		{"write b: false", syscall.EIO, errOfIO(b.Write(nil))},
		{"write b: false", syscall.EIO, errOfIO(b.WriteAt(nil, 0))},
		{"read b: false", syscall.EIO, errOfIO(b.Read(nil))},
		{"read b: false", syscall.EIO, errOfIO(b.ReadAt(nil, 0))},
		{"sync b: false", syscall.EIO, b.Sync()},
		{"close b: false", syscall.EIO, b.Close()},
	} {
		if !errors.Is(c.err, c.want) {
			t.Errorf("%s: %v, want %v", c.report, c.err, c.want)
		}
		if len(l.all) == 0 || l.all[0] != c.report {
			t.Fatalf("reported %q, want %q next", l.all, c.report)
		}
		l.all = l.all[1:]
	}
	if got := l.take(); len(got) != 0 {
		t.Errorf("unexpected reports: %q", got)
	}

	for _, inner := range []vfs.FS{vfs.Default, vfs.NewMem()} {
		f := Wrap(inner, Options{Failed: l.record})
		dir := t.TempDir()
		if err := f.MkdirAll(dir, 0o700); err != nil && inner == vfs.Default {
			t.Fatal(err)
		}
		if inner != vfs.Default {
			dir = ""
		}
		a := write(t, f, filepath.Join(dir, "a"), "x")
		r, err := f.Open(filepath.Join(dir, "a"))
		if err != nil {
			t.Fatal(err)
		}
		l.take()
		_, missing := f.Open(filepath.Join(dir, "none"))
		_, gone := f.Stat(filepath.Join(dir, "none"))
		exists := f.Link(filepath.Join(dir, "a"), filepath.Join(dir, "a"))
		_, end := r.ReadAt(make([]byte, 9), 1)
		for i, err := range []error{missing, gone, exists, end, errors.Join(a.Close(), r.Close())} {
			if (err == nil) != (i == 4) {
				t.Errorf("result %d is %v", i, err)
			}
		}
		if got := l.take(); got != nil {
			t.Errorf("unexpected reports: %q", got)
		}
	}
}

func errOfList(_ []string, err error) error    { return err }
func errOfStat(_ os.FileInfo, err error) error { return err }

// Set may be called while the disk is in use.
func TestSwitchConcurrentUse(t *testing.T) {
	var s Switch
	f := Wrap(vfs.NewMem(), Options{Disk: &s})
	var tasks sync.WaitGroup
	for i := range 4 {
		tasks.Go(func() {
			for range 500 {
				if file, err := f.Create(fmt.Sprint(i)); err == nil {
					_, _ = file.Write([]byte("x"))
					_ = file.Sync()
					_ = file.Close()
				}
				s.Set(i%2 == 0, time.Duration(i))
			}
		})
	}
	tasks.Wait()
	s.Set(false, 0)
	if err := closeOpened(f.Create("end")); err != nil {
		t.Error(err)
	}
	var none *Switch
	if err := errors.Join(none.BeforeWrite(1), none.BeforeSync()); err != nil {
		t.Error(err)
	}
}
