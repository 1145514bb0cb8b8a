package spool

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
)

func TestBudget(t *testing.T) {
	dir := t.TempDir()
	t.Setenv("TMPDIR", filepath.Join(dir, "missing")) // as in a container
	for _, name := range []string{"dmalloc-spool-123", "lock"} {
		if err := os.WriteFile(filepath.Join(dir, name), nil, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	b := NewBudget(dir, func(int64) int64 { return 5 * fileMemory })
	if left, _ := os.ReadDir(dir); len(left) != 1 || left[0].Name() != "lock" {
		t.Errorf("after a crash, the directory has %v", left)
	}
	ctx := WithBudget(t.Context(), b)
	var files []*File
	write := func(a *Account, n int) (full *FullError) {
		files = append(files, &File{Account: a})
		if _, err := files[len(files)-1].Write(make([]byte, n)); err != nil && !errors.As(err, &full) {
			t.Fatal(err)
		}
		return full
	}
	first := NewAccount(ctx)
	if full := write(first, 3*fileMemory); full != nil {
		t.Fatal(full)
	}
	if full := write(first, 3*fileMemory); full == nil || full.Busy {
		t.Errorf("a task that can never fit gets %#v", full)
	}
	if full := write(NewAccount(ctx), 3*fileMemory); full == nil || !full.Busy {
		t.Errorf("a task that fits alone gets %#v", full)
	}
	small := 0
	for small < 100 && write(NewAccount(ctx), fileMemory) == nil {
		small++
	}
	if want := budgetMemory/fileMemory + 2; small != want {
		t.Errorf("%d small files fit, want %d", small, want)
	}
	for _, f := range files {
		f.Close()
	}
	if b.used != 0 || b.memory != 0 || first.used != 0 {
		t.Errorf("closed files hold %d bytes of disk and %d of memory", b.used, b.memory)
	}
}
