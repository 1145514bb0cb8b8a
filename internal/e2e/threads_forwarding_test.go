//go:build long

package e2e

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"dmalloc/internal/preload/ctlsock"
)

func forwardingProgram(t *testing.T) string { return compiledWith(t, "cc", "forwarding.c") }

func TestThreadsForwardCallsNatively(t *testing.T) {
	h := host(t, "-n", "3")
	run := []string{binary, "run", "-n", "3"}
	h.matchesNative(run, forwardingProgram(t))
	h.matchesNative(run, forwardingProgram(t), "crowd")

	// Ranks on one node exchange their messages without a link.
	h.matchesNative(append(run, "--node", "1"), forwardingProgram(t))
	h.isEmpty()
}

func TestThreadsForwardCallsOverTLS(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "certs")
	expect(t, exec.Command(binary, "certs", dir, "--nodes", "2"), 0, "client.crt")
	h := host(t, "-n", "2", "--companies", "1", "--certs", dir)
	h.matchesNative([]string{"env", "DMALLOC_CERTS=" + dir, binary, "run", "-n", "2"}, forwardingProgram(t))
}

// repeater is a program whose thread on rank 1 repeats system calls on request.
type repeater struct{ rankJob }

func (h hosting) startRepeater() repeater {
	return repeater{rankJob{process: h.begin(0, binary, "run", "-n", "2", "--threads", forwardingProgram(h.t), "repeat")}}
}

// outcome waits for the calls, and returns how many pages the program has written so far, and the process ID of rank 0.
func (r repeater) outcome() (pages, pid int) {
	r.h.t.Helper()
	_, err := fmt.Sscanf(r.line(), "%d pages; rank 0 is process %d", &pages, &pid)
	r.h.check(err)
	return pages, pid
}

func (r repeater) repeat(call string, count int) (pages, pid int) {
	r.h.t.Helper()
	r.tell(fmt.Sprint(call, " ", count))
	return r.outcome()
}

// writesOf returns the write calls and the written bytes of the processes or threads whose directories match a pattern.
func (h hosting) writesOf(pattern string) (calls, bytes int) {
	h.t.Helper()
	files, err := filepath.Glob(pattern + "/io")
	h.check(err)
	for _, file := range files {
		text, err := os.ReadFile(file)
		if err != nil {
			continue // the thread has ended
		}
		var ignored, ownCalls, ownBytes int
		_, err = fmt.Sscanf(string(text), "rchar: %d\nwchar: %d\nsyscr: %d\nsyscw: %d", &ignored, &ownBytes, &ignored, &ownCalls)
		h.check(err)
		calls += ownCalls
		bytes += ownBytes
	}
	return calls, bytes
}

// For each call, the mapd of rank 1 writes the request to its link, and the reply to the caller. A page that moved would add
// more writes, and at least 4 KiB.
func TestThreadsForwardACallInOneExchange(t *testing.T) {
	const (
		count    = 4000
		overhead = 512 // bytes of the headers of an exchange
	)
	h := host(t, "-n", "2")
	r := h.startRepeater()
	_, pid := r.repeat("write", 1)
	report, err := ctlsock.Report(t.Context(), h.socket(1), false, 0)
	h.check(err)
	mapd := fmt.Sprint("/proc/", report.Pid)

	for _, c := range []struct {
		call               string
		exchanges, payload int
	}{
		{call: "write", exchanges: 1, payload: 4096},
		{call: "read", exchanges: 1, payload: 4096},
		{call: "stat", exchanges: 1},
		{call: "clock", exchanges: 1},
		{call: "open", exchanges: 2}, // with close
	} {
		writesBefore, bytesBefore := h.writesOf(mapd)
		r.repeat(c.call, count)
		writes, bytes := h.writesOf(mapd)

		writesPerCall := float64(writes-writesBefore) / count
		bytesPerCall := (bytes - bytesBefore) / count
		t.Logf("%s: %.2f writes and %d bytes for each call", c.call, writesPerCall, bytesPerCall)
		if want := 2 * c.exchanges; int(writesPerCall) != want {
			t.Errorf("for each %s, mapd writes %.2f times, want %d", c.call, writesPerCall, want)
		}
		if most := c.payload + c.exchanges*overhead; bytesPerCall > most {
			t.Errorf("for each %s, mapd writes %d bytes, want at most %d", c.call, bytesPerCall, most)
		}
	}

	if writes, _ := h.writesOf(fmt.Sprintf("/proc/%d/task/*", pid)); writes < count {
		t.Errorf("the remaining threads of rank 0 have made %d writes, want all %d", writes, count)
	}
}

// A crash of either mapd loses requests and replies, and a slow link makes the caller ask for replies that are on their way.
func TestThreadsForwardEachCallOnce(t *testing.T) {
	const count = 3000
	h := host(t, "-n", "3")
	r := h.startRepeater()
	want, pid := r.repeat("write", 1)
	rank0 := fmt.Sprint("/proc/", pid)

	for round := range 4 {
		before, _ := h.writesOf(rank0)
		r.tell(fmt.Sprint("write ", count))
		for now := before; now < before+10; {
			now, _ = h.writesOf(rank0)
		}
		h.signalWorker(round%2, syscall.SIGKILL)

		want += count
		if got, _ := r.outcome(); got != want {
			t.Fatalf("after a crash of the mapd of node %d, the file has %d pages, want %d", round%2, got, want)
		}
	}

	h.must("slow 0 1 150ms")
	if got, _ := r.repeat("write", 5); got != want+5 {
		t.Fatalf("over a slow link, the file has grown to %d pages, want %d", got, want+5)
	}
}

// The caller is waiting for input when the machine of the rank that makes its call fails.
func TestThreadsEndWithTheMachineOfRank0(t *testing.T) {
	h := host(t, "-n", "3")
	r := repeater{rankJob{process: h.begin(1, binary, "run", "-n", "2", "--node", "1,2", "--threads", forwardingProgram(t), "repeat")}}
	r.repeat("write", 1)
	h.must("kill 1 --machine")

	_ = r.cmd.Wait()
	if r.cmd.ProcessState.ExitCode() != 135 || !strings.Contains(r.said(), "the machine of node 1 failed") {
		t.Errorf("the program ends with %v and %q, want status 135 and the cause", r.cmd.ProcessState, r.said())
	}
}

func TestThreadsRefuseAfterClosefrom(t *testing.T) {
	h := host(t, "-n", "2")
	j := rankJob{process: h.begin(0, binary, "run", "-n", "2", "--threads", forwardingProgram(t), "close and fork")}
	j.exits(126, "cannot run this program with --threads", "another process (fork")
}

// The ranks share the last processor, whose number may exceed the count that the program sees.
func TestThreadsNumberProcessorsFromZero(t *testing.T) {
	needsProgram(t, "taskset")
	h := host(t, "-n", "2")
	const onLastProcessor = `exec taskset -c "$(taskset -cp $$ | sed 's/.*[ ,-]//')" "$@"`
	for ranks, want := range map[string][]string{
		"1": {"0 0 0 of 1", "done"},
		"2": {"0 0 0 of 2", "1 1 1 of 2", "done"},
	} {
		p := h.begin(0, "sh", "-c", onLastProcessor, "sh", binary, "run", "-n", ranks, "--threads", forwardingProgram(t), "processor")
		got := strings.Split(strings.TrimSpace(string(p.output())), "\n")
		slices.Sort(got)
		if got = slices.Compact(got); !slices.Equal(got, want) {
			t.Errorf("on %s ranks, sched_getcpu, getcpu and its system call give %q, want %q", ranks, got, want)
		}
	}
}
