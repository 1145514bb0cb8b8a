package tanlog

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/lni/dragonboat/v4/raftpb"

	"dmalloc/internal/testing/slow"
)

// makeImages runs a node that takes a snapshot and restarts. It returns the node's directory, a copy from after a clean shutdown,
// and a copy of what a kill would have left.
func makeImages(t *testing.T) (live, ended, killed string) {
	t.Helper()
	rnd := newRand(3)
	live = filepath.Join(t.TempDir(), "node")
	s := openSingleHost(t, live)
	s.writeMany(rnd, 60)
	s.snapshot()
	s.close()
	s = openSingleHost(t, live)
	s.writeMany(rnd, 60)
	killed = live + "-killed"
	crashImage(t, live, killed)
	s.close()
	ended = live + "-ended"
	copyDir(t, live, ended)
	mustCheck(t, ended)
	mustCheck(t, killed)
	return live, ended, killed
}

// alteration flips bits in one byte of a file. Applying it again restores the byte.
type alteration struct {
	file   string
	offset int64
	mask   byte
}

func (a alteration) apply(t *testing.T) {
	t.Helper()
	f, err := os.OpenFile(a.file, os.O_RDWR, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	var b [1]byte
	if _, err := f.ReadAt(b[:], a.offset); err != nil {
		t.Fatal(err)
	}
	b[0] ^= a.mask
	if _, err := f.WriteAt(b[:], a.offset); err != nil {
		t.Fatal(err)
	}
}

// fileKind returns the type of a file, for statistics.
func fileKind(path string) string {
	name := filepath.Base(path)
	if ext := filepath.Ext(name); ext == ".log" || ext == ".index" || ext == ".gbsnap" {
		return ext
	}
	name, _, _ = strings.Cut(name, "-")
	return name
}

// sampleAlterations picks bytes to alter: n at random, each of the last 64, and in a log file up to n more in record headers.
func sampleAlterations(t *testing.T, path string, seed uint64, n int) []alteration {
	t.Helper()
	st, err := os.Stat(path)
	if err != nil {
		t.Fatal(err)
	}
	rnd := newRand(seed)
	var all []alteration
	add := func(offset int64) {
		if offset >= 0 && offset < st.Size() {
			mask := byte(1) << rnd.IntN(8)
			if rnd.IntN(4) == 0 {
				mask = byte(1 + rnd.IntN(255))
			}
			all = append(all, alteration{path, offset, mask})
		}
	}
	for range n {
		if st.Size() > 0 {
			add(rnd.Int64N(st.Size()))
		}
	}
	for i := range int64(64) {
		add(st.Size() - 1 - i)
	}
	if filepath.Ext(path) != ".log" {
		return all
	}
	records, err := recordEnds(path)
	if err != nil {
		t.Fatal(err)
	}
	for range min(n, len(records)) {
		begin := records[rnd.IntN(len(records))]
		add(begin + rnd.Int64N(headerSize))
	}
	return all
}

// entriesIn counts the user entries in all complete records of the log.
func entriesIn(t *testing.T, dir string) (count uint64) {
	t.Helper()
	seen := map[uint64]bool{}
	for _, path := range filesOf(t, dir) {
		if filepath.Ext(path) != ".log" {
			continue
		}
		f, err := os.Open(path)
		if err != nil {
			t.Fatal(err)
		}
		s := &scanner{r: f, keepData: true, each: func(_, _ int64, data []byte) error {
			var u raftpb.Update
			raftpb.MustUnmarshal(&u, data)
			for _, e := range u.EntriesToSave {
				if e.Type != raftpb.ConfigChangeEntry && len(e.Cmd) > 0 && !seen[e.Index] {
					seen[e.Index] = true
					count++
				}
			}
			return nil
		}}
		if _, err := s.scan(); err != nil {
			t.Fatal(err)
		}
		f.Close()
	}
	return count
}

// expectEntriesAfterStart restores an image to the node's directory, starts the node and checks its number of entries.
func expectEntriesAfterStart(t *testing.T, live, from string, want uint64) {
	t.Helper()
	copyDir(t, from, live)
	s := openSingleHost(t, live)
	got := s.count()
	s.close()
	if got != want {
		t.Fatalf("the node starts with %d entries, the log holds %d", got, want)
	}
	mustCheck(t, live)
}

// Check refuses damage that tan mistakes for a torn tail. With one altered byte in the header of a record in the middle of the
// log, Dragonboat would start without the records that follow.
func TestSilentLossIsRefused(t *testing.T) {
	slow.Skip(t)
	synctest.Test(t, func(t *testing.T) {
		live, _, killed := makeImages(t)
		path := lastMatch(t, killed, "*.log")
		records, err := recordEnds(path)
		if err != nil {
			t.Fatal(err)
		}
		all := entriesIn(t, killed)
		lost := 0
		for i := 1; i <= 4; i++ {
			begin := records[len(records)*i/5]
			a := alteration{path, begin + 6, 4} // turns fullChunk into a type that tan treats as the end of the log
			a.apply(t)
			if _, err := Check(killed); err == nil {
				t.Fatalf("accepted at offset %d", a.offset)
			}
			copyDir(t, killed, live)
			s := openSingleHost(t, live)
			if s.count() < all {
				lost++
			}
			s.close()
			a.apply(t)
		}
		t.Logf("without the check %d of 4 starts lost entries in silence", lost)
		if lost == 0 {
			t.Error("Dragonboat has learned to tell: this package can go")
		}
	})
}
