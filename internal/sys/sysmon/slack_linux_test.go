//go:build !portable && cgo

package sysmon

import (
	"errors"
	"io/fs"
	"os"
	"runtime"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

const monitorSlack = 2_000_000

// The thread with the slack must be the monitor, which is the only one that calls nanosleep while a goroutine computes.
func TestTheMonitorHasTheSlack(t *testing.T) {
	threads, err := os.ReadDir("/proc/self/task")
	if err != nil {
		t.Fatal(err)
	}
	var slow []string
	for _, thread := range threads {
		slack, err := os.ReadFile("/proc/" + thread.Name() + "/timerslack_ns")
		if errors.Is(err, fs.ErrPermission) {
			t.Skip("only root may see the slack of another thread")
		}
		if strings.TrimSpace(string(slack)) == strconv.Itoa(monitorSlack) {
			slow = append(slow, thread.Name())
		}
	}
	want := 1
	if runtime.NumCPU() == 1 || os.Getenv("GOMAXPROCS") == "1" {
		want = 0
	}
	if len(slow) != want {
		t.Fatalf("threads %v have the slack, and %d should", slow, want)
	}
	for _, thread := range slow {
		for end := time.Now().Add(time.Minute); ; {
			call, err := os.ReadFile("/proc/self/task/" + thread + "/syscall")
			if err != nil {
				t.Skip("this system does not tell what a thread waits in: ", err)
			}
			if strings.HasPrefix(string(call), strconv.Itoa(unix.SYS_NANOSLEEP)+" ") {
				break
			}
			if time.Now().After(end) {
				t.Fatalf("thread %s is no monitor: it is in %s", thread, call)
			}
		}
	}
}

// The monitor creates the threads that take over from goroutines in system calls. They must not inherit its slack.
func TestNoOtherThreadInheritsIt(t *testing.T) {
	var all sync.WaitGroup
	for range 8 * runtime.GOMAXPROCS(0) {
		all.Go(func() {
			if slack, err := unix.PrctlRetInt(unix.PR_GET_TIMERSLACK, 0, 0, 0, 0); err != nil || slack == monitorSlack {
				t.Errorf("a goroutine runs on a thread with a slack of %d ns (%v)", slack, err)
			}
			_ = unix.Nanosleep(&unix.Timespec{Nsec: 100e6}, nil) // a signal may end it early
		})
	}
	all.Wait()
}
