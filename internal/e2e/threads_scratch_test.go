//go:build long

package e2e

import (
	"crypto/rand"
	"os"
	"os/exec"
	"runtime"
	"strconv"
	"testing"
)

func threadsScratchProgram(t *testing.T) string { return compiledWith(t, "cc", "threads_scratch.c") }

// scratchPath returns a new path in /dev/shm, which is removed after the test.
func scratchPath(t *testing.T) string {
	path := "/dev/shm/dmalloc-test-" + rand.Text()
	t.Cleanup(func() { _ = os.Remove(path) }) // the program may have removed it
	return path
}

func (h hosting) startScratch(path string, args ...string) rankJob {
	words := []string{binary, "run", "-n", "2", "--threads", threadsScratchProgram(h.t), path}
	return rankJob{process: h.begin(0, append(words, args...)...)}
}

// hasStoredByte checks that the program's store through its mapping has reached the file.
func (h hosting) hasStoredByte(path string) {
	h.t.Helper()
	data, err := os.ReadFile(path)
	h.check(err)
	if data[0] != '1' {
		h.t.Errorf("the file begins with %q, want the '1' that the program has stored", data[0])
	}
}

func TestThreadsMapScratchFiles(t *testing.T) {
	h := host(t, "-n", "2")
	run := []string{binary, "run", "-n", "2"}
	h.matchesNative(run, threadsScratchProgram(t), scratchPath(t), "scratch")

	path := scratchPath(t)
	h.startScratch(path, "exit", "in a thread").exits(0)
	h.hasStoredByte(path)

	path = scratchPath(t)
	h.startScratch(path, "sync and abort", "in a thread").exits(134, "SIGABRT")
	h.hasStoredByte(path)

	t.Run("ThreadPool", func(t *testing.T) {
		needsProgram(t, "python3")
		const script = "from multiprocessing.pool import ThreadPool\nwith ThreadPool(2) as pool: print(pool.map(abs, [1, -2, 3]))"
		h.in(t).matchesNative(run, "python3", "-c", script)
	})
	t.Run("OpenMP", func(t *testing.T) {
		if exec.Command("clang", "-fopenmp", "-o", t.TempDir()+"/probe", source("threads_openmp.c")).Run() != nil {
			t.Skip("it needs clang and libomp-dev")
		}
		program := compiledWith(t, "clang", "threads_openmp.c", "-fopenmp")
		h.in(t).matchesNative(run, program)

		// As with several machines, the program sees more processors than rank 0's has.
		manyRanks := strconv.Itoa(runtime.NumCPU() + 1)
		h.in(t).matchesNative([]string{binary, "run", "-n", manyRanks}, program)
	})
}

// While its contents are in the heap, the file itself is out of date, so nobody may use it.
func TestThreadsRefuseOtherUsesOfScratchFiles(t *testing.T) {
	h := host(t, "-n", "2")
	const refusal = "cannot run this program with --threads"
	for action, cause := range map[string]string{
		"read":        "calls pread64 on the file /dev/shm/",
		"write":       "calls write on the file",
		"sendfile":    "calls sendfile on the file",
		"truncate":    "calls ftruncate on the file",
		"dup":         "calls fcntl on the file",
		"send":        "calls sendmsg on the file",
		"send first":  "has not sent to another process",
		"map":         "twice",
		"map first":   "twice",
		"open":        "is opened again",
		"try to open": "is opened again",
		"open first":  "is open a second time",
		"protect":     "unreadable",
	} {
		t.Run(action, func(t *testing.T) {
			h := h.in(t)
			h.startScratch(scratchPath(t), action).exits(126, refusal, cause)
			h.startScratch(scratchPath(t), action, "in a thread").exits(126, refusal, cause)
		})
	}

	// Another process that opens the file gets its current contents, and ends the program.
	path := scratchPath(t)
	j := h.startScratch(path, "wait", "in a thread")
	j.expect("mapped")
	h.hasStoredByte(path)
	j.exits(126, refusal, path+" is opened again")
}
