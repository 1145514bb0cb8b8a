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
	"sync"
	"syscall"
	"time"

	"dmalloc/internal/sys/boottime"
	"dmalloc/internal/sys/platform"
)

const (
	clockCheck  = 100 * time.Millisecond // the longest sleep, because Go's timers stand still while the machine is suspended
	lingerAfter = time.Second            // how long descendants may outlive the command before the caller is told
	orphanGrace = 10 * time.Second       // how long they may take to end after a command that handled its signal
)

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

	// Catch and discard the usual signals. A service manager sends them to every process, and only the caller decides what follows.
	signal.Notify(make(chan os.Signal, 1), Signals()...)
	exited := make(chan os.Signal, 1)
	signal.Notify(exited, syscall.SIGCHLD)
	orders := make(chan order)
	go readOrders(socket, orders) // ends with the process

	tell := func(r report) { _ = json.NewEncoder(socket).Encode(r) } // the caller may be gone
	var out Outcome
	switch first := <-orders; {
	case first.Deadline == nil: // the caller has died
		return nil
	case boottime.Exact() >= first.Deadline.Term: // it is too late to start the command
		out.Expired = true
	default:
		pid, err := launch(args[2:], group)
		if err != nil {
			out.StartError = err.Error()
			break
		}
		lingering := sync.OnceFunc(func() { tell(report{Lingering: true}) })
		out = watch(&family{command: pid}, *first.Deadline, orders, exited, lingering)
	}
	tell(report{Outcome: out})
	return nil
}

// readOrders passes on the caller's orders, and closes the channel when the caller is gone.
func readOrders(socket *os.File, orders chan<- order) {
	defer close(orders)
	in := json.NewDecoder(socket)
	for {
		var o order
		if err := in.Decode(&o); err != nil {
			return
		}
		orders <- o
	}
}

// notIgnored returns those of the signals that this process does not ignore. Signals uses it.
func notIgnored(all ...os.Signal) []os.Signal { return slices.DeleteFunc(all, signal.Ignored) }

// launch starts the command in the caller's process group.
func launch(argv []string, group int) (pid int, err error) {
	if err := platform.AdoptOrphans(); err != nil {
		return 0, fmt.Errorf("become a subreaper: %w", err)
	}
	runtime.LockOSThread() // on Linux, the kernel kills the command when the thread that started it ends, so this thread must stay
	cmd := exec.Command(argv[0], argv[1:]...)
	cmd.Stdin = os.Stdin
	cmd.Stdout = os.Stdout
	cmd.Stderr = os.Stderr
	cmd.SysProcAttr = platform.ChildAttr()
	cmd.SysProcAttr.Pgid = group
	switch err := cmd.Start(); {
	case errors.Is(err, syscall.ENOEXEC) && argv[0] != "/bin/sh": // a script without #!, which a shell can run
		return launch(append([]string{"/bin/sh", cmd.Path}, argv[1:]...), group)
	case err != nil:
		return 0, err
	}
	return cmd.Process.Pid, nil
}

// watch enforces the deadline d and carries out the caller's orders until the command is over. exited receives SIGCHLD. watch calls
// lingering if descendants outlive the command by lingerAfter.
//
// What happens to the descendants depends on how the command ends:
//
//   - It ends by itself. watch returns at once, because the command may have left daemons behind on purpose.
//   - A signal kills it. It had no chance to stop its children, so they get SIGTERM.
//   - It handles an interrupt, and exits. It may or may not have signaled its children, so they get SIGTERM only after orphanGrace,
//     or at the next interrupt.
//   - The deadline passes. The command and its descendants get SIGTERM at d.Term, and SIGKILL at d.Kill.
//
// In all cases but the first, watch waits for the descendants to end, and only the deadline limits that wait.
//
// f is the command and its descendants. f.reap collects those that have exited. Once the command is among them, it sets f.ended
// and f.status. f.terminate sends SIGTERM to each given process at most once, and records them in f.asked, so f.asked is nil as
// long as no SIGTERM has been sent. children returns the watchdog's own children, including adopted orphans, and descendants all
// below it.
//
// Each iteration of the loop reaps, returns if nothing is left to wait for, sends the signals that are due, and waits for an
// event.
func watch(f *family, d Deadline, orders <-chan order, exited <-chan os.Signal, lingering func()) (out Outcome) {
	var (
		interrupted bool // the caller was asked to end
		stopping    bool // the deadline for SIGTERM has passed
		childExited bool // since the last iteration, so there may be new orphans
	)
	lastAlive := boottime.Exact() // when the command was last seen running
	for {
		childrenLeft := f.reap()
		now := boottime.Exact()
		out.Status = f.status
		endedByItself := !interrupted && !stopping && !f.status.Signaled()
		if f.ended && (!childrenLeft || endedByItself) {
			return out
		}
		if !f.ended {
			lastAlive = now
		} else if !stopping && now-lastAlive >= lingerAfter {
			lingering()
		}

		// Send SIGTERM to those for whom it is due.
		switch {
		case !stopping && now >= d.Term:
			stopping = true
			out.Expired = true
			f.terminate(descendants())
		case f.ended && f.asked == nil && (f.status.Signaled() || now-lastAlive >= orphanGrace):
			// The command is gone, and its descendants have not had SIGTERM yet.
			f.terminate(descendants())
		case f.ended && f.asked != nil && childExited:
			// A process that was forked just before its parent got SIGTERM has not had the signal yet.
			f.terminate(children())
		}
		childExited = false

		next := d.Term // the next deadline
		if stopping {
			next = d.Kill
		}
		if now >= d.Kill {
			f.kill()
			out.Status = f.status
			return out
		}

		// Wait for a child to exit, for the next deadline, or for an order. An order either sets a new deadline, or reports a
		// signal that the caller has received. In the second case, Interrupted means that the signal asks the caller to end, and
		// Signal is what to pass on. Signal is 0 if the terminal has already sent it to the command.
		select {
		case <-exited:
			childExited = true
		case <-time.After(min(next-now, clockCheck)):
		case o, alive := <-orders:
			switch {
			case !alive: // the caller has died
				f.kill()
				return out
			case o.Deadline != nil && stopping: // SIGTERM cannot be taken back, so the deadline can only come closer
				d.Kill = min(d.Kill, o.Deadline.Kill)
			case o.Deadline != nil:
				d = *o.Deadline
			case o.Interrupted && f.ended && f.asked == nil: // an interrupt after the command's end cuts orphanGrace short
				f.terminate(descendants())
			case o.Signal != 0 && !f.ended:
				_ = syscall.Kill(f.command, o.Signal) // it has not been reaped, so the ID is still its own
			case o.Signal != 0: // the orphans have taken the command's place
				signalAll(children(), o.Signal)
			}
			interrupted = interrupted || o.Interrupted
		}
	}
}
