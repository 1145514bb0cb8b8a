//go:build long

package e2e

import (
	"encoding/json"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"dmalloc/client"
	"dmalloc/message"
)

// jobProgram is job.cpp, linked with the library.
func jobProgram(t *testing.T) string {
	t.Helper()
	library, err := exec.Command("env", libraryCache(), binary, "preload").Output()
	if err != nil {
		t.Fatal(err)
	}
	return compiledWith(t, "c++", "job.cpp", "-std=c++20", "-I../../internal/preload/c", strings.TrimSpace(string(library)))
}

// compiledWith is a program of testdata/programs that uses threads.
func compiledWith(t *testing.T, compiler, file string, args ...string) string {
	t.Helper()
	needsProgram(t, compiler)
	compiling.Lock()
	defer compiling.Unlock()
	path := filepath.Join(filepath.Dir(binary), strings.ReplaceAll(file, ".", "-"))
	if _, err := exec.LookPath(path); err == nil {
		return path
	}
	if said, err := exec.Command(compiler, append([]string{"-O1", "-pthread", "-Wall", "-Wextra", "-Werror", "-o", path, source(file)}, args...)...).CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, said)
	}
	return path
}

func TestJobsOfTwoRanks(t *testing.T) {
	h := host(t, "-n", "3")
	start := func(what string, before ...string) rankJob {
		return rankJob{process: h.begin(0, append(before, binary, "run", "-n", "2", jobProgram(t), what)...)}
	}
	for what, want := range map[string]string{"virtual": "cow: moo", "latch": "done", "robust": "done"} {
		j := start(what)
		j.expect(want)
		j.exits(0)
	}
	for _, memory := range []string{"malloc", "stack", "mmap"} {
		start(memory).exits(139, "rank 1 on node 1 was killed by SIGSEGV")
	}
	if faults, err := strconv.Atoi(start("arrays").succeeds()); err != nil || faults > 512 {
		t.Errorf("two arrays of 2,048 pages took %d faults: %v", faults, err)
	}
	if faults, err := strconv.Atoi(start("update").succeeds()); err != nil || faults >= 512 {
		t.Errorf("four arrays of 1,024 pages, one updated in place, took %d faults, want fewer than 512: %v", faults, err)
	}
	for _, barrier := range []string{"dm_barrier", "pthread_barrier"} {
		j := start(barrier)
		h.until("the message", func() bool { return strings.Contains(j.said(), "but rank 0 has exited") })
		j.kill()
	}

	j := start("files", compiled(t, "confined"), "--user")
	j.expect("done")
	j.exits(0, "can fail with EFAULT", "/dev/userfaultfd")
	threaded := rankJob{process: h.begin(0, compiled(t, "confined"), "--user", binary, "run", "-n", "2", "--threads", "true")}
	threaded.exits(exitNoCluster, "--threads requires userfaultfd")
	h.isEmpty()
}

// residentBytes is the size of the pages in all replicas.
func (h hosting) residentBytes() (total uint64) {
	h.t.Helper()
	for _, n := range h.must("nodes").Nodes {
		var status message.NodeStatus
		reply, err := h.heap.Ask(within(h.t, time.Minute), message.NodeID(n.ID), message.New(message.STATUS))
		h.check(err)
		h.check(json.Unmarshal(reply.Data, &status))
		for _, r := range status.Replicas {
			total += r.Bytes
		}
	}
	return total
}

// The companies get only those pages of a job that somebody asks for.
func TestJobHeapStaysOutOfTheLog(t *testing.T) {
	h := host(t, "-n", "3")
	h.must("m 8 as kept")
	j := h.begin(0, binary, "run", "-n", "2", jobProgram(t), "work")
	array := j.line()
	h.holds(array+"+8388608", 'a')
	h.must("snap")
	if size := h.residentBytes(); size == 0 || size > 4<<20 {
		t.Errorf("after one read and a snapshot, the companies store %d bytes of the job's 16 MiB", size)
	}
	h.refuses("snap r last "+array+" 1", "not_allocated")
	j.finishes()
	h.isEmpty()
	h.must("snap restore last --yes")
	h.holds("kept", 0)
	if all, err := h.heap.Maps(within(t, time.Minute)); err != nil || slices.ContainsFunc(all, func(m message.Mapped) bool { return m.Kind == message.SharedMemory }) {
		t.Errorf("the snapshot has restored %+v: %v", all, err)
	}
}

// MAPD5.
func TestJobSurvivesRollingRestart(t *testing.T) {
	needsPaging(t)
	t.Parallel()
	f := newFleet(t, 3)
	f.start(0, 1, 2)
	f.ready(0, 1, 2)
	c, err := client.Dial(within(t, 5*time.Minute), f.address(2))
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	h := hosting{live: &live{t: t}, heap: c.Heap}
	j := h.begin(0, binary, "run", "--connect", f.peers(), "-n", "2", jobProgram(t), "work")
	j.line()
	for i := range 3 {
		f.stop(i)
		f.start(i)
		f.ready(i)
	}
	j.finishes()
	h.isEmpty()
	for i := range 3 {
		f.stop(i)
	}
}
