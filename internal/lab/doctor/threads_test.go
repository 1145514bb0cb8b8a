package doctor

import (
	"slices"
	"testing"
	"testing/fstest"

	"golang.org/x/sys/unix"
)

func TestUserThreadLimit(t *testing.T) {
	status := func(uid, threads string) *fstest.MapFile {
		return &fstest.MapFile{Data: []byte("Name:\tx\nUid:\t" + uid + "\t7\t7\t7\nThreads:\t" + threads + "\n")}
	}
	root := fstest.MapFS{
		"proc/1/status":    status("0", "1"),
		"proc/20/status":   status("100", "3"),
		"proc/21/status":   status("100", "9"),
		"proc/22/status":   status("1000", "50"),
		"proc/self/status": status("100", "3"),
	}
	for _, c := range []struct {
		uid   int
		limit uint64
		want  []ThreadLimit
	}{
		{100, 64, []ThreadLimit{{Limit: 64, Used: 12}}},
		{100, unix.RLIM_INFINITY, nil},
		{0, 64, nil},
		{7, 64, nil}, // the limit counts by the real user ID
	} {
		if got := userThreadLimit(root, c.uid, c.limit); !slices.Equal(got, c.want) {
			t.Errorf("user %d with the limit %d: %v, want %v", c.uid, c.limit, got, c.want)
		}
	}
}
