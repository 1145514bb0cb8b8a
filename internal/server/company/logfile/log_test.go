package logfile

import (
	"bytes"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"sync"
	"syscall"
	"testing"

	"github.com/lni/vfs"
	"golang.org/x/sys/unix"
	"pgregory.net/rapid"

	"dmalloc/internal/testing/slow"
)

func isLog(path string) bool { return filepath.Ext(path) == ".log" }

// fillPattern is Options.FillPattern in these tests.
const fillPattern = "room for the log"

// spyDisk is a logDisk that counts operations, and can fail direct writes.
type spyDisk struct {
	diskFile
	direct, cached, syncs, extended, preallocated int
	refuse                                        func(more int) error // returns the error for a direct write
}

func (w *spyDisk) WriteDirect(p, more []byte, at int64, sync bool) error {
	if w.refuse != nil {
		if err := w.refuse(len(more)); err != nil {
			return &os.PathError{Op: "write", Path: w.Name(), Err: err}
		}
	}
	w.direct++
	w.preallocated += len(more)
	if info, err := w.diskFile.Stat(); err == nil && info.Size() < at+int64(len(p)) {
		w.extended++
	}
	return w.diskFile.WriteDirect(p, more, at, sync)
}

func (w *spyDisk) WriteAt(p []byte, at int64) (int, error) {
	w.cached++
	return w.diskFile.WriteAt(p, at)
}

func (w *spyDisk) Datasync() error {
	w.syncs++
	return w.diskFile.Datasync()
}

// createLog creates a log on a spyDisk.
func createLog(t interface{ Fatal(...any) }, fsys vfs.FS, path string) (vfs.File, *spyDisk) {
	f, err := fsys.Create(path)
	if err != nil {
		t.Fatal(err)
	}
	l := f.(*logFile)
	w := &spyDisk{diskFile: l.disk.(diskFile)}
	l.disk = w
	return f, w
}

const logBlock = 32 << 10 // Dragonboat's log splits its records at multiples of this offset

// LOGFILE1: however a log is written, reads by name, reads by handle, its size and the closed file all match the appended bytes.
func TestReadersSeeExactlyTheAppendedBytes(t *testing.T) {
	slow.Skip(t)
	dir := t.TempDir()
	some := make([]byte, 6<<20)
	for i := range some {
		some[i] = byte(i>>16 ^ i>>8 ^ i)
	}
	direct, cached := 0, 0
	rapid.Check(t, func(t *rapid.T) {
		fsys := Wrap(vfs.Default, Options{Log: isLog, FillPattern: []byte(fillPattern)})
		path := filepath.Join(dir, "a.log")
		f, w := createLog(t, fsys, path)
		defer func() { _ = os.Remove(path) }()
		var want []byte
		add := func(n int) {
			p := some[len(want)%97:][:n]
			if m, err := f.Write(p); m != n || err != nil {
				t.Fatal(m, err)
			}
			want = append(want, p...)
		}
		switch refuse := rapid.SampledFrom([]error{nil, nil, nil, unix.EINVAL, unix.EOPNOTSUPP, unix.ENOSYS}).Draw(t, "refuse"); {
		case refuse != nil:
			after := rapid.IntRange(0, 3).Draw(t, "after")
			w.refuse = func(int) error {
				if after--; after < 0 {
					return refuse
				}
				return nil
			}
		}
		for range rapid.IntRange(1, 12).Draw(t, "steps") {
			switch rapid.SampledFrom([]string{"record", "record", "record", "small", "small", "large", "sync", "sync", "open", "size", "at", "seek"}).Draw(t, "step") {
			case "small":
				add(rapid.IntRange(0, 5000).Draw(t, "bytes"))
			case "record": // as Dragonboat writes one: the rest of a block, whole blocks, and the remainder
				n := rapid.SampledFrom([]int{1, 40, sector, smallBuffer, logBlock - 1, logBlock, 3*logBlock + 5, mediumBuffer, 20 * logBlock, largeBuffer + 9, 2*largeBuffer + 3*logBlock}).Draw(t, "bytes")
				for n > 0 {
					part := min(n, logBlock-len(want)%logBlock)
					add(part)
					n -= part
				}
			case "large": // in one write, as another program might
				add(rapid.IntRange(0, 5<<20).Draw(t, "bytes"))
			case "sync":
				if err := f.Sync(); err != nil {
					t.Fatal(err)
				}
			case "open":
				if got := readAll(t, fsys, path); !bytes.Equal(got, want) {
					t.Fatalf("the file has %d bytes, want %d, or others", len(got), len(want))
				}
			case "size":
				for _, stat := range []func() (os.FileInfo, error){f.Stat, func() (os.FileInfo, error) { return fsys.Stat(path) }} {
					if info, err := stat(); err != nil || info.Size() != int64(len(want)) {
						t.Fatalf("size %v, %v, want %d", info, err, len(want))
					}
				}
			case "at":
				if n := len(want); n > 0 && rapid.Bool().Draw(t, "really") { // this turns the log into an ordinary file
					b := []byte{0}
					if _, err := f.WriteAt([]byte{7}, int64(n-1)); err != nil {
						t.Fatal(err)
					}
					want[n-1] = 7
					if _, err := f.ReadAt(b, int64(n-1)); err != nil || b[0] != 7 {
						t.Fatal("what was written is not read")
					}
				}
			case "seek":
				if at, err := f.Seek(0, 1); err != nil || at != int64(len(want)) {
					t.Fatal(at, err)
				}
			}
		}
		if err := f.Close(); err != nil {
			t.Fatal(err)
		}
		direct += w.direct
		cached += w.cached
		if got, err := os.ReadFile(path); err != nil || !bytes.Equal(got, want) {
			t.Fatalf("the closed file has %d bytes, want %d, or others: %v", len(got), len(want), err)
		}
	})
	if t.Logf("%d direct writes, %d through the page cache", direct, cached); cached == 0 {
		t.Error("no write went through the page cache")
	}
}

func readAll(t *rapid.T, fsys vfs.FS, path string) []byte {
	f, err := fsys.Open(path)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	var b bytes.Buffer
	if _, err := b.ReadFrom(f); err != nil {
		t.Fatal(err)
	}
	return b.Bytes()
}

// A reader of an open log stops at the log's end, also after a seek.
func TestReaderDoesNotSeePreallocatedSpace(t *testing.T) {
	path := filepath.Join(t.TempDir(), "a.log")
	fsys := Wrap(vfs.Default, Options{Log: isLog, FillPattern: []byte(fillPattern)})
	f, _ := createLog(t, fsys, path)
	defer f.Close()
	if _, err := f.Write(make([]byte, 5000)); err != nil {
		t.Fatal(err)
	}
	r, err := fsys.Open(path)
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	if whole, err := os.ReadFile(path); err == nil && len(whole) == 5000 {
		t.Skip("this file system writes through the page cache, so nothing is preallocated")
	}
	if info, err := r.Stat(); err != nil || info.Size() != 5000 {
		t.Errorf("size %d, %v", info.Size(), err)
	}
	p := make([]byte, 100)
	for _, c := range []struct {
		name string
		do   func() (int, error)
		n    int
		err  error
	}{
		{"across the end", func() (int, error) { return r.ReadAt(p, 4950) }, 50, io.EOF},
		{"up to the end", func() (int, error) { return r.ReadAt(p, 4900) }, 100, nil},
		{"past the end", func() (int, error) { return r.ReadAt(p, 5000) }, 0, io.EOF},
		{"seek past the end", func() (int, error) { n, err := r.Seek(10, io.SeekEnd); return int(n), err }, 5010, nil},
		{"read there", func() (int, error) { return r.Read(p) }, 0, io.EOF},
		{"seek back", func() (int, error) { n, err := r.Seek(-60, io.SeekCurrent); return int(n), err }, 4950, nil},
		{"read the rest", func() (int, error) { return r.Read(p) }, 50, nil},
		{"and on", func() (int, error) { return r.Read(p) }, 0, io.EOF},
		{"nothing", func() (int, error) { return r.Read(nil) }, 0, nil},
		{"before the file", func() (int, error) { n, err := r.Seek(-1, io.SeekStart); return int(n), err }, 0, os.ErrInvalid},
	} {
		if n, err := c.do(); n != c.n || err != c.err {
			t.Errorf("%s: %d, %v, want %d, %v", c.name, n, err, c.n, c.err)
		}
	}
}

// Each small synced append costs one disk write, which seldom changes the file's length.
func TestSmallSyncedAppends(t *testing.T) {
	slow.Skip(t)
	path := filepath.Join(t.TempDir(), "a.log")
	f, w := createLog(t, Wrap(vfs.Default, Options{Log: isLog, FillPattern: []byte(fillPattern)}), path)
	defer f.Close()
	const n = 2000
	for range n {
		if _, err := f.Write(make([]byte, 700)); err != nil {
			t.Fatal(err)
		}
		if err := f.Sync(); err != nil {
			t.Fatal(err)
		}
		if w.cached > 0 {
			t.Skip("this file system writes through the page cache")
		}
	}
	if w.direct != n || w.syncs > 1 || w.extended > n/100 {
		t.Errorf("%d appends: %d writes, %d of them made the file longer, %d syncs", n, w.direct, w.extended, w.syncs)
	}
	before := *w
	for range 3 {
		if err := f.Sync(); err != nil {
			t.Fatal(err)
		}
	}
	if w.direct != before.direct || w.syncs != before.syncs {
		t.Error("a sync of nothing reached the disk")
	}
	info, err := os.Stat(path)
	if err != nil || info.Size() > 2*700*n+2*minPrealloc || int64(w.preallocated) > info.Size() {
		t.Errorf("%d bytes take %d, of which %d were preallocated, which is out of proportion (%v)", 700*n, info.Size(), w.preallocated, err)
	}
}

// A large append does not preallocate. A small one succeeds without preallocation if the disk is too full for it.
func TestPreallocationIsOptional(t *testing.T) {
	for name, c := range map[string]struct {
		size int
		err  error
		want error
	}{
		"large":   {size: maxPreallocatingWrite + 1},
		"full":    {size: 100, err: syscall.ENOSPC},
		"quota":   {size: 100, err: syscall.EDQUOT},
		"broken":  {size: 100, err: syscall.EIO, want: syscall.EIO},
		"healthy": {size: 100},
	} {
		path := filepath.Join(t.TempDir(), "a.log")
		f, w := createLog(t, Wrap(vfs.Default, Options{Log: isLog, FillPattern: []byte(fillPattern)}), path)
		asked := 0
		w.refuse = func(more int) error {
			if asked += more; more > 0 {
				return c.err
			}
			return nil
		}
		_, err := f.Write(make([]byte, c.size))
		if err == nil {
			err = f.Sync()
		}
		if w.cached > 0 {
			_ = f.Close()
			t.Skip("without direct I/O, a log preallocates no space")
		}
		if !isErr(err, c.want) {
			t.Errorf("%s: %v, want %v", name, err, c.want)
		}
		if (asked > 0) != (c.size <= maxPreallocatingWrite) {
			t.Errorf("%s: %d bytes of preallocation were requested", name, asked)
		}
		if err := f.Close(); !isErr(err, c.want) {
			t.Errorf("%s: close: %v", name, err)
		}
		if info, err := os.Stat(path); c.want == nil && (err != nil || info.Size() != int64(c.size)) {
			t.Errorf("%s: the closed file has %d bytes, %v", name, info.Size(), err)
		}
	}
}

// Sync, Open and Stat can run during appends. Readers see the appended data, and never the fill pattern.
func TestLogIsReadWhileItIsWritten(t *testing.T) {
	slow.Skip(t)
	path := filepath.Join(t.TempDir(), "a.log")
	fsys := Wrap(vfs.Default, Options{Log: isLog, FillPattern: []byte(fillPattern)})
	f, _ := createLog(t, fsys, path)
	const n, size = 600, 333
	var tasks sync.WaitGroup
	stop := make(chan struct{})
	for i := range 3 {
		tasks.Go(func() {
			for {
				select {
				case <-stop:
					return
				default:
				}
				var err error
				switch i {
				case 0:
					err = f.Sync()
				case 1:
					_, err = fsys.Stat(path)
				case 2:
					var r vfs.File
					if r, err = fsys.Open(path); err == nil {
						var b bytes.Buffer
						_, err = b.ReadFrom(r)
						for at, c := range b.Bytes() {
							if c != byte(at/size) {
								err = fmt.Errorf("byte %d of %d is %d", at, b.Len(), c)
								break
							}
						}
						_ = r.Close()
					}
				}
				if err != nil {
					t.Error(err)
					return
				}
			}
		})
	}
	for i := range n {
		if _, err := f.Write(bytes.Repeat([]byte{byte(i)}, size)); err != nil {
			t.Fatal(err)
		}
		if i%3 == 0 {
			if err := f.Sync(); err != nil {
				t.Fatal(err)
			}
		}
	}
	close(stop)
	tasks.Wait()
	if err := f.Close(); err != nil {
		t.Fatal(err)
	}
	got, err := os.ReadFile(path)
	if err != nil || len(got) != n*size {
		t.Fatalf("%d bytes, %v", len(got), err)
	}
	for i, c := range got {
		if c != byte(i/size) {
			t.Fatalf("byte %d is %d", i, c)
		}
	}
}

// A buffered write that cannot be flushed fails the sync and all later operations (LOGFILE3).
func TestOnlyLogsAreBuffered(t *testing.T) {
	dir := t.TempDir()
	fsys := Wrap(vfs.Default, Options{Log: isLog})
	for name, log := range map[string]bool{"a.log": true, "a.index": false} {
		f, err := fsys.Create(filepath.Join(dir, name))
		if err != nil {
			t.Fatal(err)
		}
		if _, is := f.(*logFile); is != log {
			t.Errorf("%s is a log: %v", name, is)
		}
		_ = f.Close()
	}
	readOnly, err := os.Open(filepath.Join(dir, "a.log"))
	if err != nil {
		t.Fatal(err)
	}
	f := newLogFile(diskFile{readOnly}, newFiller(nil))
	if _, err := f.Write(make([]byte, logBlock)); err != nil {
		t.Errorf("a buffered write failed: %v", err)
	}
	if err := f.Sync(); err == nil {
		t.Error("a sync of what cannot be written succeeded")
	}
	if _, err := f.Write(make([]byte, 100)); err == nil {
		t.Error("a write that cannot be done succeeded")
	}
	_ = f.Close()
}

// An index or manifest must not become durable before the log data that it refers to. Dragonboat's log writes both without
// syncing the last state first.
func TestLogIsSyncedBeforeItsIndex(t *testing.T) {
	dir, other := t.TempDir(), t.TempDir()
	fsys := Wrap(vfs.Default, Options{Log: isLog})
	log, _ := createLog(t, fsys, filepath.Join(dir, "1.log"))
	elsewhere, _ := createLog(t, fsys, filepath.Join(other, "1.log"))
	sibling, err := fsys.Create(filepath.Join(dir, "1.index.tmp"))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _, _, _ = log.Close(), elsewhere.Close(), sibling.Close() })
	for _, f := range []vfs.File{log, elsewhere} {
		if _, err := f.Write(make([]byte, 100)); err != nil {
			t.Fatal(err)
		}
	}
	if err := sibling.Sync(); err != nil {
		t.Fatal(err)
	}
	if l := log.(*logFile); l.written != 100 || l.unsynced {
		t.Errorf("an index is synced, and of its log %d bytes are written, synced: %v", l.written, !l.unsynced)
	}
	if elsewhere.(*logFile).written > 0 {
		t.Error("another log was synced, too")
	}
}

// LOGFILE3: a flush on behalf of a reader can fail. The writer must get that error too, or its sync would claim that lost data is
// durable.
func TestLogFailureIsSticky(t *testing.T) {
	path := filepath.Join(t.TempDir(), "a.log")
	fsys := Wrap(vfs.Default, Options{Log: isLog})
	f, w := createLog(t, fsys, path)
	defer f.Close()
	good := w.diskFile
	readOnly, err := os.Open(path)
	if err != nil {
		t.Fatal(err)
	}
	defer readOnly.Close()
	w.diskFile = diskFile{readOnly}
	if _, err := f.Write(make([]byte, logBlock)); err != nil {
		t.Fatalf("a buffered write failed: %v", err)
	}
	if _, err := fsys.Open(path); err == nil {
		t.Error("a log is opened that cannot be written")
	}
	w.diskFile = good // as if the disk had free space again
	if _, err := f.Write(make([]byte, 100)); err == nil {
		t.Error("a write succeeded after data was lost")
	}
	if err := f.Sync(); err == nil {
		t.Error("a sync succeeded after data was lost")
	}
}
