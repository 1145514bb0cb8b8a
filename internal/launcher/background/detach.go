package background

import (
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"os/signal"
	"strconv"
	"syscall"

	"golang.org/x/sys/unix"

	"dmalloc/internal/sys/platform"
)

// childVariable is an environment variable that tells a process that Start has started it. Its value is Start's note.
const childVariable = "_DMALLOC_DETACHED"

// Start runs this program again with the same arguments, in a session of its own. Until it is ready, the child shares this
// process's standard input and standard error, and a signal to this process stops it. After a second signal, Start no
// longer waits for that. note is passed to the child, and must not be empty.
//
// Start returns the report that the child passes to Ready, which arrives on the child's standard output. If the child fails
// first, the error is an *exec.ExitError.
func Start(note string) (report []byte, err error) {
	program, err := os.Executable()
	if err != nil {
		return nil, fmt.Errorf("cannot locate the dmalloc binary: %w", err)
	}

	cmd := exec.Command(program, os.Args[1:]...)
	cmd.Env = append(os.Environ(), childVariable+"="+note)
	cmd.Stdin = os.Stdin
	cmd.Stderr = os.Stderr
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	out, err := cmd.StdoutPipe()
	if err != nil {
		return nil, err
	}

	signals := make(chan os.Signal, 1)
	signal.Notify(signals, platform.StopSignals(os.Interrupt)...)
	defer signal.Stop(signals)
	if err := cmd.Start(); err != nil {
		return nil, fmt.Errorf("cannot start the launcher: %w", err)
	}

	read := make(chan []byte, 1)
	go func() { // ends when the child is ready or has exited
		b, _ := io.ReadAll(out)
		read <- b
	}()

	// The child's output ends when it calls Ready or exits. Only Ready writes a report.
	select {
	case report = <-read:
		if len(report) > 0 {
			return report, nil
		}
	case <-signals:
		_ = cmd.Process.Signal(syscall.SIGTERM)
		select {
		case <-read:
		case <-signals:
			return nil, fmt.Errorf("startup was canceled, and the launcher (process %d) is still stopping", cmd.Process.Pid)
		}
	}

	// The child has exited without a report, or has been told to stop.
	if err := cmd.Wait(); err != nil {
		return nil, err
	}
	return nil, errors.New("startup was canceled")
}

// Child is the process that Start has started.
type Child struct {
	Note      string   // the argument of Start
	inherited []int    // the caller's descriptors besides the standard streams, which Ready closes
	stdin     *os.File // the original os.Stdin; without this reference, its finalizer would close descriptor 0
}

// Started is the child's side of Start. It returns nil unless Start has started this process. Call it once, before starting other
// processes. Below, "the caller" is whoever ran the original command, such as a shell.
func Started() *Child {
	c := &Child{Note: os.Getenv(childVariable)}
	if c.Note == "" {
		return nil
	}
	_ = os.Unsetenv(childVariable) // so that this process's own children do not inherit it

	// The reader of standard error may exit early, as head does, and SIGPIPE must not end this process then. The signal is
	// caught and not ignored, because processes that are started later would inherit an ignored signal.
	signal.Notify(make(chan os.Signal, 1), syscall.SIGPIPE)

	// The code that reads os.Stdin may close it, but descriptor 0 must not be reused before Ready replaces it. So make os.Stdin
	// a copy, with a descriptor of at least 3.
	if fd, err := unix.FcntlInt(0, unix.F_DUPFD_CLOEXEC, 3); err == nil {
		c.stdin = os.Stdin
		os.Stdin = os.NewFile(uintptr(fd), os.Stdin.Name())
	}

	// Keep the caller's other descriptors until Ready, because they may be input, as in --hostfile <(…). After that they would only
	// keep the caller's pipes and locks open.
	entries, _ := os.ReadDir("/dev/fd")
	for _, e := range entries {
		fd, _ := strconv.Atoi(e.Name())
		flags, err := unix.FcntlInt(uintptr(fd), unix.F_GETFD, 0)
		inherited := err == nil && flags&unix.FD_CLOEXEC == 0 // Go opens its own descriptors with FD_CLOEXEC
		if fd > 2 && inherited {
			unix.CloseOnExec(fd)
			c.inherited = append(c.inherited, fd)
		}
	}
	return c
}

// Ready releases the caller's terminal and pipes, and makes Start return a report, which must not be empty.
func (c *Child) Ready(report []byte) error {
	null, err := os.OpenFile(os.DevNull, os.O_RDWR, 0)
	if err != nil {
		return err
	}
	defer null.Close()

	if c.stdin != nil { // os.Stdin is the copy that Started has made
		_ = os.Stdin.Close()
	}
	for _, fd := range c.inherited {
		_ = unix.Close(fd)
	}

	// Write the report to a copy of descriptor 1. If the caller is gone, a write to 1 itself would end this process with SIGPIPE.
	parent, err := unix.FcntlInt(1, unix.F_DUPFD_CLOEXEC, 3)
	if err != nil {
		return err
	}
	out := os.NewFile(uintptr(parent), "parent")
	defer out.Close()

	for fd := range 3 { // redirect the standard streams to /dev/null
		if err := unix.Dup2(int(null.Fd()), fd); err != nil {
			return err
		}
	}
	_, _ = out.Write(report) // the caller may be gone; closing out ends Start's read
	return nil
}
