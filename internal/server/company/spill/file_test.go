//go:build linux

package spill

import (
	"bytes"
	"encoding/binary"
	"math"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"golang.org/x/sys/unix"
	"pgregory.net/rapid"

	"dmalloc/internal/core/company/pagestore"
	"dmalloc/internal/testing/slow"
	"dmalloc/message"
)

func open(t testing.TB, cfg Config) *File {
	t.Helper()
	if cfg.Dir == "" {
		cfg.Dir = t.TempDir()
	}
	f, err := Open(cfg)
	if err != nil {
		t.Fatal(err)
	}
	return f
}

// evict asks the kernel to write all pages to disk and drop them from memory.
func (f *File) evict(t testing.TB) {
	t.Helper()
	all := f.memory[:len(f.blocks)*blockSize]
	if err := unix.Msync(all, unix.MS_SYNC); err != nil {
		t.Fatal(err)
	}
	if err := unix.Madvise(all, unix.MADV_PAGEOUT); err != nil {
		t.Skip(err)
	}
}

// diskUsage returns the disk space that the file uses.
func (f *File) diskUsage(t testing.TB) uint64 {
	t.Helper()
	f.tasks.Wait()
	var s unix.Stat_t
	if err := unix.Fstat(int(f.file.Fd()), &s); err != nil {
		t.Fatal(err)
	}
	return uint64(s.Blocks) * 512
}

// An allocated page has one owner and keeps its contents, in any order of allocations and frees.
func TestPagesKeepTheirContents(t *testing.T) {
	f := open(t, Config{})
	rapid.Check(t, func(t *rapid.T) {
		arenas := []*Arena{f.Arena(), f.Arena(), f.Arena()}
		type allocated struct {
			p    []byte
			mark uint64
		}
		var all []allocated
		mark := uint64(0)
		give := func(i int) {
			o := all[i]
			if binary.LittleEndian.Uint64(o.p) != o.mark || binary.LittleEndian.Uint64(o.p[pageSize-8:]) != o.mark {
				t.Fatalf("a page had %d, and has %d", o.mark, binary.LittleEndian.Uint64(o.p))
			}
			arenas[i%3].Give((*[pageSize]byte)(o.p))
			all[i] = all[len(all)-1]
			all = all[:len(all)-1]
		}
		t.Repeat(map[string]func(*rapid.T){
			"take": func(t *rapid.T) {
				a := rapid.SampledFrom(arenas).Draw(t, "arena")
				for range rapid.IntRange(1, 700).Draw(t, "pages") {
					p := a.Take()
					mark++
					binary.LittleEndian.PutUint64(p, mark)
					binary.LittleEndian.PutUint64(p[pageSize-8:], mark)
					all = append(all, allocated{p, mark})
				}
			},
			"give": func(t *rapid.T) {
				random := rand.New(rand.NewPCG(rapid.Uint64().Draw(t, "seed"), 0))
				for range min(len(all), rapid.IntRange(1, 700).Draw(t, "pages")) {
					give(random.IntN(len(all)))
				}
			},
			"": func(t *rapid.T) {
				if n, _ := f.Use(); n != uint64(len(all))*pageSize {
					t.Fatalf("%d bytes are out, want %d pages", n, len(all))
				}
			},
		})
		for len(all) > 0 {
			give(len(all) - 1)
		}
	})
	f.tasks.Wait()
	if _, disk := f.Use(); f.diskUsage(t)-disk > blockSize || disk > (maxSpare+growBlocks)*blockSize { // the file system adds a little overhead
		t.Errorf("%d bytes are reserved for nothing, and the file takes %d", disk, f.diskUsage(t))
	}
}

// The file is unlinked, and releases disk space that it no longer needs.
func TestShrinks(t *testing.T) {
	slow.Skip(t)
	dir := filepath.Join(t.TempDir(), "made")
	f := open(t, Config{Dir: dir})
	if freeCount, err := os.ReadDir(dir); err != nil || len(freeCount) != 0 {
		t.Errorf("the directory has %v %v", freeCount, err)
	}
	a := f.Arena()
	const blocks = 100
	var all [][]byte
	for range blocks * blockPages {
		p := a.Take()
		p[0] = 1
		all = append(all, p)
	}
	if n := f.diskUsage(t); n < blocks*blockSize || n > (blocks+growBlocks)*blockSize {
		t.Errorf("the file takes %d bytes for %d", n, blocks*blockSize)
	}
	for _, p := range all {
		a.Give((*[pageSize]byte)(p))
	}
	if n := f.diskUsage(t); n > (maxSpare+1)*blockSize {
		t.Errorf("the file takes %d bytes for nothing", n)
	}
	for range blocks * blockPages { // reuses the holes too
		a.Take()[0] = 1
	}
	if n := f.diskUsage(t); n < blocks*blockSize || n > (blocks+growBlocks)*blockSize {
		t.Errorf("the file takes %d bytes for %d after it was empty", n, blocks*blockSize)
	}
}

// A freed page is reused even if its neighbors are still allocated.
func TestHalfFull(t *testing.T) {
	slow.Skip(t)
	f := open(t, Config{})
	a := f.Arena()
	var all [][]byte
	for range 64 * blockPages {
		all = append(all, a.Take())
	}
	before := f.diskUsage(t)
	for range 10 {
		for i := 0; i < len(all); i += 2 {
			a.Give((*[pageSize]byte)(all[i]))
		}
		for i := 0; i < len(all); i += 2 {
			all[i] = a.Take()
		}
	}
	if n := f.diskUsage(t); n > before+growBlocks*blockSize {
		t.Errorf("the file grew from %d to %d bytes", before, n)
	}
}

// When the disk is full, pages come from the Go heap, and Full is called once.
func TestFullDisk(t *testing.T) {
	var told []string
	f := open(t, Config{Full: func(err error) { told = append(told, err.Error()) }})
	a := f.Arena()
	take := func(n int) (all [][]byte) {
		for range n {
			p := a.Take()
			p[0], p[pageSize-1] = 1, 2
			all = append(all, p)
		}
		return all
	}
	first := take(growBlocks * blockPages)
	f.cfg.MinFree = math.MaxInt64
	second := take(100)
	if len(told) != 1 || !strings.Contains(told[0], "free") {
		t.Errorf("the node heard %q", told)
	}
	if n, _ := f.Use(); n != growBlocks*blockSize {
		t.Errorf("%d bytes are out", n)
	}
	for _, p := range append(second, first[:blockPages]...) {
		a.Give((*[pageSize]byte)(p))
	}
	if take(blockPages); len(told) != 1 {
		t.Errorf("there was room, and the node heard %q", told)
	}
	if take(1); len(told) != 2 {
		t.Errorf("the disk is full again, and the node heard %q", told)
	}
}

func TestOpenErrors(t *testing.T) {
	file := filepath.Join(t.TempDir(), "file")
	if err := os.WriteFile(file, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		cfg  Config
		want string
	}{
		{Config{Dir: file}, "create directory"},
		{Config{Dir: filepath.Join(file, "below")}, "create directory"},
		{Config{Dir: "/proc/self"}, "create scratch file"},
		{Config{Dir: t.TempDir(), MinFree: math.MaxInt64}, "preallocate space"},
	} {
		_, err := Open(c.cfg)
		if message.CodeOf(err) != message.InvalidArgument || !strings.Contains(err.Error(), c.want) || !strings.Contains(err.Error(), "--spill") {
			t.Errorf("%s: %v, want %s", c.cfg.Dir, err, c.want)
		}
	}
}

// A store and its snapshots read back evicted pages correctly.
func TestStoreFromDisk(t *testing.T) {
	slow.Skip(t)
	f := open(t, Config{})
	s := pagestore.New(0, f.Arena())
	const size = 24 << 20
	want := make([]byte, size)
	random := rand.NewChaCha8([32]byte{1})
	_, _ = random.Read(want)
	if err := s.WriteAt(0, want); err != nil {
		t.Fatal(err)
	}
	kept, before := s.Snapshot(), bytes.Clone(want)
	f.evict(t)
	for i := range uint64(2000) {
		at := i * 11003 % (size - 8)
		binary.LittleEndian.PutUint64(want[at:], i|1<<63)
		if err := s.WriteAt(at, want[at:at+8]); err != nil {
			t.Fatal(err)
		}
	}
	f.evict(t)
	got := make([]byte, size)
	if s.ReadAt(0, got); !bytes.Equal(got, want) {
		t.Error("the store changed on the disk")
	}
	for off, p := range kept.All() {
		if !bytes.Equal(p, before[off:off+pageSize]) {
			t.Fatalf("the snapshot's page at %d changed", off)
		}
	}
	kept.End()
	if n, _ := f.Use(); n != s.Resident() {
		t.Errorf("%d bytes are out, %d are needed", n, s.Resident())
	}
}

// Several companies use one file concurrently. Run it with -race.
func TestSeveralStores(t *testing.T) {
	f := open(t, Config{})
	var wg sync.WaitGroup
	for k := range byte(4) {
		wg.Go(func() {
			s := pagestore.New(0, f.Arena())
			p := bytes.Repeat([]byte{k + 1}, 10*pageSize)
			for i := range uint64(300) {
				_ = s.WriteAt(i%100*3*pageSize, p)
				if i%20 == 0 {
					snap := s.Snapshot()
					wg.Go(func() {
						for _, q := range snap.All() {
							if q[0] != k+1 {
								t.Error("a company has pages of another one")
							}
						}
						snap.End()
					})
				}
				s.Zero(i*7%200*pageSize, 2*pageSize)
			}
		})
	}
	wg.Wait()
}

func BenchmarkTake(b *testing.B) {
	for _, kind := range []string{"go", "file"} {
		b.Run(kind, func(b *testing.B) {
			var a pagestore.Arena
			if kind == "file" {
				a = open(b, Config{}).Arena()
			}
			s, p := pagestore.New(0, a), bytes.Repeat([]byte{1}, pageSize)
			b.SetBytes(pageSize)
			i := uint64(0)
			for b.Loop() {
				if i == 256<<20 {
					s.Zero(0, i)
					i = 0
				}
				_ = s.WriteAt(i, p)
				i += pageSize
			}
		})
	}
}
