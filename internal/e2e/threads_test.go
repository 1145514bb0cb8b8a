//go:build long

package e2e

import (
	"bytes"
	"io"
	"os"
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

// PRELOAD5.
func TestThreadsRefuseByName(t *testing.T) {
	h := host(t, "-n", "2")
	for what, cause := range map[string]string{
		"fork": "another process (fork", "system": "another process (fork", "inline": "another process (fork", "exec": "runs /bin/true with exec",
		"shmget": "system call shmget", "timer": "system call timer_create", "sbrk": "sbrk", "shared file": "MAP_SHARED", "fixed": "MAP_FIXED",
		"too much": "larger `--memory`", "robust": "robust mutex", "inherit": "priority inheritance", "profile": "ITIMER_PROF",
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
