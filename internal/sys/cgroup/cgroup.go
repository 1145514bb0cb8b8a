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
	Dir         string // relative to the root directory
	Limit, Used uint64
	Cache       uint64 // the part of Used that caches files, which the kernel can reclaim
}

// Memory returns the groups that contain a process and limit its memory, from the inside out. root is the root directory.
func Memory(root fs.FS, pid uint64) (all []Group) {
	for dir, v1 := range groups(root, pid, "memory") {
		limitFile := "/memory.max"
		usageFile := "/memory.current"
		statPrefix := ""
		if v1 {
			limitFile = "/memory.limit_in_bytes"
			usageFile = "/memory.usage_in_bytes"
			statPrefix = "total_"
		}

		// Without a limit, version 2 says "max", which Number reads as 0, and version 1 has a huge number.
		limit := Number(root, dir+limitFile, "")
		if limit > 0 && limit < math.MaxInt64/2 {
			inactive := Number(root, dir+"/memory.stat", statPrefix+"inactive_file")
			active := Number(root, dir+"/memory.stat", statPrefix+"active_file")
			used := Number(root, dir+usageFile, "")
			all = append(all, Group{
				Dir:   dir,
				Limit: uint64(limit),
				Used:  uint64(used),
				Cache: uint64(inactive + active),
			})
		}
	}
	return all
}

// groups yields the directories of a process's control group and of its ancestors, whose limits apply too. With each, it yields
// whether the group is of version 1. controller is the resource of interest, "memory" or "cpu". Version 1 has a separate hierarchy for
// each controller, and version 2 has one for all.
func groups(root fs.FS, pid uint64, controller string) iter.Seq2[string, bool] {
	return func(yield func(string, bool) bool) {
		for line := range strings.Lines(read(root, fmt.Sprintf("proc/%d/cgroup", pid))) {
			fields := strings.SplitN(strings.TrimSpace(line), ":", 3) // "ID:CONTROLLERS:PATH"; version 2 lists no controllers
			if len(fields) < 3 {
				continue
			}

			top := "sys/fs/cgroup"
			v1 := slices.Contains(strings.Split(fields[1], ","), controller)
			if v1 {
				top += "/" + controller
			} else if fields[1] != "" { // a hierarchy of version 1 for other controllers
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

// Number returns the number after a word that begins a line in a file of /proc or /sys, or 0 if there is none. With an empty word, it
// reads the first line. A unit kB after the number is dropped, not converted.
func Number(root fs.FS, name, word string) float64 {
	_, rest, _ := strings.Cut("\n"+read(root, name), "\n"+word)
	line, _, _ := strings.Cut(rest, "\n")
	n, _ := strconv.ParseFloat(strings.Trim(line, " \tkB"), 64)
	return n
}
