package integration_test

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"dmalloc/internal/server/snapshots"
	"dmalloc/internal/testing/testcluster"
	"dmalloc/message"
)

// listFiles lists what is in a directory, with sizes and times.
func listFiles(t *testing.T, dir string) string {
	t.Helper()
	all, err := os.ReadDir(dir)
	if err != nil {
		t.Fatal(err)
	}
	var b strings.Builder
	for _, f := range all {
		info, err := f.Info()
		if err != nil {
			t.Fatal(err)
		}
		b.WriteString(f.Name() + " " + info.ModTime().String() + " " + message.SizeText(uint64(info.Size())) + "\n")
	}
	return b.String()
}

// The snapshots of a dead node can be read without a change to its files, and flipped bits are found.
func TestInspect(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		h := testcluster.Smoke(t, 1)
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		heap := h.Heap()
		x := testcluster.Must[message.Allocation](t)(heap.Malloc(ctx, 1<<20))
		for i := range uint64(200) {
			if _, err := heap.WriteAt(ctx, []byte(strings.Repeat(message.Addr(i).String(), 100)), x.Address+message.Addr(i*message.PageSize)); err != nil {
				t.Fatal(err)
			}
		}
		for range 2 {
			if _, err := heap.Snap(ctx, ""); err != nil {
				t.Fatal(err)
			}
			if _, err := heap.FetchAdd(ctx, x.Address, 1); err != nil {
				t.Fatal(err)
			}
		}
		dir := h.Dir(0)
		h.Stop(0)
		files := filepath.Join(dir, storeDir)
		before := listFiles(t, files)
		all := snapshots.Inspect(ctx, dir)
		if len(all) != 1 || all[0].Dir != files || all[0].Snapshots != 2 || all[0].Read != 2 || all[0].Damaged != 0 || all[0].Err != "" || all[0].Busy || all[0].Bytes == 0 {
			t.Errorf("%+v", all)
		}
		if after := listFiles(t, files); after != before {
			t.Errorf("they were\n%sand are\n%s", before, after)
		}
		blobs, err := filepath.Glob(filepath.Join(files, "*.blob"))
		if err != nil || len(blobs) == 0 {
			t.Fatal(blobs, err)
		}
		for _, name := range blobs {
			b, err := os.ReadFile(name)
			if err != nil {
				t.Fatal(err)
			}
			b[len(b)/2] ^= 8
			if err := os.WriteFile(name, b, 0o600); err != nil {
				t.Fatal(err)
			}
		}
		if all = snapshots.Inspect(ctx, dir); len(all) != 1 || all[0].Damaged == 0 && !all[0].Broken {
			t.Errorf("nothing was found in damaged files: %+v", all)
		}
		if all := snapshots.Inspect(ctx, t.TempDir()); len(all) != 0 {
			t.Errorf("in an empty directory: %+v", all)
		}
	})
}
