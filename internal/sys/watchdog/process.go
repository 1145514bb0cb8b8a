package watchdog

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strconv"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"dmalloc/internal/sys/platform"
)

// Verb is the hidden subcommand that calls Serve.
const Verb = "watchdog"

// Deadline says when the command and its descendants get SIGTERM, and when SIGKILL. Both are readings of boottime.Exact.
type Deadline struct{ Term, Kill time.Duration }

// order is a message to the watchdog. The first one has a deadline.
type order struct {
	Deadline    *Deadline
	Interrupted bool           // the caller has received a signal that asks it to end; Signal is usually set too
	Signal      syscall.Signal // the signal to send to the command; 0 is none
}

// Outcome says how a command ended.
type Outcome struct {
	Status     syscall.WaitStatus
	Expired    bool   // it was stopped at its deadline
	StartError string // why it could not be started
}

// report is a message from the watchdog. The last one has the outcome.
type report struct {
	Outcome
	Lingering bool // the command has ended, and the watchdog is still waiting for its descendants
}

// Process is a command that runs under a watchdog.
type Process struct {
	orders    *json.Encoder
	lingering chan struct{}
	done      chan struct{} // closed when the fields below are set
	outcome   Outcome
	err       error
}

// Start runs a command with the caller's descriptors. The caller must have no other child processes.
func Start(argv, env []string, d Deadline) (*Process, error) {
	self, err := platform.Executable()
	if err == nil {
		err = platform.AdoptOrphans() // if the watchdog is killed, the command becomes this process's child, which supervise kills
	}
	if err != nil {
		return nil, err
	}

	// The socket is inherited under its own number. ExtraFiles would replace descriptor 3, which the command may need.
	fds, err := syscall.Socketpair(syscall.AF_UNIX, syscall.SOCK_STREAM, 0)
	if err != nil {
		return nil, err
	}
	syscall.CloseOnExec(fds[0])
	socket := os.NewFile(uintptr(fds[0]), "watchdog")

	// The watchdog is this program again. Serve describes the arguments.
	args := []string{Verb, "--", strconv.Itoa(fds[1]), strconv.Itoa(syscall.Getpgrp())}
	cmd := exec.Command(self, append(args, argv...)...)
	cmd.Args[0] = os.Args[0]
	cmd.Env = env
	cmd.Stdin = os.Stdin
	cmd.Stdout = os.Stdout
	cmd.Stderr = os.Stderr
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	err = cmd.Start()
	_ = syscall.Close(fds[1]) // the watchdog has its own copy
	if err != nil {
		return nil, errors.Join(err, socket.Close())
	}

	p := &Process{orders: json.NewEncoder(socket), lingering: make(chan struct{}, 1), done: make(chan struct{})}
	p.SetDeadline(d)
	go p.supervise(cmd, socket) // Wait waits for it
	return p, nil
}

// supervise reads the watchdog's reports until it exits, and then closes p.done.
func (p *Process) supervise(watchdog *exec.Cmd, socket *os.File) {
	defer close(p.done)
	// The watchdog sends at most one report with Lingering, and then the outcome.
	var r report
	in := json.NewDecoder(socket)
	err := in.Decode(&r)
	if r.Lingering {
		p.lingering <- struct{}{}
		err = in.Decode(&r)
	}
	p.outcome = r.Outcome

	exit := watchdog.Wait()
	_ = socket.Close()
	if err != nil {
		p.err = fmt.Errorf("its watchdog process ended unexpectedly (%v)", exit)
		new(family).kill() // kills all descendants of this process, which has adopted the command
	}
}

// send ignores errors, because they only mean that the command has ended.
func (p *Process) send(o order) { _ = p.orders.Encode(o) }

// SetDeadline replaces the deadline. Once the command has been told to stop, it can only bring SIGKILL forward.
func (p *Process) SetDeadline(d Deadline) { p.send(order{Deadline: &d}) }

// Signals returns the signals that a caller should pass to Forward. It omits those that are ignored, as under nohup(1), so that the
// command ignores them too.
func Signals() []os.Signal {
	return notIgnored(
		syscall.SIGHUP, syscall.SIGINT, syscall.SIGQUIT, syscall.SIGTERM,
		syscall.SIGUSR1, syscall.SIGUSR2,
	)
}

// Forward passes a signal that the caller has received on to the command.
func (p *Process) Forward(s syscall.Signal) {
	o := order{Signal: s, Interrupted: s != syscall.SIGUSR1 && s != syscall.SIGUSR2}
	fromKeyboard := s == syscall.SIGINT || s == syscall.SIGQUIT
	if fromKeyboard && inForeground() {
		o.Signal = 0 // the terminal has sent it to the command too, and many programs take a second one as "abort now"
	}
	p.send(o)
}

// inForeground reports whether the terminal sends its keyboard signals to this process.
func inForeground() bool {
	tty, err := os.Open("/dev/tty")
	if err != nil {
		return false
	}
	defer tty.Close()
	group, err := unix.IoctlGetInt(int(tty.Fd()), unix.TIOCGPGRP)
	return err == nil && group == syscall.Getpgrp()
}

// Lingering receives one value if descendants delay Done for a noticeable time after the command has ended.
func (p *Process) Lingering() <-chan struct{} { return p.lingering }

// Done is closed when the command has ended. If it was interrupted or stopped, its descendants have ended too.
func (p *Process) Done() <-chan struct{} { return p.done }

// Wait waits for Done. After an error, the command has been killed.
func (p *Process) Wait() (Outcome, error) {
	<-p.done
	return p.outcome, p.err
}
