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
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"dmalloc/internal/sys/platform"
)

// rankJob is a running `dmalloc run -n`.
type rankJob struct {
	*process
	mark string // in the arguments of every process that lingers
}

// lingering starts a daemon in each rank, and prints a line. Like the rank, the daemon has the job's mark as an argument.
const lingering = `(setsid sh -c 'sleep 600; :' "$0" &); echo up; `

// startRanks runs a shell script as a job. command is everything up to the flags of `dmalloc run`.
func (h hosting) startRanks(command []string, n int, script string, args ...string) rankJob {
	h.t.Helper()
	mark := h.t.TempDir()
	return rankJob{h.begin(0, slices.Concat(command, []string{"-n", strconv.Itoa(n), "--", "sh", "-c", script, mark}, args)...), mark}
}

// marked returns the state of each of the job's ranks and daemons.
func (j rankJob) marked() (states string) {
	files, _ := filepath.Glob("/proc/[0-9]*/cmdline")
	for _, file := range files {
		if args, _ := os.ReadFile(file); bytes.HasPrefix(args, []byte("sh\x00")) && bytes.Contains(args, []byte(j.mark)) {
			stat, _ := os.ReadFile(filepath.Join(filepath.Dir(file), "stat"))
			if _, rest, ok := strings.Cut(string(stat), ") "); ok {
				states += rest[:1]
			}
		}
	}
	return states
}

func (j rankJob) lines(n int) (all []string) {
	j.h.t.Helper()
	for range n {
		all = append(all, j.line())
	}
	slices.Sort(all)
	return all
}

func (j rankJob) expect(lines ...string) {
	j.h.t.Helper()
	if got := j.lines(len(lines)); !slices.Equal(got, lines) {
		j.h.t.Fatalf("got %q, want %q: %s", got, lines, j.said())
	}
}

// exits expects an exit status, and one line with these parts on standard error, or none.
func (j rankJob) exits(status int, parts ...string) {
	j.h.t.Helper()
	defer time.AfterFunc(time.Minute, func() { _ = j.cmd.Process.Kill() }).Stop()
	if _ = j.cmd.Wait(); j.cmd.ProcessState.ExitCode() != status || len(parts) == 0 && j.complaints() != "" {
		j.h.t.Fatalf("%v, want status %d: %s", j.cmd.ProcessState, status, j.said())
	}
	if len(parts) > 0 {
		j.complains(parts...)
	}
}

// ends is exits for a job that must have left no process behind.
func (j rankJob) ends(status int, parts ...string) {
	j.h.t.Helper()
	if j.exits(status, parts...); j.marked() != "" {
		j.h.t.Fatalf("%d processes are left", len(j.marked()))
	}
}

func (j rankJob) vanishes() {
	j.h.t.Helper()
	j.h.until("the end of all processes", func() bool { return j.marked() == "" })
}

func TestRanks(t *testing.T) {
	h := host(t, "-n", "3")
	run := []string{binary, "run", "--connect", h.must("nodes").Nodes[0].Address}
	for name, test := range map[string]func(*testing.T, hosting){
		"fifty ranks": func(t *testing.T, h hosting) {
			j := h.startRanks(append(run, "--shm", "--keep", "1MiB"), 50, `echo $DMALLOC_RANK $DMALLOC_RANKS $DMALLOC_SOCKET $DMALLOC "$(cat)" "$DMALLOC_HEAP"`)
			j.tell("input")
			_ = j.in.Close()
			got := j.lines(50)
			heap := strings.SplitN(got[0], " ", 6)[5]
			for i := range 50 {
				if want := fmt.Sprintf("%d 50 %s keep=1048576,shm %s %s", i, h.socket(i%3), map[int]string{0: "input"}[i], heap); !slices.Contains(got, want) {
					t.Fatalf("%q is not in %q", want, got)
				}
			}
			if heap == "" || heap[0] == '!' {
				t.Errorf("the job has no heap: %q", heap)
			}
			j.ends(0)
		},
		"the heap outlives rank 0": func(t *testing.T, h hosting) {
			needsProgram(t, "python3")
			j := h.startRanks(run, 2, `[ $DMALLOC_RANK = 0 ] && echo $$ >pid && exit
				until [ -s pid ] && [ ! -e /proc/$(cat pid) ]; do sleep 0.05; done
				python3 -c 'import ctypes as c; m = c.CDLL(None).dm_malloc; m.restype = c.c_void_p; p = m(8); c.memmove(p, b"ok", 3); print(c.string_at(p).decode())'`)
			j.expect("ok")
			j.ends(0)
		},
		"binary data": func(t *testing.T, h hosting) {
			data, err := os.ReadFile(binary)
			h.check(err)
			data = append(data[:2<<20:2<<20], make([]byte, 1<<20)...)
			j := h.startRanks(run, 2, lingering+"cat")
			j.expect("up", "up")
			go func() { _, _ = j.in.Write(data); _ = j.in.Close() }()
			if got, _ := io.ReadAll(j.pipe); !bytes.Equal(got, data) {
				t.Errorf("%d bytes came back as %d other bytes", len(data), len(got))
			}
			j.ends(0)
		},
		"whole lines": func(t *testing.T, h hosting) {
			j := h.startRanks(run, 3, `r=$DMALLOC_RANK; head -c 300000 /dev/zero | tr '\0' $r; echo; for i in 1 2 3; do printf $r; done; printf e >&2`)
			out, _ := io.ReadAll(j.pipe)
			got := strings.Split(string(out), "\n")
			for _, r := range []string{"0", "1", "2"} {
				if len(got) != 6 || !slices.Contains(got, strings.Repeat(r, 300000)) || !slices.Contains(got, r+r+r) {
					t.Fatalf("rank %s's lines are not among %.20q", r, got)
				}
			}
			if err := j.cmd.Wait(); err != nil || j.said() != "e\ne\ne" {
				t.Errorf("%v: %q", err, j.said())
			}
		},
		"a failure ends the others, even if they are blocked or ignore SIGTERM": func(t *testing.T, h hosting) {
			j := h.startRanks(run, 3, `case $DMALLOC_RANK in 0) read x; exit 7;; 1) trap "" TERM; `+lingering+`sleep 600;; 2) yes >&2 & wait;; esac 2>&1`)
			for j.line() != "up" {
			}
			j.tell("")
			j.vanishes() // although nobody reads the output
			_, _ = io.Copy(io.Discard, j.pipe)
			j.ends(7, "rank 0 on node 0 exited with status 7", "rank 1 did not end within 5s of SIGTERM")
		},
		"chosen nodes": func(t *testing.T, h hosting) {
			j := h.startRanks(append(run, "--node", "2,0"), 3, `echo $DMALLOC_RANK $DMALLOC_SOCKET`)
			j.expect("0 "+h.socket(2), "1 "+h.socket(0), "2 "+h.socket(2))
			j.ends(0)
		},
		"a rank saves its work after SIGTERM": func(t *testing.T, h hosting) {
			j := h.startRanks(run, 2, `[ $DMALLOC_RANK = 0 ] && trap "" TERM; echo up; [ $DMALLOC_RANK = 1 ] && exec sleep 600; read x; echo saved; read x`)
			j.expect("up", "up")
			h.check(j.cmd.Process.Signal(syscall.SIGTERM))
			h.until("the notice", func() bool { return strings.Contains(j.said(), "waiting for rank 0 to finish after SIGTERM") })
			j.tell("")
			j.expect("saved")
			j.tell("")
			if _ = j.cmd.Wait(); j.cmd.ProcessState.ExitCode() != 143 || strings.Contains(j.said(), "SIGKILL") {
				t.Errorf("%v: %s", j.cmd.ProcessState, j.said())
			}
		},
		"a rank is killed": func(t *testing.T, h hosting) {
			h.startRanks(run, 5, `[ $DMALLOC_RANK = 4 ] && kill -KILL $$; sleep 600`).ends(137, "rank 4 on node 1 was killed by SIGKILL")
		},
		"a supervisor is killed": func(t *testing.T, h hosting) {
			h.startRanks(run, 1, lingering+`kill -KILL $PPID; sleep 600`).ends(exitNoCluster, "lost rank 0 on node 0: its supervisor ended")
		},
		"the launcher is killed": func(t *testing.T, h hosting) {
			j := h.startRanks(run, 3, lingering+"sleep 600; :")
			j.expect("up", "up", "up")
			if maps, err := h.heap.Maps(within(t, time.Minute)); len(maps) == 0 {
				t.Errorf("the job has no mapped memory: %v", err)
			}
			j.kill()
			j.vanishes()
			h.until("the end of the supervisors", func() bool { return len(processes(j.cmd.Dir)) == 0 })
		},
		"the output is closed": func(t *testing.T, h hosting) {
			j := h.startRanks(run, 2, "yes; :")
			j.expect("y")
			_ = j.pipe.Close()
			j.ends(141)
		},
		"signals": func(t *testing.T, h hosting) {
			// Under nohup or in the background, the test inherits ignored signals, which the launcher would keep ignoring.
			j := h.startRanks(append([]string{"env", "--default-signal"}, run...), 2, `for s in HUP INT QUIT USR1 USR2; do trap "echo $s" $s; done; trap 'echo TERM; exit' TERM; mkfifo $DMALLOC_RANK
				exec <>$DMALLOC_RANK; echo up; while :; do read x; done`)
			j.expect("up", "up")
			h.check(j.cmd.Process.Signal(syscall.SIGTSTP))
			h.until("the suspension", func() bool { stopped, _ := platform.Stopped(j.cmd.Process.Pid); return stopped && j.marked() == "TT" })
			h.check(j.cmd.Process.Signal(syscall.SIGCONT))
			for name, s := range map[string]syscall.Signal{"HUP": syscall.SIGHUP, "INT": syscall.SIGINT, "QUIT": syscall.SIGQUIT, "USR1": syscall.SIGUSR1, "USR2": syscall.SIGUSR2} {
				h.until("the ranks' next read", func() bool { return j.marked() == "SS" })
				h.check(syscall.Kill(-j.cmd.Process.Pid, s)) // to the whole group, as a terminal does
				j.expect(name, name)
			}
			h.until("the ranks' next read", func() bool { return j.marked() == "SS" })
			h.check(j.cmd.Process.Signal(syscall.SIGTERM))
			j.expect("TERM", "TERM")
			if j.out.Scan() {
				t.Errorf("one signal too many: %s", j.out.Text())
			}
		},
		"refusals": func(t *testing.T, h hosting) {
			for _, c := range []struct {
				args   string
				status int
				says   string
			}{
				{"-n 0 true", exitUsage, "1 to 256 ranks"},
				{"-n 257 true", exitUsage, "1 to 256 ranks"},
				{"--node 0,1 true", exitUsage, "give a single --node, or add -n"},
				{"-n 2 --node 1,7 true", exitNoCluster, "node 7, which is not alive"},
				{"--threads true", exitUsage, "add -n"},
				{"-n 2 --threads --shm true", exitUsage, "cannot be combined with --threads"},
				{"--agent rsh true", exitUsage, "add -n"},
				{"-n 9 no-such-program", exitNotFound, "cannot start rank 0 on node 0: program"},
			} {
				rankJob{process: h.begin(0, append(run, strings.Fields(c.args)...)...)}.exits(c.status, c.says)
			}
		},
	} {
		t.Run(name, func(t *testing.T) { test(t, h.in(t)) })
	}
	h.until("the release of the jobs' memory", func() bool {
		maps, err := h.heap.Maps(within(t, 5*time.Second))
		return err == nil && len(maps) == 0
	})
	h.must("kill 1")
	j := h.startRanks(run, 2, "echo $DMALLOC_SOCKET")
	j.expect(h.socket(0), h.socket(2))
	j.ends(0)
}

// tcpShell is a remote shell that, like ssh, crosses the network, prints a banner, and has a shell interpret the command. It starts its
// own server for each connection, in the namespace of the host.
const tcpShell = `#!/usr/bin/python3
import os, shutil, socket, subprocess, sys, threading
if sys.argv[1] == "serve":
    listener = socket.create_server((sys.argv[2], 0))
    print(listener.getsockname()[1], flush=True)
    listener.settimeout(60)
    peer = listener.accept()[0]
    os.dup2(peer.fileno(), 0), os.dup2(peer.fileno(), 1), os.write(1, b"Welcome!\n"), os.chdir("/")
    os.execvp("sh", ["sh", "-c", "exec " + " ".join(sys.argv[3:])])
namespace = "%s-" + sys.argv[1].split(".")[-1]
server = subprocess.Popen(["ip", "netns", "exec", namespace, sys.argv[0], "serve"] + sys.argv[1:], stdout=subprocess.PIPE, start_new_session=True)
peer = socket.create_connection((sys.argv[1], int(server.stdout.readline())))
def send():
    shutil.copyfileobj(open(0, "rb", 0), peer.makefile("wb", 0))
    peer.shutdown(socket.SHUT_WR)
threading.Thread(target=send, daemon=True).start()
shutil.copyfileobj(peer.makefile("rb", 0), open(1, "wb", 0))
`

// The launcher is on machine 1. Nodes 0 and 1 are on machine 2, and node 2 is on machine 3.
func TestRanksOnOtherHosts(t *testing.T) {
	needsPaging(t)
	needsProgram(t, "python3")
	t.Parallel()
	m := newMachines(t, 3)
	h := hosting{live: m.up(t, "--insecure")}
	agent := filepath.Join(t.TempDir(), "agent")
	h.check(os.WriteFile(agent, fmt.Appendf(nil, tcpShell, m.prefix), 0o700))
	run := slices.Concat([]string{"env", "PATH=" + systemPath + ":" + os.Getenv("PATH")}, m.on(1, binary, "run", "--connect", h.must("nodes").Nodes[0].Address, "--agent", agent).Args)
	run = slices.Clip(run)

	h.startRanks(append(run, "--remote-binary", "/nonexistent"), 1, "true").ends(exitNoCluster, "cannot start rank 0 on node 0 (host "+m.address(2)+")", "not found", "--remote-binary")

	h.startRanks(append(run, "--threads"), 2, "true").ends(1, "--threads needs a node on this machine")
	beside := slices.Concat(run[:2], m.on(3, binary, "run", "--connect", h.must("nodes").Nodes[0].Address, "--agent", agent, "-n", "2").Args)
	h.matchesNative(beside, threadsProgram(t))

	const awkward = "a b'\"$x;\n\xff*"
	j := h.startRanks(run, 3, `printf '%s %s %s\n' "$(ip netns identify)" "$(pwd)" "$(printf %s "$1" | od -An -tx1 | tr -d ' ')"; `+lingering+"sleep 600; :", awkward)
	line := func(machine int) string { return fmt.Sprintf("%s %s %x", m.name(machine), j.cmd.Dir, awkward) }
	j.expect(line(2), line(2), line(3), "up", "up", "up")
	if out, err := exec.Command("ip", "-n", m.name(0), "link", "set", "v3", "down").CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	j.exits(exitNoCluster, "lost rank 2 on node 2 (host "+m.address(3)+"): no heartbeat")
	j.vanishes()
}
