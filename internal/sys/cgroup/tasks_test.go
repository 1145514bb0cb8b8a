package cgroup

import (
	"maps"
	"testing"
	"testing/fstest"
)

func TestTasks(t *testing.T) {
	root := fstest.MapFS{
		"proc/7/cgroup":                           {Data: []byte("0::/user/session\n")},
		"sys/fs/cgroup/user/session/pids.max":     {Data: []byte("max\n")},
		"sys/fs/cgroup/user/session/pids.current": {Data: []byte("3\n")},
		"sys/fs/cgroup/user/pids.max":             {Data: []byte("100\n")},
		"sys/fs/cgroup/user/pids.current":         {Data: []byte("40\n")},
	}
	if got := maps.Collect(Tasks(root, 7)); !maps.Equal(got, map[uint64]uint64{100: 40}) {
		t.Errorf("the limits and their use are %v", got)
	}
}
