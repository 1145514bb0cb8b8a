//go:build long

package e2e

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"dmalloc/internal/preload/ctlsock"
)

func needsRoot(t *testing.T) {
	t.Helper()
	if os.Getuid() != 0 {
		t.Skip("only root can change its user, its root directory and its cgroup")
	}
}

// habit starts a case of habits.c on node 0.
func (h hosting) habit(name string, options ...string) *process {
	h.t.Helper()
	return h.begin(0, slices.Concat([]string{binary, "run"}, options, []string{compiled(h.t, "habits"), name})...)
}

func TestProgramHabits(t *testing.T) {
	h := host(t, "-n", "3")
	const keep = " --keep=1MiB"
	for _, c := range []struct {
		cases, options string
		root           bool
	}{
		{cases: "fork_beside_stdio fork_in_handler address_limit lock_all sandbox no_thread strings plugin"},
		{cases: "fork_beside_stdio fork_in_handler address_limit paged_sandbox protected discard remap robust_mutex coroutine other_forks aging", options: keep},
		{cases: "pinned_while_paging without_move daemon_then_grow grow_then_daemon drop_root user_namespace", options: keep, root: true},
		{cases: "bounded", options: " --keep=8MiB"},
	} {
		for name := range strings.FieldsSeq(c.cases) {
			t.Run(name+c.options, func(t *testing.T) {
				if c.root {
					needsRoot(t)
				}
				h.in(t).habit(name, strings.Fields(c.options)...).finishes()
			})
		}
	}
	t.Run("deep_plugin", func(t *testing.T) {
		p := h.in(t).habit("deep_plugin")
		p.says("done")
		p.complains("plugin.so", "RTLD_DEEPBIND")
	})
	t.Run("raw_close", func(t *testing.T) {
		needsRoot(t)
		p := h.in(t).habit("raw_close", "--keep=1MiB")
		p.says("done")
		p.complains("the whole heap stays on this machine", "closed the descriptors")
	})
	t.Run("unchanged pages are not sent again", func(t *testing.T) {
		h := h.in(t)
		p := h.habit("reread", "--keep=4MiB")
		p.says("ready")
		read, written := h.traffic(0)
		p.want("", "ready")
		if r, w := h.traffic(0); r-read < 32<<20 || w-written > (r-read)/10 {
			t.Errorf("four scans of 16 MiB fetched %d bytes and sent %d", r-read, w-written)
		}
		p.tell("")
		p.finishes()
	})
}

// traffic returns the bytes that a node's mapd worker has read and written.
func (h hosting) traffic(node int) (read, written int) {
	h.t.Helper()
	r, err := ctlsock.Report(within(h.t, time.Minute), h.socket(node), true, 0)
	h.check(err)
	text, err := os.ReadFile(fmt.Sprintf("/proc/%d/io", r.Pid))
	h.check(err)
	_, err = fmt.Sscanf(string(text), "rchar: %d\nwchar: %d", &read, &written)
	h.check(err)
	return read, written
}

// limited returns a command prefix that runs a program in a new cgroup with a memory limit and no swap.
func limited(t *testing.T, bytes int) []string {
	t.Helper()
	own, _ := os.ReadFile("/proc/self/cgroup")
	parent, limit, swap := "/sys/fs/cgroup", "memory.max", "memory.swap.max"
	if v1 := regexp.MustCompile(`(?m)^\d+:memory:(.*)$`).FindSubmatch(own); v1 != nil {
		parent, limit, swap = "/sys/fs/cgroup/memory"+string(v1[1]), "memory.limit_in_bytes", "memory.swappiness"
	} else if v2 := regexp.MustCompile(`(?m)^0::(.*)$`).FindSubmatch(own); v2 != nil {
		parent += string(v2[1])
	}
	dir, err := os.MkdirTemp(parent, "dmalloc-test")
	if err == nil {
		t.Cleanup(func() { _ = os.Remove(dir) })
		_ = os.WriteFile(filepath.Join(dir, swap), []byte("0"), 0) // the kernel may have no swap
		err = os.WriteFile(filepath.Join(dir, limit), []byte(strconv.Itoa(bytes)), 0)
	}
	if err != nil {
		t.Skipf("cannot create a cgroup with a memory limit: %v", err)
	}
	return []string{"sh", "-c", `echo $$ >"$0/cgroup.procs" && exec "$@"`, dir}
}

// A program that the kernel would kill slows down instead: with --keep, and when mapd sees its cgroup fill up.
func TestProgramsUnderMemoryLimit(t *testing.T) {
	needsRoot(t)
	h := host(t, "-n", "3")
	library, err := exec.Command("env", libraryCache(), binary, "preload").Output()
	h.check(err)
	preload := "LD_PRELOAD=" + strings.TrimSpace(string(library))
	h.habit("strings").finishes() // starts mapd
	for _, c := range []struct {
		limit         int
		name, options string
	}{{16 << 20, "threads", "keep=8MiB"}, {160 << 20, "surge", ""}} {
		in, program := limited(t, c.limit), []string{compiled(t, "habits"), c.name}
		var exit *exec.ExitError
		if err := h.begin(0, slices.Concat(in, program)...).cmd.Wait(); !errors.As(err, &exit) || exit.Sys().(syscall.WaitStatus).Signal() != syscall.SIGKILL {
			t.Fatalf("%s was not killed without dmalloc: %v", c.name, err)
		}
		h.begin(0, slices.Concat(in, []string{"env", preload, "DMALLOC=" + c.options}, program)...).finishes()
	}
}

// When its own mapd is gone, a program loses the pages that are away, and nothing else.
func TestProgramsOutliveTheirMapd(t *testing.T) {
	h := host(t, "-n", "3")
	away, here := h.habit("wait_while_away", "--keep=1MiB"), h.habit("wait_while_here", "--keep=1MiB")
	away.says("ready")
	here.says("ready")
	h.must("kill 0 --machine")
	here.tell("")
	here.finishes()
	away.tell("")
	if err := away.cmd.Wait(); away.cmd.ProcessState.Sys().(syscall.WaitStatus).Signal() != syscall.SIGBUS {
		t.Fatalf("%v: %s", err, away.said())
	}
	away.complains("are lost", "mapd of its node has exited")
}

// With nowhere to send pages, a program exceeds its limit and does not hang.
func TestProgramWithoutOtherNodes(t *testing.T) {
	p := host(t, "-n", "1").habit("wait_while_here", "--keep=1MiB")
	p.says("ready")
	p.want("", "done")
	p.complains("exceeds its limit", "no other node accepts its pages")
}

// Workers are killed while a program pages without a pause, and then the cluster stops under it.
func TestBusyProgramSurvives(t *testing.T) {
	h := host(t, "-n", "3")
	p := h.habit("scan_until_input", "--keep=2MiB")
	p.says("ready")
	for i := range 9 {
		h.memory("habits", halfElsewhere)
		h.signalWorker(i%3*(i%2), syscall.SIGKILL)
	}
	h.memory("habits", halfElsewhere)
	_ = h.live.in.Close()
	h.check(h.cmd.Wait())
	p.finishes()
}
