package cgroup

import (
	"fmt"
	"io/fs"
	"iter"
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
	for dir, v1 := range groups(root, pid, "memory") {
		limit, usage, total := "/memory.max", "/memory.current", ""
		if v1 {
			limit, usage, total = "/memory.limit_in_bytes", "/memory.usage_in_bytes", "total_"
		}
		if maxBytes := Number(root, dir+limit, ""); maxBytes > 0 && maxBytes < math.MaxInt64/2 {
			cache := Number(root, dir+"/memory.stat", total+"inactive_file") + Number(root, dir+"/memory.stat", total+"active_file")
			all = append(all, Group{uint64(maxBytes), uint64(Number(root, dir+usage, "")), uint64(cache)})
		}
	}
	return all
}

// groups yields the directory of each group around a process that may have the controller, and whether it is of version 1.
func groups(root fs.FS, pid uint64, controller string) iter.Seq2[string, bool] {
	return func(yield func(string, bool) bool) {
		for line := range strings.Lines(read(root, fmt.Sprintf("proc/%d/cgroup", pid))) {
			fields := strings.SplitN(strings.TrimSpace(line), ":", 3)
			if len(fields) < 3 {
				continue
			}
			top, v1 := "sys/fs/cgroup", slices.Contains(strings.Split(fields[1], ","), controller)
			if v1 {
				top += "/" + controller
			} else if fields[1] != "" {
				continue
			}
			for dir := path.Join(top, fields[2]); strings.HasPrefix(dir, top); dir = path.Dir(dir) {
				if !yield(dir, v1) {
					return
				}
			}
		}
	}
}

// Number returns the number after a word that begins a line in a file of /proc or /sys, or 0.
func Number(root fs.FS, name, word string) float64 {
	_, rest, _ := strings.Cut("\n"+read(root, name), "\n"+word)
	line, _, _ := strings.Cut(rest, "\n")
	n, _ := strconv.ParseFloat(strings.Trim(line, " \tkB"), 64)
	return n
}
