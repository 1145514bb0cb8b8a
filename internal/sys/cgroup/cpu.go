package cgroup

import (
	"io/fs"
	"strconv"
	"strings"
	"time"
)

// clockTick is the unit of the times in /proc.
const clockTick = 10 * time.Millisecond

// CPU is a reading of the processors that this process may run on. Its times are cumulative. It is zero on other systems than Linux.
type CPU struct {
	Cores float64       // in the process's affinity mask
	Own   time.Duration // CPU time that the process has used
	Idle  time.Duration // time for which those cores were idle, added up
	Quota float64       // cores that the control group with the tightest limit allows; 0 without a limit
	Group time.Duration // CPU time that this control group has used
}

// Limit returns how many cores the process can use at most.
func (c CPU) Limit() float64 {
	if c.Quota > 0 {
		return min(c.Cores, c.Quota)
	}
	return c.Cores
}

// Since returns how many cores the process has used since an earlier reading, and how many more it could have had.
func (c CPU) Since(before CPU, elapsed time.Duration) (own, idle float64) {
	cores := func(d time.Duration) float64 { return d.Seconds() / elapsed.Seconds() }
	idle = cores(c.Idle - before.Idle)
	if c.Quota > 0 { // idle cores are of use only as far as the group has not used up its quota
		idle = min(idle, c.Quota-cores(c.Group-before.Group))
	}
	return cores(c.Own - before.Own), idle
}

// ReadCPU takes a reading for the process pid. root is the root directory.
func ReadCPU(root fs.FS, pid uint64) (c CPU) {
	process := "proc/" + strconv.FormatUint(pid, 10)
	stat := read(root, process+"/stat")
	fields := strings.Fields(stat[strings.LastIndexByte(stat, ')')+1:]) // skip the name, which may contain spaces
	if len(fields) > 12 {
		user, system := integer(fields[11]), integer(fields[12]) // utime and stime, fields 14 and 15 in proc(5)
		c.Own = time.Duration(user+system) * clockTick
	}

	// Count the cores that the process may run on, and add up their idle time.
	_, mask, _ := strings.Cut(read(root, process+"/status"), "Cpus_allowed_list:")
	mask, _, _ = strings.Cut(mask, "\n")
	for line := range strings.Lines(read(root, "proc/stat")) {
		fields := strings.Fields(line) // "cpuN user nice system idle iowait ..."
		if len(fields) <= 5 {
			continue
		}
		id, isCPU := strings.CutPrefix(fields[0], "cpu")
		if isCPU && id != "" && listed(mask, integer(id)) { // the line "cpu" without a number is the total
			idle, ioWait := integer(fields[4]), integer(fields[5])
			c.Cores++
			c.Idle += time.Duration(idle+ioWait) * clockTick // a core that waits for I/O is idle too
		}
	}

	// Find the tightest limit. A group may use quota microseconds of CPU time in each period. Without a limit, the quota is "max"
	// in version 2 and -1 in version 1, and neither gives a positive number of cores.
	for dir, v1 := range groups(root, pid, "cpu") { // the process's control group and its ancestors
		quota, period, _ := strings.Cut(read(root, dir+"/cpu.max"), " ")
		used := Number(root, dir+"/cpu.stat", "usage_usec") * 1000 // in nanoseconds

		// Version 1 has other files, and keeps the time used in a hierarchy of its own.
		if v1 {
			quota = read(root, dir+"/cpu.cfs_quota_us")
			period = read(root, dir+"/cpu.cfs_period_us")
			accounting := strings.Replace(dir, "cgroup/cpu", "cgroup/cpuacct", 1)
			used = Number(root, accounting+"/cpuacct.usage", "")
		}

		cores := float64(integer(quota)) / float64(max(1, integer(period)))
		tightest := c.Quota == 0 || cores < c.Quota
		if cores > 0 && tightest {
			c.Quota = cores
			c.Group = time.Duration(used)
		}
	}
	return c
}

// listed reports whether a list such as "0-3,8" contains id.
func listed(list string, id int64) bool {
	for part := range strings.SplitSeq(list, ",") {
		first, last, _ := strings.Cut(part, "-")
		if integer(first) <= id && id <= max(integer(first), integer(last)) { // for a single number, last is empty and reads as 0
			return true
		}
	}
	return false
}

// read returns the text of a file, or "" if it cannot be read.
func read(root fs.FS, name string) string {
	b, _ := fs.ReadFile(root, name)
	return string(b)
}

// integer returns 0 for text that is not a number.
func integer(text string) int64 {
	n, _ := strconv.ParseInt(strings.TrimSpace(text), 10, 64)
	return n
}
