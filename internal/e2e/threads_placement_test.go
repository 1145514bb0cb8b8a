//go:build long

package e2e

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"testing"
)

// placesThreads checks the ranks of a program's threads, in the order of their creation. The main thread is not listed. run is
// everything up to the flag --threads.
func (h hosting) placesThreads(run []string, want string) {
	h.t.Helper()
	program := []string{"--threads", compiledWith(h.t, "cc", "placement.c"), strconv.Itoa(len(want))}
	if got := string(h.begin(0, slices.Concat(run, program)...).output()); got != want {
		h.t.Errorf("%v places threads on the ranks %s, want %s", run, got, want)
	}
}

func TestThreadsSpreadOverRanksOfOneMachine(t *testing.T) {
	h := host(t, "-n", "3")
	withTeam := func(size string) []string {
		return []string{"env", "OMP_NUM_THREADS=" + size, binary, "run", "-n", "3"}
	}

	h.placesThreads(withTeam(""), "120120")
	h.placesThreads(withTeam("2"), "120120")
	h.placesThreads(withTeam("-1"), "120120")
	h.placesThreads(withTeam("6"), "0112200")
	h.placesThreads(withTeam("7,2"), "0011220")
}

// Rank 1 sees another boot ID, so its processors count as those of another machine.
func TestThreadsFillEachMachineInTurn(t *testing.T) {
	const (
		bootID       = "/proc/sys/kernel/random/boot_id"
		otherMachine = `unshare --mount sh -c 'mount --bind /proc/version ` + bootID + ` && exec "$@"' sh`
	)
	needsPaging(t)
	needsProgram(t, "python3")
	needs(t, exec.Command("sh", "-c", otherMachine+" true").Run())
	t.Parallel()

	m := newMachines(t, 3)
	h := hosting{live: m.up(t, "--insecure")}
	agent := filepath.Join(t.TempDir(), "agent")
	script := "#!/bin/sh\nhost=$1\nshift\n" + `exec "$0-shell" "$host" "$0-machine" "$@"`
	h.check(os.WriteFile(agent, []byte(script), 0o700))
	h.check(os.WriteFile(agent+"-shell", fmt.Appendf(nil, tcpShell, m.prefix), 0o700))
	h.check(os.WriteFile(agent+"-machine", []byte("#!/bin/sh\nexec "+otherMachine+` "$@"`), 0o700))

	// Node 0 is on the launcher's machine, so only rank 1 starts through the agent.
	address := h.must("nodes").Nodes[0].Address
	run := m.on(2, binary, "run", "--connect", address, "--agent", agent, "-n", "2", "--node", "0,2").Args
	round := strings.Repeat("0", runtime.NumCPU()) + strings.Repeat("1", runtime.NumCPU())
	h.placesThreads(slices.Concat([]string{"env", "PATH=" + systemPath + ":" + os.Getenv("PATH")}, run), round[1:]+"0")
}

// A few blocks from one call are often one for each thread. Many are the nodes of a data structure.
func TestThreadsPadOnlyTheFirstSmallBlocks(t *testing.T) {
	h := host(t, "-n", "2")
	p := h.begin(0, binary, "run", "-n", "2", "--threads", compiledWith(t, "cc", "padding.c"))
	if got, want := string(p.output()), "4 4 4 4 dense\n"; got != want {
		t.Errorf("the pages of four blocks from each function, and the density of many, are %q, want %q", got, want)
	}
}

func TestThreadsAllocateOnSmallStacks(t *testing.T) {
	h := host(t, "-n", "2")
	program := compiledWith(t, "cc", "threads_malloc_stack.c", "-Wl,-z,now") // lazy binding needs several KiB itself
	h.matchesNative([]string{binary, "run", "-n", "2"}, program)
}
