package chunkstore

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"dmalloc/internal/core/snapshots/image"
	"dmalloc/internal/testing/slow"
	"dmalloc/message"
)

func open(t *testing.T, files vfs.FS) *Store {
	t.Helper()
	s, err := Open(Config{Dir: "store", Files: files, PackSize: 20_000, MinReclaim: 10_000})
	if err != nil {
		t.Fatal(err)
	}
	return s
}

// openWhole is open for files that must not look damaged (DATABASE3).
func openWhole(t *testing.T, files vfs.FS) *Store {
	t.Helper()
	s, err := openStore(Config{Dir: "store", Files: files, PackSize: 20_000, MinReclaim: 10_000})
	succeed(t, err)
	return s
}

// writePages writes a tree of pages that depends on seed, and returns its root. Different seeds share most pages.
func writePages(sink image.Sink, seed int) (image.Name, error) {
	m := image.NewMemory(sink)
	for i := range 200 {
		p := make([]byte, 100+i)
		for k := range p {
			p[k] = byte(i * (k + 1))
		}
		p[0], p[1] = byte(i), 1
		if i%40 == seed%40 {
			p[2] = byte(seed)
		}
		if err := m.Page(uint64(i*7), p); err != nil {
			return image.Name{}, err
		}
	}
	root, _, err := m.End()
	return root, err
}

// checkConsistent verifies CHUNKSTORE1: the store has exactly the chunks that are reachable from its labels, with correct reference
// counts. It returns the number of chunks.
func checkConsistent(t *testing.T, s *Store) (pieces int) {
	t.Helper()
	want := map[image.Name]uint64{}
	labels, err := s.Labels()
	if err != nil {
		t.Fatal(err)
	}
	var walk func(n image.Name)
	walk = func(n image.Name) {
		if want[n]++; want[n] > 1 {
			return
		}
		p, err := s.Get([]image.Name{n})
		if err != nil {
			t.Fatalf("CHUNKSTORE1: %v", err)
		}
		names, err := p[0].Names()
		if err != nil {
			t.Fatal(err)
		}
		for _, child := range names {
			walk(child)
		}
	}
	for _, l := range labels {
		for _, n := range l.Roots {
			walk(n)
		}
	}
	live := map[uint64]uint64{}
	err = s.scan('i', func(k, _ []byte) error {
		e, _, err := s.storedEntry(image.Name(k))
		if e.count != want[image.Name(k)] {
			t.Fatalf("CHUNKSTORE1: %d need piece %x, and %d are counted", want[image.Name(k)], k, e.count)
		}
		pieces++
		live[e.pack] += e.length
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	if pieces != len(want) {
		t.Fatalf("CHUNKSTORE1: labels need %d pieces, and %d are there", len(want), pieces)
	}
	for number, x := range s.packs.all {
		if x.live != live[number] {
			t.Fatalf("CHUNKSTORE1: %d bytes of file %d are needed, and %d are counted", live[number], number, x.live)
		}
	}
	return pieces
}

func commitPages(t *testing.T, s *Store, label string, seed int) image.Name {
	t.Helper()
	d := s.Draft()
	root, err := writePages(d, seed)
	if err == nil {
		err = d.Commit(label, []byte(label), root)
	}
	if err != nil {
		t.Fatal(err)
	}
	return root
}

func TestCommitAndRemove(t *testing.T) {
	s := open(t, vfs.NewMem())
	a, b := commitPages(t, s, "a", 1), commitPages(t, s, "b", 2)
	both := checkConsistent(t, s)
	alone, err := s.ExclusiveBytes(t.Context(), "b")
	if err != nil || alone == 0 {
		t.Fatal(alone, err)
	}
	if freed, err := s.Remove("b"); err != nil || freed != alone {
		t.Errorf("%d bytes were freed, not %d: %v", freed, alone, err)
	}
	if left := checkConsistent(t, s); left >= both || left < both/2 {
		t.Errorf("%d pieces of %d are left", left, both)
	}
	if _, err := s.Get([]image.Name{b}); message.CodeOf(err) != message.Missing {
		t.Error(err)
	}
	d := s.Draft()
	if _, err := writePages(d, 3); err != nil {
		t.Fatal(err)
	}
	if err := d.Abort(); err != nil {
		t.Fatal(err)
	}
	checkConsistent(t, s)
	if l, ok, err := s.Label("a"); err != nil || !ok || string(l.Value) != "a" || !slices.Equal(l.Roots, []image.Name{a}) {
		t.Errorf("%+v %v %v", l, ok, err)
	}
	commitPages(t, s, "a", 9) // replaces the label
	checkConsistent(t, s)
	if _, err := s.Remove("a"); err != nil || checkConsistent(t, s) != 0 {
		t.Error("something is left", err)
	}
	if err := s.Close(); err != nil {
		t.Error(err)
	}
}

// Compaction reclaims the space of removed labels, and retained chunks stay readable throughout.
func TestCompaction(t *testing.T) {
	slow.Skip(t)
	files := vfs.NewMem()
	s := open(t, files)
	root := commitPages(t, s, "kept", 100)
	most, ended := uint64(0), make(chan error)
	stop := make(chan struct{})
	go func() {
		for {
			select {
			case <-stop:
				ended <- nil
				return
			default:
				if err := image.Copy(image.NewMemStore(), s, root); err != nil {
					ended <- err
					return
				}
			}
		}
	}()
	one := s.packs.bytes()
	for seed := range 60 {
		commitPages(t, s, fmt.Sprint(seed), seed)
		most = max(most, s.packs.bytes())
		if seed >= 3 {
			if _, err := s.Remove(fmt.Sprint(seed - 3)); err != nil {
				t.Fatal(err)
			}
		}
	}
	if most > 4*one {
		t.Errorf("one snapshot has %d bytes, and few that are like it had %d", one, most)
	}
	close(stop)
	if err := <-ended; err != nil {
		t.Errorf("while files were written again: %v", err)
	}
	checkConsistent(t, s)
	for seed := 57; seed < 60; seed++ {
		if _, err := s.Remove(fmt.Sprint(seed)); err != nil {
			t.Fatal(err)
		}
	}
	if _, err := s.Remove("kept"); err != nil || checkConsistent(t, s) != 0 || s.packs.bytes() > 0 {
		t.Errorf("%d bytes are left of nothing: %v", s.packs.bytes(), err)
	}
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}
}

// CHUNKSTORE1, CHUNKSTORE2: after a power failure between operations, the store has exactly the chunks that its labels refer to.
func TestPowerCuts(t *testing.T) {
	slow.Thorough(t)
	for seed := range uint64(40) {
		rng := rand.New(rand.NewPCG(seed, 1))
		files := vfs.NewCrashableMem()
		s := open(t, files)
		known := map[string]image.Name{}
		for step := range 12 {
			label := fmt.Sprint(rng.IntN(3))
			switch rng.IntN(5) {
			case 4: // CommitNoSync, which is durable after the next Commit
				d := s.Draft()
				root, err := writePages(d, rng.IntN(100))
				if err == nil {
					err = d.CommitNoSync("soon", nil, root)
				}
				if err != nil {
					t.Fatal(err)
				}
				if rng.IntN(2) == 0 {
					known[label], known["soon"] = commitPages(t, s, label, rng.IntN(100)), root
				} else {
					delete(known, "soon")
				}
			case 0, 1:
				known[label] = commitPages(t, s, label, rng.IntN(100))
			case 2:
				if _, err := s.Remove(label); err != nil {
					t.Fatal(err)
				}
				delete(known, label)
			case 3: // in the middle of a draft
				d := s.Draft()
				if _, err := writePages(d, rng.IntN(100)); err != nil {
					t.Fatal(err)
				}
				s.mu.Lock()
				if err := s.commitBatch(); err != nil {
					t.Fatal(err)
				}
				s.mu.Unlock()
				if rng.IntN(2) == 0 {
					if err := d.Abort(); err != nil {
						t.Fatal(err)
					}
				}
			}
			if rng.IntN(3) > 0 {
				continue
			}
			after := files.CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: rng.IntN(101), RNG: rng})
			_ = s.Close()
			files, s = after, openWhole(t, after)
			checkConsistent(t, s)
			for label, root := range known { // CHUNKSTORE2
				if l, ok, err := s.Label(label); err != nil || !ok || l.Roots[0] != root {
					t.Fatalf("seed %d, step %d: CHUNKSTORE2: %s is gone: %v %v", seed, step, label, ok, err)
				}
			}
			labels, err := s.Labels()
			if err != nil {
				t.Fatal(err)
			}
			for _, l := range labels { // a removal may not have reached the disk
				known[l.Name] = l.Roots[0]
			}
		}
		_ = s.Close()
	}
}

// CHUNKSTORE3: a flipped bit is detected, and Repair repairs it.
func TestDamageIsDetectedAndRepaired(t *testing.T) {
	s := open(t, vfs.NewMem())
	root := commitPages(t, s, "a", 1)
	good := map[image.Name]image.Piece{}
	if err := s.scan('i', func(k, _ []byte) error {
		n := image.Name(k)
		p, err := s.Get([]image.Name{n})
		good[n] = p[0]
		return err
	}); err != nil {
		t.Fatal(err)
	}
	broken := 0
	for n := range good {
		if broken == 5 && n != root {
			continue
		}
		e, _, err := s.storedEntry(n)
		if err != nil {
			t.Fatal(err)
		}
		bad, err := s.packs.read(e.location)
		if err != nil {
			t.Fatal(err)
		}
		bad[len(bad)/2] ^= 4
		if _, err := s.packs.all[e.pack].file.WriteAt(bad, int64(e.offset)); err != nil {
			t.Fatal(err)
		}
		if _, err := s.Get([]image.Name{n}); message.CodeOf(err) != message.Corrupt {
			t.Errorf("CHUNKSTORE3: %v", err)
		}
		broken++
	}
	repaired := 0
	if _, err := s.Check(t.Context(), "a", func(n image.Name) error { repaired++; return s.Repair(n, good[n]) }); err != nil || repaired != broken {
		t.Errorf("%d of %d were mended: %v", repaired, broken, err)
	}
	if _, err := s.Check(t.Context(), "a", func(n image.Name) error { return message.Errorf(message.Broken, "%s", n) }); err != nil {
		t.Error(err)
	}
	checkConsistent(t, s)
}

// CHUNKSTORE4: a draft fails when only the reserved space is left, and existing chunks are unaffected.
func TestFreeSpaceReserve(t *testing.T) {
	free := uint64(1 << 40)
	s, err := Open(Config{Dir: "store", Files: vfs.NewMem(), Free: func() uint64 { return free }, ReservedBytes: 1 << 30})
	if err != nil {
		t.Fatal(err)
	}
	commitPages(t, s, "a", 1)
	free = 1 << 20
	d, rng := s.Draft(), rand.New(rand.NewPCG(1, 2))
	m := image.NewMemory(d)
	for i := range uint64(5000) {
		p := make([]byte, message.PageSize)
		for k := range p {
			p[k] = byte(rng.Uint32()) | 1
		}
		if err = m.Page(i, p); err != nil {
			break
		}
	}
	if message.CodeOf(err) != message.OutOfMemory {
		t.Fatalf("a full disk took a snapshot: %v", err)
	}
	if err := d.Abort(); err != nil {
		t.Fatal(err)
	}
	checkConsistent(t, s)
}

// parentHook is a draft that calls a function before it adds a chunk that has children.
type parentHook struct {
	*Draft
	beforeParent func()
}

func (h parentHook) Put(n image.Name, p image.Piece) error {
	if children, _ := p.Names(); len(children) > 0 { // Draft.Put reports the error
		h.beforeParent()
	}
	return h.Draft.Put(n, p)
}

// CHUNKSTORE1: if a parent finds no space, aborting the draft releases its children.
func TestParentWithoutSpace(t *testing.T) {
	free := uint64(1 << 40)
	s, err := Open(Config{Dir: "store", Files: vfs.NewMem(), Free: func() uint64 { return free }, ReservedBytes: 1 << 30})
	if err != nil {
		t.Fatal(err)
	}
	d := s.Draft()
	fillDisk := func() {
		// The free space is checked only when the write buffer is full, so fill that with chunks that nothing refers to.
		filler := image.NewMemory(d)
		rng := rand.NewChaCha8([32]byte{})
		for page := uint64(0); !s.packs.bufferFull(); page++ {
			p := make([]byte, message.PageSize)
			_, _ = rng.Read(p) // never fails
			if err := filler.Page(page, p); err != nil {
				t.Fatal(err)
			}
		}
		free = 1 << 20
	}

	if _, err := writePages(parentHook{d, fillDisk}, 1); message.CodeOf(err) != message.OutOfMemory {
		t.Fatalf("writePages() on a full disk = %v, want out_of_memory", err)
	}
	if err := d.Abort(); err != nil {
		t.Fatal(err)
	}
	checkConsistent(t, s)
}

// CHUNKSTORE3: bits that flip while the store is closed are detected on reading, and never returned.
func TestBitFlipsInClosedStore(t *testing.T) {
	slow.Skip(t)
	good := image.NewMemStore()
	if _, err := writePages(good, 1); err != nil {
		t.Fatal(err)
	}
	found := 0
	for seed := range uint64(30) {
		rng := rand.New(rand.NewPCG(seed, 3))
		files := vfs.NewMem()
		s := open(t, files)
		root := commitPages(t, s, "a", 1)
		if err := s.Close(); err != nil {
			t.Fatal(err)
		}
		flipBit(t, files, rng)
		s, err := Open(Config{Dir: "store", Files: files})
		succeed(t, err)
		if len(findSetAside(files, "/store")) > 0 {
			found++
			succeed(t, s.Close())
			continue
		}
		broken := 0
		_, err = s.Check(t.Context(), "a", func(n image.Name) error {
			broken++
			p, err := good.Get([]image.Name{n})
			if err != nil {
				return err
			}
			return s.Repair(n, p[0])
		})
		if err != nil && message.CodeOf(err) != message.Corrupt {
			t.Errorf("seed %d: %v", seed, err)
		}
		if broken > 0 || err != nil {
			found++
		} else if err := image.Copy(image.NewMemStore(), s, root); err != nil {
			t.Errorf("seed %d: nothing was found, and yet: %v", seed, err)
		}
		if err != nil { // the metadata is damaged
			succeed(t, errors.Join(s.SetAside(err), s.Close()))
			s = open(t, files)
			if n := checkConsistent(t, s); n != 0 {
				t.Errorf("seed %d: %d pieces are left", seed, n)
			}
			root = commitPages(t, s, "a", 1)
		}
		if err := image.Copy(image.NewMemStore(), s, root); err != nil {
			t.Errorf("seed %d: after %d pieces were mended: %v", seed, broken, err)
		}
		_ = s.Close()
	}
	if found < 15 {
		t.Errorf("only %d of 30 flipped bits were noticed", found)
	}
}

// flipBit flips one random bit in a pack or a Pebble table.
func flipBit(t *testing.T, files vfs.FS, rng *rand.Rand) {
	t.Helper()
	all, err := files.List("store")
	if err != nil {
		t.Fatal(err)
	}
	all = slices.DeleteFunc(all, func(name string) bool { return !strings.HasSuffix(name, ".sst") && !strings.HasSuffix(name, ".blob") })
	slices.Sort(all)
	f, err := files.OpenReadWrite(files.PathJoin("store", all[rng.IntN(len(all))]), vfs.WriteCategoryUnspecified)
	if err != nil {
		t.Fatal(err)
	}
	x, err := f.Stat()
	if err != nil {
		t.Fatal(err)
	}
	at, b := rng.Int64N(x.Size()), make([]byte, 1)
	if _, err = f.ReadAt(b, at); err == nil {
		b[0] ^= 1 << rng.IntN(8)
		_, err = f.WriteAt(b, at)
	}
	if err != nil || f.Close() != nil {
		t.Fatal(err)
	}
}

// CHUNKSTORE4: if the disk fills up despite the reserve, Commit fails instead of blocking, and the store works again once there is
// space.
func TestRecoversFromFullDisk(t *testing.T) {
	var full atomic.Bool
	files := errorfs.Wrap(vfs.NewMem(), errorfs.InjectorFunc(func(op errorfs.Op) error {
		if full.Load() && op.Kind.ReadOrWrite() == errorfs.OpIsWrite && (strings.HasSuffix(op.Path, ".sst") || strings.HasSuffix(op.Path, ".blob")) {
			return syscall.ENOSPC
		}
		return nil
	}))
	s := open(t, files)
	commitPages(t, s, "a", 1)
	full.Store(true)
	d := s.Draft()
	root, err := writePages(d, 2)
	if err == nil {
		err = d.Commit("b", nil, root)
	}
	if !errors.Is(err, syscall.ENOSPC) {
		t.Errorf("a full disk took a snapshot: %v", err)
	}
	if err := d.Abort(); err != nil {
		t.Error(err)
	}
	full.Store(false)
	commitPages(t, s, "c", 3)
	checkConsistent(t, s)
	if err := s.Close(); err != nil {
		t.Error(err)
	}
}
