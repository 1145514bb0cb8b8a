package watchdog

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"runtime"
	"slices"
	"strconv"
	"syscall"
	"time"

	"dmalloc/internal/sys/boottime"
	"dmalloc/internal/sys/platform"
)

// clockCheck is the longest sleep. Go's timers stand still while the machine is suspended.
const clockCheck = 100 * time.Millisecond

// Serve is the watchdog process. Its arguments are the socket's descriptor, the caller's process group and the command.
func Serve(args []string) error {
	if len(args) < 3 {
		return errors.New("expected a descriptor, a process group and a command")
	}
	fd, errFD := strconv.Atoi(args[0])
	group, errGroup := strconv.Atoi(args[1])
	if err := errors.Join(errFD, errGroup); err != nil {
		return err
	}
	syscall.CloseOnExec(fd)
	socket := os.NewFile(uintptr(fd), "caller")
	signal.Notify(make(chan os.Signal, 1), Signals()...) // a service manager signals every process; the caller decides what follows
	exited := make(chan os.Signal, 1)
	signal.Notify(exited, syscall.SIGCHLD)
	orders := make(chan order)
	go func() { // ends with the process
		defer close(orders)
		for in := json.NewDecoder(socket); ; {
			var o order
			if in.Decode(&o) != nil {
				return
			}
			orders <- o
		}
	}()
	var out Outcome
	switch first := <-orders; {
	case first.Deadline == nil: // the caller has died
		return nil
	case boottime.Exact() >= first.Deadline.Term:
		out.Expired = true
	default:
		if pid, err := launch(args[2:], group); err != nil {
			out.StartError = err.Error()
		} else {
			out = watch(&family{command: pid}, *first.Deadline, orders, exited)
		}
	}
	_ = json.NewEncoder(socket).Encode(out) // the caller may be gone
	return nil
}

func notIgnored(all ...os.Signal) []os.Signal { return slices.DeleteFunc(all, signal.Ignored) }

// launch starts the command in the caller's process group.
func launch(argv []string, group int) (pid int, err error) {
	if err := platform.AdoptOrphans(); err != nil {
		return 0, fmt.Errorf("become a subreaper: %w", err)
	}
	runtime.LockOSThread() // the parent-death signal is tied to the thread that forks
	cmd := exec.Command(argv[0], argv[1:]...)
	cmd.Stdin, cmd.Stdout, cmd.Stderr = os.Stdin, os.Stdout, os.Stderr
	cmd.SysProcAttr = platform.ChildAttr()
	cmd.SysProcAttr.Pgid = group
	switch err := cmd.Start(); {
	case errors.Is(err, syscall.ENOEXEC) && argv[0] != "/bin/sh": // a script without #!
		return launch(append([]string{"/bin/sh", cmd.Path}, argv[1:]...), group)
	case err != nil:
		return 0, err
	}
	return cmd.Process.Pid, nil
}

// watch returns when the command has ended by itself, or when it and its descendants have ended. A command that ends by itself may
// leave daemons behind on purpose. One that is interrupted has no chance to stop its children, so they get SIGTERM. Only the deadline
// limits the time that they may then take.
func watch(f *family, d Deadline, orders <-chan order, exited <-chan os.Signal) (out Outcome) {
	var interrupted, stopping, orphaned bool
	for {
		left, now := f.reap(), boottime.Exact()
		out.Status = f.status
		if f.ended && (!left || !interrupted && !stopping && !f.status.Signaled()) {
			return out
		}
		switch {
		case !stopping && now >= d.Term:
			stopping, out.Expired = true, true
			f.terminate(descendants())
		case f.ended && f.asked == nil:
			f.terminate(descendants())
		case f.ended && orphaned: // a process that was forked just before its parent got SIGTERM has not been asked yet
			f.terminate(children())
		}
		orphaned = false
		next := d.Term
		if stopping {
			next = d.Kill
		}
		if now >= d.Kill {
			f.kill()
			out.Status = f.status
			return out
		}
		select {
		case <-exited:
			orphaned = true
		case <-time.After(min(next-now, clockCheck)):
		case o, alive := <-orders:
			switch {
			case !alive:
				f.kill()
				return out
			case o.Deadline != nil && stopping:
				d.Kill = min(d.Kill, o.Deadline.Kill)
			case o.Deadline != nil:
				d = *o.Deadline
			case o.Signal != 0 && !f.ended:
				_ = syscall.Kill(f.command, o.Signal) // it has not been reaped, so the ID is still its own
			case o.Signal != 0: // the orphans have taken the command's place
				signalAll(children(), o.Signal)
			}
			interrupted = interrupted || o.Interrupted
		}
	}
}
