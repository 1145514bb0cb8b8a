//go:build long

package e2e

import (
	"bytes"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"dmalloc/message"
)

func threadsProgram(t *testing.T) string { return compiledWith(t, "cc", "threads.c", "-lm") }

// output returns all that a program prints, which must succeed.
func (p *process) output() []byte {
	p.h.t.Helper()
	_ = p.pipe.SetReadDeadline(time.Now().Add(5 * time.Minute))
	out, err := io.ReadAll(p.pipe)
	if err == nil {
		err = p.cmd.Wait()
	}
	if err != nil {
		p.h.t.Fatalf("%v: %v after %.500q: %s", p.cmd.Args, err, out, p.said())
	}
	return out
}

// matchesNative runs a command by itself and with --threads. run is everything up to that flag.
func (h hosting) matchesNative(run []string, command ...string) {
	h.t.Helper()
	want := h.begin(0, command...).output()
	if got := h.begin(0, slices.Concat(run, []string{"--threads", "--"}, command)...).output(); !bytes.Equal(got, want) || len(got) == 0 {
		h.t.Errorf("%v prints\n%.1000q\ninstead of\n%.1000q", command, got, want)
	}
}

func TestThreadsGiveNativeResults(t *testing.T) {
	h := host(t, "-n", "3")
	run := []string{binary, "run", "-n", "3"}
	h.matchesNative(run, threadsProgram(t))
	h.matchesNative(run, compiledWith(t, "c++", "threads.cpp", "-std=c++20", "-fopenmp"))

	needsProgram(t, "xz")
	data, err := os.ReadFile(binary)
	h.check(err)
	input := filepath.Join(t.TempDir(), "input")
	h.check(os.WriteFile(input, data[:4<<20], 0o600))
	h.matchesNative(run, "xz", "-1", "-T3", "--block-size=512KiB", "--stdout", input)
	needsProgram(t, "python3")
	h.matchesNative(run, "python3", "-c", `import concurrent.futures as c, zlib
print(list(c.ThreadPoolExecutor(3).map(lambda n: zlib.crc32(bytes(n << 18)), range(6))))`)
	h.isEmpty()
}

// Rank 1 runs in a time namespace, so its monotonic clocks are a day ahead, as those of another machine might be.
func TestThreadsUseClocksOfRank0(t *testing.T) {
	const dayAhead = "unshare --time --monotonic 86400 --boottime 86400 --fork"
	needsPaging(t)
	needsProgram(t, "python3")
	needs(t, exec.Command("sh", "-c", dayAhead+" true").Run())
	t.Parallel()

	m := newMachines(t, 3)
	h := hosting{live: m.up(t, "--insecure")}
	agent := filepath.Join(t.TempDir(), "agent")
	h.check(os.WriteFile(agent+"-shell", fmt.Appendf(nil, tcpShell, m.prefix), 0o700))
	h.check(os.WriteFile(agent, []byte("#!/bin/sh\nhost=$1\nshift\n"+`exec "$0-shell" "$host" `+dayAhead+` "$@"`), 0o700))

	run := m.on(3, binary, "run", "--connect", h.must("nodes").Nodes[0].Address, "--agent", agent, "-n", "2").Args
	h.matchesNative(slices.Concat([]string{"env", "PATH=" + systemPath + ":" + os.Getenv("PATH")}, run), threadsProgram(t))
}

// The ranks share one processor here, so the program must see one for each rank, however it asks.
func TestThreadsCountProcessors(t *testing.T) {
	needsProgram(t, "taskset")
	h := host(t, "-n", "3")
	const onOneProcessor = `exec taskset -c "$(taskset -cp $$ | sed 's/.*[ ,-]//')" "$@"`
	p := h.begin(0, "sh", "-c", onOneProcessor, "sh", binary, "run", "-n", "3", "--threads", threadsProgram(t), "processors")
	if got, want := string(p.output()), "3 3 3 3\ndone\n"; got != want {
		t.Errorf("the counts of sched_getaffinity, sysconf (twice) and get_nprocs are %q, want %q", got, want)
	}
}

// The main thread's stack cannot grow once it is in the heap, so it gets its full size at the start.
func TestThreadsSizeTheMainStack(t *testing.T) {
	needs(t, exec.Command("sh", "-c", "ulimit -s unlimited").Run())
	h := host(t, "-n", "2")
	start := func(limit, usedMiB string) rankJob {
		script := "ulimit -s " + limit + ` && exec "$@"`
		return rankJob{process: h.begin(0, "sh", "-c", script, "sh", binary, "run", "-n", "2", "--threads", threadsProgram(t), "stack", usedMiB)}
	}

	for limit, usedMiB := range map[string]string{"16384": "12", "unlimited": "48"} {
		j := start(limit, usedMiB)
		j.expect("done")
		j.exits(0)
	}
	start("unlimited", "80").exits(126, "needs more than 64 MiB of stack")
}

// PRELOAD5.
func TestThreadsRefuseByName(t *testing.T) {
	h := host(t, "-n", "2")
	for what, cause := range map[string]string{
		"fork": "another process (fork", "system": "another process (fork", "inline": "another process (fork", "exec": "runs /bin/true with exec",
		"shmget": "system call shmget", "timer": "system call timer_create", "sbrk": "sbrk", "shared file": "MAP_SHARED", "fixed": "MAP_FIXED",
		"robust": "robust mutex", "inherit": "priority inheritance", "profile": "ITIMER_PROF",
		"limit": "RLIMIT_CPU", "own thread": "/proc/thread-self/stat",
	} {
		rankJob{process: h.begin(0, binary, "run", "-n", "2", "--threads", threadsProgram(t), what)}.exits(126, "cannot run this program with --threads", cause)
	}
	linked := rankJob{process: h.begin(0, binary, "run", "-n", "2", "--threads", jobProgram(t), "virtual")}
	linked.exits(126, "is linked with dmalloc's library")
	sanitized := filepath.Join(t.TempDir(), "sanitized")
	h.begin(0, "sh", "-c", `echo 'int main(void) {}' | cc -xc -fsanitize=thread -o "$0" -`, sanitized).output()
	rankJob{process: h.begin(0, binary, "run", "-n", "2", "--threads", sanitized)}.exits(exitUsage, "ThreadSanitizer")
	h.isEmpty()
}

// RANKS5. The program's first thread is on rank 1.
func TestThreadsEndTogether(t *testing.T) {
	h := host(t, "-n", "3")
	start := func(what string) rankJob {
		return rankJob{process: h.begin(0, "env", "--default-signal", binary, "run", "-n", "3", "--threads", threadsProgram(t), what)}
	}
	j := start("exit")
	j.expect("goodbye")
	j.exits(7)
	start("abort").exits(134, "rank 1 on node 1 was killed by SIGABRT")
	j = start("bad free")
	if _ = j.cmd.Wait(); !strings.Contains(j.said(), "dmalloc: free(0x") || j.cmd.ProcessState.ExitCode() != 134 {
		t.Errorf("an invalid free: %v: %s", j.cmd.ProcessState, j.said())
	}
	start("crash").exits(139, "rank 1 on node 1 was killed by SIGSEGV")

	j = start("echo")
	j.want("hello", "hello")
	h.until("`maps` to list the program on node 2", func() bool {
		all, _ := h.heap.Maps(within(t, 5*time.Second))
		return slices.ContainsFunc(all, func(m message.Mapped) bool {
			return slices.ContainsFunc(m.Programs, func(p message.Program) bool { return p.Node == 2 && p.Name == "threads-c" })
		})
	})
	h.must("snap")
	h.signalWorker(1, syscall.SIGKILL)
	j.want("again", "again")
	h.check(j.cmd.Process.Signal(syscall.SIGTERM))
	j.exits(143)

	j = start("echo")
	j.want("hello", "hello")
	h.must("kill 1 --machine")
	j.tell("lost")
	if _ = j.cmd.Wait(); j.cmd.ProcessState.Success() || !strings.Contains(j.said(), "node 1") {
		t.Errorf("after the loss of a machine: %v: %s", j.cmd.ProcessState, j.said())
	}
}
