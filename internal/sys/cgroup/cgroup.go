package cgroup

import (
	"fmt"
	"io/fs"
	"math"
	"path"
	"slices"
	"strconv"
	"strings"
)

// Group is the memory of a control group, in bytes.
type Group struct {
	Limit, Used uint64
	Cache       uint64 // the part of Used that caches files, which the kernel can reclaim
}

// Memory returns the groups around a process that limit its memory. root is the root directory.
func Memory(root fs.FS, pid uint64) (all []Group) {
	groups, _ := fs.ReadFile(root, fmt.Sprintf("proc/%d/cgroup", pid))
	for line := range strings.Lines(string(groups)) {
		fields := strings.SplitN(strings.TrimSpace(line), ":", 3)
		if len(fields) < 3 {
			continue
		}
		top, limit, usage, total := "sys/fs/cgroup", "/memory.max", "/memory.current", ""
		if slices.Contains(strings.Split(fields[1], ","), "memory") { // cgroup v1
			top, limit, usage, total = top+"/memory", "/memory.limit_in_bytes", "/memory.usage_in_bytes", "total_"
		} else if fields[1] != "" {
			continue
		}
		for dir := path.Join(top, fields[2]); strings.HasPrefix(dir, top); dir = path.Dir(dir) {
			if maxBytes := Number(root, dir+limit, ""); maxBytes > 0 && maxBytes < math.MaxInt64/2 {
				cache := Number(root, dir+"/memory.stat", total+"inactive_file") + Number(root, dir+"/memory.stat", total+"active_file")
				all = append(all, Group{uint64(maxBytes), uint64(Number(root, dir+usage, "")), uint64(cache)})
			}
		}
	}
	return all
}

// Number returns the number after a word that begins a line in a file of /proc or /sys, or 0.
func Number(root fs.FS, name, word string) float64 {
	text, _ := fs.ReadFile(root, name)
	_, rest, _ := strings.Cut("\n"+string(text), "\n"+word)
	line, _, _ := strings.Cut(rest, "\n")
	n, _ := strconv.ParseFloat(strings.Trim(line, " \tkB"), 64)
	return n
}
