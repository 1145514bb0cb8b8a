package cgroup

import (
	"fmt"
	"testing"
	"testing/fstest"
	"time"
)

func TestReadCPU(t *testing.T) {
	// machine is four cores after some seconds. The process uses half a core, and its group one and a half.
	machine := func(seconds int, mask string, group map[string]string) fstest.MapFS {
		files := map[string]string{
			"proc/7/stat":   fmt.Sprintf("7 (a) b) S 1 7 7 0 -1 0 5 0 0 0 %d %d 0 0 20\n", 30*seconds, 20*seconds),
			"proc/7/status": "Name:\ta\nCpus_allowed:\tf\nCpus_allowed_list:\t" + mask + "\nMems_allowed_list:\t0\n",
			"proc/stat": fmt.Sprintf("cpu  1 1 1 99999 1 0\ncpu0 1 1 1 0 0 0\ncpu1 1 1 1 %d %[1]d 0\ncpu2 1 1 1 %d 0 0\ncpu3 1 1 1 %[2]d 0 0\nintr 1 2 3 4 5 6\n",
				25*seconds, 100*seconds),
			"sys/fs/cgroup/a/cpu.stat":              fmt.Sprintf("usage_usec %d\n", 1500_000*seconds),
			"sys/fs/cgroup/cpuacct/a/cpuacct.usage": fmt.Sprintln(1500_000_000 * seconds),
		}
		root := fstest.MapFS{}
		for _, some := range []map[string]string{files, group} {
			for name, text := range some {
				root[name] = &fstest.MapFile{Data: []byte(text)}
			}
		}
		return root
	}
	for _, c := range []struct {
		name, mask  string
		group       map[string]string
		limit, idle float64
	}{
		{"no limit", "0-3", nil, 4, 2.5},
		{"affinity", "0-1", nil, 2, 0.5},
		{"affinity with a gap", "0,2-3", nil, 3, 2},
		{"version 2", "0-3", map[string]string{"proc/7/cgroup": "0::/a/b\n", "sys/fs/cgroup/a/b/cpu.max": "max 100000\n", "sys/fs/cgroup/a/cpu.max": "200000 100000\n"}, 2, 0.5},
		{"version 1", "0-3", map[string]string{"proc/7/cgroup": "2:cpu,cpuacct:/a\n", "sys/fs/cgroup/cpu/cpu.cfs_quota_us": "-1\n",
			"sys/fs/cgroup/cpu/a/cpu.cfs_quota_us": "200000\n", "sys/fs/cgroup/cpu/a/cpu.cfs_period_us": "100000\n"}, 2, 0.5},
	} {
		now := ReadCPU(machine(3, c.mask, c.group), 7)
		if own, idle := now.Since(ReadCPU(machine(1, c.mask, c.group), 7), 2*time.Second); own != 0.5 || idle != c.idle || now.Limit() != c.limit {
			t.Errorf("%s: own %v, idle %v, limit %v", c.name, own, idle, now.Limit())
		}
	}
	if c := ReadCPU(fstest.MapFS{}, 7); c != (CPU{}) {
		t.Errorf("without /proc: %+v", c)
	}
}
