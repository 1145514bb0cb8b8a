package powerfs

import (
	"bytes"
	"fmt"
	"io/fs"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"dmalloc/internal/testing/slow"
)

// machine is a tracked directory. Its methods take paths below it and stop the test on an error.
type machine struct {
	t    *testing.T
	dir  string
	disk *Disk
}

func newMachine(t *testing.T) *machine {
	m := &machine{t: t, dir: t.TempDir()}
	m.disk = Watch(m.dir)
	t.Cleanup(m.disk.Close)
	return m
}

func (m *machine) path(name string) string { return filepath.Join(m.dir, name) }

func (m *machine) must(err error) {
	m.t.Helper()
	if err != nil {
		m.t.Fatal(err)
	}
}

func (m *machine) open(name string, flag int) *File {
	m.t.Helper()
	f, err := OpenFile(m.path(name), flag, 0o600)
	m.must(err)
	m.t.Cleanup(func() { _ = f.Close() })
	return f
}

// put writes a file and syncs it, but not its directory.
func (m *machine) put(name, content string) {
	m.t.Helper()
	f := m.open(name, os.O_WRONLY|os.O_CREATE|os.O_TRUNC)
	_, err := f.Write([]byte(content))
	m.must(err)
	m.must(f.Sync())
	m.must(f.Close())
}

func (m *machine) sync(name string)       { m.t.Helper(); m.must(Sync(m.path(name))) }
func (m *machine) rename(from, to string) { m.t.Helper(); m.must(Rename(m.path(from), m.path(to))) }

func (m *machine) fail(seed int) {
	m.t.Helper()
	m.must(m.disk.Fail(0, rand.New(rand.NewPCG(uint64(seed), 1))))
}

// listing prints all files as name=content.
func (m *machine) listing() string {
	var all []string
	m.must(fs.WalkDir(os.DirFS(m.dir), ".", func(name string, e fs.DirEntry, err error) error {
		if err != nil || e.IsDir() {
			return err
		}
		b, err := os.ReadFile(m.path(name))
		all = append(all, name+"="+string(b))
		return err
	}))
	return strings.Join(all, " ")
}

// POWERFS1, POWERFS3: over many seeds, each case leaves exactly the listed states.
func TestPowerFailureOutcomes(t *testing.T) {
	slow.Skip(t)
	for _, c := range []struct {
		name string
		do   func(m *machine)
		want []string
	}{
		{"synced file and name", func(m *machine) { m.put("a", "1"); m.sync(".") }, []string{"a=1"}},
		{"unsynced name", func(m *machine) { m.put("a", "1") }, []string{"", "a=1"}},
		{"unsynced append to a closed file", func(m *machine) {
			m.put("a", "1")
			m.sync(".")
			f := m.open("a", os.O_WRONLY|os.O_APPEND)
			_, err := f.Write([]byte("2"))
			m.must(err)
			m.must(f.Close())
		}, []string{"a=1", "a=12"}},
		{"sync through another handle", func(m *machine) {
			_, err := m.open("a", os.O_WRONLY|os.O_CREATE).Write([]byte("1"))
			m.must(err)
			m.sync("a")
			m.sync(".")
		}, []string{"a=1"}},
		{"replaced without a sync of the directory", func(m *machine) {
			m.put("a", "old")
			m.sync(".")
			m.put("tmp", "new")
			m.rename("tmp", "a")
		}, []string{"a=new", "a=old", "a=old tmp=new"}},
		{"replaced without a sync of the file", func(m *machine) {
			m.put("a", "old")
			_, err := m.open("tmp", os.O_WRONLY|os.O_CREATE).Write([]byte("new"))
			m.must(err)
			m.rename("tmp", "a")
			m.sync(".")
		}, []string{"a=", "a=new"}},
		{"renamed directory with an unsynced name", func(m *machine) {
			m.must(MkdirAll(m.path("tmp"), 0o700))
			m.sync(".")
			m.put("tmp/a", "1")
			m.rename("tmp", "d")
		}, []string{"", "d/a=1", "tmp/a=1"}},
		{"unsynced parent of a directory", func(m *machine) {
			m.must(MkdirAll(m.path("d/e"), 0o700))
			m.put("d/e/a", "1")
			m.sync("d/e")
			m.sync("d")
		}, []string{"", "d/e/a=1"}},
		{"a removal comes after earlier changes", func(m *machine) {
			m.put("a", "1")
			m.sync(".")
			m.put("b", "2")
			m.must(Remove(m.path("a")))
		}, []string{"b=2"}},
		{"path reused without tracking", func(m *machine) {
			_, err := m.open("a", os.O_WRONLY|os.O_CREATE).Write([]byte("1"))
			m.must(err)
			m.sync(".")
			m.must(os.WriteFile(m.path("b"), []byte("other"), 0o600))
			m.must(os.Rename(m.path("b"), m.path("a")))
		}, []string{"a=other"}},
	} {
		t.Run(c.name, func(t *testing.T) {
			seen := map[string]bool{}
			for seed := range 40 {
				m := newMachine(t)
				c.do(m)
				m.fail(seed)
				seen[m.listing()] = true
			}
			if got := slices.Sorted(maps.Keys(seen)); !slices.Equal(got, c.want) {
				t.Errorf("got %q, want %q", got, c.want)
			}
		})
	}
}

// POWERFS1, POWERFS2: after random writes, truncations and syncs, each block is as it was at the last sync or as it is now.
func TestPowerFailureTearsOnlyUnsyncedBlocks(t *testing.T) {
	slow.Skip(t)
	outcomes := map[string]int{}
	for seed := range 150 {
		m, random := newMachine(t), rand.New(rand.NewPCG(uint64(seed), 2))
		f := m.open("a", os.O_RDWR|os.O_CREATE)
		m.sync(".")
		var synced, now []byte
		for step := range 12 {
			at, p := random.IntN(len(now)+1), bytes.Repeat([]byte{byte(step + 1)}, 1+random.IntN(4*blockSize))
			write := func() error { _, err := f.file.WriteAt(p, int64(at)); return err }
			op := random.IntN(8)
			switch op {
			case 0:
				m.must(f.Sync())
				synced = slices.Clone(now)
				continue
			case 1:
				m.must(f.Truncate(int64(at)))
				now, synced = now[:at], synced[:min(at, len(synced))]
				continue
			case 2:
				m.must(f.tracker.WriteSync(int64(at), len(p), write))
			default:
				m.must(f.tracker.WriteAt(int64(at), len(p), write))
			}
			now = append(now, make([]byte, max(0, at+len(p)-len(now)))...)
			if copy(now[at:], p); op == 2 {
				synced = slices.Clone(now)
			}
		}
		m.fail(seed)
		got, err := os.ReadFile(m.path("a"))
		m.must(err)
		if len(got) < len(synced) || len(got) > len(now) || !bytes.Equal(got[len(synced):], now[len(synced):len(got)]) {
			t.Fatalf("seed %d: %d bytes are left of %d synced and %d written, or the appended ones differ", seed, len(got), len(synced), len(now))
		}
		for at := 0; at < len(synced); at += blockSize {
			end := min(at+blockSize, len(synced))
			if !bytes.Equal(got[at:end], synced[at:end]) && !bytes.Equal(got[at:end], now[at:end]) {
				t.Fatalf("seed %d: the block at %d is neither old nor new", seed, at)
			}
		}
		outcomes[fmt.Sprint("old ", bytes.Equal(got, synced), ", new ", bytes.Equal(got, now))]++
	}
	if outcomes["old true, new false"] == 0 || outcomes["old false, new false"] == 0 {
		t.Errorf("want dropped and torn files, got %v", outcomes)
	}
}

// POWERFS4
func TestSynchronousWriteDuringAFailureIsLostAndNeverReturns(t *testing.T) {
	seen := map[string]bool{}
	for seed := range 20 {
		m := newMachine(t)
		m.put("a", "old")
		m.sync(".")
		f := m.open("a", os.O_RDWR)
		m.disk.failing.Store(true)
		written, returned := make(chan struct{}), make(chan struct{})
		go func() { // never ends
			_ = f.tracker.WriteSync(0, 3, func() error { defer close(written); _, err := f.file.WriteAt([]byte("new"), 0); return err })
			close(returned)
		}()
		<-written
		m.fail(seed)
		seen[m.listing()] = true
		select {
		case <-returned:
			t.Fatal("the write returned as if it were durable")
		case <-time.After(time.Millisecond):
		}
	}
	if !seen["a=old"] || !seen["a=new"] || len(seen) != 2 {
		t.Errorf("got %v, want both the old and the new content", seen)
	}
}

// POWERFS5
func TestTrackingIsBounded(t *testing.T) {
	m := newMachine(t)
	m.put("a", strings.Repeat("x", 1<<20))
	f, p := m.open("a", os.O_RDWR), make([]byte, 1<<20)
	for range 2 * maxUndo / len(p) {
		_, err := f.WriteAt(p, 0)
		m.must(err)
		if n := f.tracker.entry.undoBytes; n > maxUndo {
			t.Fatalf("%d bytes of old content are kept", n)
		}
	}
	for i := range maxNameChanges + 10 {
		m.must(m.open(fmt.Sprint(i), os.O_RDWR|os.O_CREATE).Close())
	}
	if n := len(m.disk.entries[m.dir].names); n != maxNameChanges {
		t.Errorf("%d changes of the directory are kept", n)
	}
	if n := testing.AllocsPerRun(10, func() { _ = f.tracker.WriteSync(0, 1, func() error { return nil }) }); n > 0 {
		t.Errorf("a synchronous write allocates %v times", n)
	}
	m.must(f.Close())
	m.sync(".")
	if len(m.disk.entries) != 0 {
		t.Errorf("everything is synced and closed, but %v are still tracked", slices.Collect(maps.Keys(m.disk.entries)))
	}
}
