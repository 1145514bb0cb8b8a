package spool

import (
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

func TestSortIsStableAcrossRuns(t *testing.T) {
	dir := t.TempDir()
	t.Setenv("TMPDIR", dir)
	for _, n := range []int{0, 1, 5000} {
		random := rand.New(rand.NewPCG(1, uint64(n)))
		s := Sorter{memory: 64 << 10}
		var want [][2]string
		for i := range n {
			pair := [2]string{fmt.Sprint(random.IntN(n)), fmt.Sprint(i) + strings.Repeat("x", random.IntN(600))}
			if err := s.Add([]byte(pair[0]), []byte(pair[1][:1]), []byte(pair[1][1:])); err != nil {
				t.Fatal(err)
			}
			want = append(want, pair)
		}
		slices.SortStableFunc(want, func(a, b [2]string) int { return strings.Compare(a[0], b[0]) })
		for pass := range 2 {
			var got [][2]string
			err := s.Each(func(key, value []byte) error {
				got = append(got, [2]string{string(key), string(value)})
				return nil
			})
			if err != nil || !slices.Equal(got, want) {
				t.Errorf("pass %d over %d pairs gives %d pairs in another order, and %v", pass, n, len(got), err)
			}
		}
		if onDisk := s.file.file != nil; onDisk != (n > 1) {
			t.Errorf("%d pairs are on disk: %v", n, onDisk)
		}
		s.Close()
	}
	if left, _ := os.ReadDir(dir); len(left) > 0 {
		t.Errorf("temporary files remain: %v", left)
	}
}

func TestMissingDirectoryIsExplained(t *testing.T) {
	t.Setenv("TMPDIR", filepath.Join(t.TempDir(), "missing"))
	var f File
	defer f.Close()
	if _, err := f.Write(make([]byte, fileMemory+1)); err == nil || !strings.Contains(err.Error(), "cannot create a temporary file in "+os.TempDir()) {
		t.Errorf("got %v", err)
	}
}
