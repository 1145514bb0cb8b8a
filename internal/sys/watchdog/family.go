package watchdog

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"dmalloc/internal/sys/platform"
)

// killWait bounds the wait for processes that SIGKILL does not end, such as those of another user.
const killWait = 5 * time.Second

// family is the descendants of this process.
type family struct {
	command int  // the ID of the process whose exit status is reported
	ended   bool // that process has been reaped
	status  syscall.WaitStatus
	asked   map[int]bool // the processes that terminate has signaled; nil until terminate is first called
}

// reap collects the children that have ended, and reports whether any are left.
func (f *family) reap() (left bool) {
	for {
		var status syscall.WaitStatus
		pid, err := syscall.Wait4(-1, &status, syscall.WNOHANG, nil)
		switch {
		case errors.Is(err, syscall.EINTR):
		case pid <= 0: // 0 means that the remaining children are still running, and an error that there are none
			return err == nil
		case pid == f.command && !f.ended:
			f.ended = true
			f.status = status
		}
	}
}

// terminate sends SIGTERM to the processes that have not had it yet. Many programs take a second one as "abort now".
func (f *family) terminate(pids []int) {
	if f.asked == nil {
		f.asked = map[int]bool{}
	}
	pids = slices.DeleteFunc(pids, func(pid int) bool { return f.asked[pid] })
	for _, pid := range pids {
		f.asked[pid] = true
	}
	signalAll(pids, syscall.SIGTERM)
	signalAll(pids, syscall.SIGCONT) // a stopped process cannot handle SIGTERM
}

func signalAll(pids []int, s syscall.Signal) {
	for _, pid := range pids {
		_ = syscall.Kill(pid, s) // it may have ended
	}
}

// children returns the children of this process, including the orphans that it has adopted.
func children() []int { return processTree()[os.Getpid()] }

// descendants returns all descendants of this process, parents first.
func descendants() []int {
	tree := processTree()
	all := tree[os.Getpid()]
	for i := 0; i < len(all); i++ {
		all = append(all, tree[all[i]]...)
		delete(tree, all[i]) // the table is not from one instant, so it could have a cycle
	}
	return all
}

// kill ends all descendants. It repeats, because they can fork meanwhile.
func (f *family) kill() {
	begin := time.Now()
	for f.reap() && time.Since(begin) < killWait {
		signalAll(descendants(), syscall.SIGKILL)
		time.Sleep(5 * time.Millisecond)
	}
}

// processTree returns the children of each process.
func processTree() map[int][]int {
	if platform.Native { // Linux, which has /proc
		return processTreeFromProc()
	}
	return processTreeFromPS()
}

func processTreeFromPS() map[int][]int {
	children := map[int][]int{}
	ps := exec.Command("/bin/ps", "-A", "-o", "pid=", "-o", "ppid=")
	out, _ := ps.Output() // without it, nothing can be signalled
	for line := range strings.Lines(string(out)) {
		var pid, parent int
		if _, err := fmt.Sscan(line, &pid, &parent); err == nil && pid != ps.Process.Pid { // ps lists itself too
			children[parent] = append(children[parent], pid)
		}
	}
	return children
}

func processTreeFromProc() map[int][]int {
	children := map[int][]int{}
	entries, _ := os.ReadDir("/proc")
	for _, e := range entries {
		pid, err := strconv.Atoi(e.Name())
		if err != nil {
			continue
		}
		stat, _ := os.ReadFile("/proc/" + e.Name() + "/stat") // "PID (NAME) STATE PARENT …", or nothing if it has ended
		var state string
		var parent int
		afterName := string(stat[bytes.LastIndexByte(stat, ')')+1:])
		if _, err := fmt.Sscan(afterName, &state, &parent); err == nil {
			children[parent] = append(children[parent], pid)
		}
	}
	return children
}
