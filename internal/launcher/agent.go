package launcher

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"sync"
	"syscall"
	"time"

	"dmalloc/message"
)

const (
	helloTimeout      = 30 * time.Second // for a host agent's first report; the remote shell may have to log in
	agentStopTimeout  = 5 * time.Second  // for a host agent to answer opStop
	agentExitTimeout  = 2 * time.Second  // for a host agent to exit after its input is closed
	maxQueuedRequests = 1024             // per host agent; when the queue is full, callers block
)

// agentConn is the launcher's connection to one host agent. Its goroutines end with the agent's process, and disconnect waits for
// them.
type agentConn struct {
	host   string
	remote bool // the host is another machine, so the connection can fail without a word (ping.go)
	// address is where the remote shell connected to the host, if the host agent knows it. It is set before startAgent returns.
	address string

	cmd        *exec.Cmd         // the host agent, or the remote shell that runs it
	relay      *exec.Cmd         // copies in to cmd, for a temporary cluster on another machine (will.go); otherwise nil
	in         *os.File          // leads to the process's standard input
	out        *os.File          // the process's standard output
	lastOutput *tail             // the latest output that was not a report, for error messages
	queue      chan agentRequest // requests that have not been written yet
	exited     chan struct{}     // closed when the process has ended
	silent     bool              // it was ended because the host did not respond; set before exited is closed
	tasks      sync.WaitGroup

	mu         sync.Mutex
	lastNumber uint64                      // the Number of the latest request
	pending    map[uint64]chan agentReport // the callers that await a reply, by Number; nil once the process has ended
}

// hostError says that a host's agent cannot be reached. A cluster that has run before starts without such a host.
type hostError struct{ host, why string }

func (e *hostError) Error() string {
	return fmt.Sprintf("cannot reach the nodes on host %s: %s", e.host, e.why)
}

// Unwrap gives the error the code Unavailable.
func (e *hostError) Unwrap() error { return &message.Error{Code: message.Unavailable} }

func isHostError(err error) bool {
	_, ok := errors.AsType[*hostError](err)
	return ok
}

// startAgent starts the host agent on a host and waits for its hello. It calls event for each report that is not a reply, and
// ended once the process has exited.
func startAgent(
	ctx context.Context,
	c *Config,
	host string,
	event func(*agentConn, agentReport),
	ended func(*agentConn),
) (*agentConn, error) {
	command, err := agentCommand(c, host)
	if err != nil {
		return nil, err
	}

	a := &agentConn{
		host:       host,
		remote:     !isLocal(host),
		lastOutput: &tail{},
		queue:      make(chan agentRequest, maxQueuedRequests),
		exited:     make(chan struct{}),
		pending:    map[uint64]chan agentReport{},
	}
	if err := a.spawn(command, c.Data == ""); err != nil {
		return nil, a.unavailableError(err.Error())
	}
	hello := make(chan agentReport, 1)
	a.tasks.Go(func() { a.read(hello, event, ended) })

	// Wait for the hello. Every case but the right version is an error, and ends the process.
	ctx, cancel := context.WithTimeout(ctx, helloTimeout)
	defer cancel()
	select {
	case r := <-hello:
		if r.Version == agentProtocolVersion {
			a.address = r.Address
			a.tasks.Go(a.write) // only now, because a login script might have consumed the lines
			return a, nil
		}
		err = message.Errorf(message.InvalidArgument,
			"host %s has a different version of dmalloc (host agent protocol %d, expected %d); install the same version on every host",
			host, r.Version, agentProtocolVersion)
	case <-a.exited:
		err = a.loginError(c, command)
	case <-ctx.Done():
		why := context.Cause(ctx).Error()
		if errors.Is(ctx.Err(), context.DeadlineExceeded) {
			why = fmt.Sprintf("no response within %v", helloTimeout)
		}
		err = a.unavailableError(why)
		a.kill() // a remote shell that is still connecting does not notice the end of its input
	}
	a.disconnect()
	return nil, err
}

// spawn starts the process, and sets a.in and a.out. temporary says that the cluster has no data directory.
func (a *agentConn) spawn(command []string, temporary bool) (err error) {
	a.cmd = exec.Command(command[0], command[1:]...)
	// program may return a path such as /proc/self/exe. Let ps show the binary's real name instead.
	self, _ := program("") // "" asks for the running binary; after an error, the name is left as it is
	if name, err := executable(); err == nil && command[0] == self {
		a.cmd.Args[0] = name
	}
	// Use a separate session, because Ctrl-C in the terminal is meant for the shell and must not reach the nodes.
	a.cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	a.cmd.Stderr = a.lastOutput
	a.cmd.WaitDelay = pipeDrainTimeout // other processes may keep the pipes open after it has exited
	defer func() {
		if err != nil {
			a.closePipes()
		}
	}()

	var stdin, stdout *os.File // the process's ends, which it inherits
	if stdin, a.in, err = os.Pipe(); err != nil {
		return err
	}
	defer stdin.Close()
	if a.out, stdout, err = os.Pipe(); err != nil {
		return err
	}
	defer stdout.Close()
	a.cmd.Stdin = stdin
	a.cmd.Stdout = stdout

	if a.remote && temporary {
		var relayed *os.File
		if a.relay, relayed, err = startRelay(stdin); err != nil {
			return err
		}
		defer relayed.Close()
		a.cmd.Stdin = relayed
	}
	return a.cmd.Start()
}

// closePipes closes the launcher's ends of the pipes. It ends the relay first, which would take the end of its input for the end
// of the launcher.
func (a *agentConn) closePipes() {
	if a.relay != nil {
		killGroup(a.relay)
		_ = a.relay.Wait()
	}
	_ = a.in.Close()
	_ = a.out.Close()
}

// unavailableError returns the error for a host agent that cannot be reached. It includes the agent's latest output.
func (a *agentConn) unavailableError(why string) *hostError {
	if last := a.lastOutput.String(); last != "" {
		why += ": " + last
	}
	return &hostError{host: a.host, why: why}
}

// exitError returns the error for a host agent whose process has ended.
func (a *agentConn) exitError() *hostError {
	switch {
	case a.silent:
		return a.unavailableError(errSilent.Error())
	case a.remote:
		return a.unavailableError("the connection has ended")
	}
	return a.unavailableError("the host agent has exited")
}

// write sends the queued requests to the host agent, and pings a remote one, until a write fails or the process ends.
func (a *agentConn) write() {
	var pings <-chan time.Time
	if a.remote {
		pings = time.Tick(pingInterval)
	}
	for {
		var req agentRequest
		select {
		case req = <-a.queue:
		case <-pings:
			req = agentRequest{Do: opPing}
		case <-a.exited:
			return
		}
		if err := writeLine(a.in, req); err != nil {
			return
		}
	}
}

// read dispatches the host agent's reports until its output ends or its host is silent, and then reaps the process.
func (a *agentConn) read(hello chan<- agentReport, event func(*agentConn, agentReport), ended func(*agentConn)) {
	var out io.Reader = a.out
	if a.remote {
		out = pingedReader{pipe: a.out, interval: pingInterval}
	}

	scanner := lines(out)
	greeted := false
	for scanner.Scan() {
		var r agentReport
		if err := json.Unmarshal(scanner.Bytes(), &r); err != nil {
			_, _ = a.lastOutput.Write(append(scanner.Bytes(), '\n')) // a login banner, or other output of the remote shell
			continue
		}

		switch {
		case r.Says == eventHello: // only the first one is delivered, because nobody receives another
			if !greeted {
				a.lastOutput.reset() // what the login has printed explains no later failure
				hello <- r
			}
			greeted = true
		case r.Number != 0: // a reply
			a.mu.Lock()
			answer := a.pending[r.Number]
			delete(a.pending, r.Number)
			a.mu.Unlock()
			if answer != nil { // nil if the caller has stopped waiting
				answer <- r
			}
		case r.Says == eventLine || r.Says == eventExited:
			event(a, r)
		}
	}

	if err := scanner.Err(); err != nil { // the process may still run, but no further report can arrive
		a.silent = errors.Is(err, errSilent)
		killGroup(a.cmd)
	}
	_ = a.cmd.Wait()
	a.closePipes()

	a.mu.Lock()
	a.pending = nil
	a.mu.Unlock()
	close(a.exited)
	ended(a)
}

// killGroup kills a process that leads a session, and those that it has started. The process must not have been reaped yet.
func killGroup(cmd *exec.Cmd) { _ = syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }

// call sends a request and waits for the reply.
func (a *agentConn) call(ctx context.Context, req agentRequest) (agentReport, error) {
	answer := make(chan agentReport, 1)
	a.mu.Lock()
	if a.pending == nil {
		a.mu.Unlock()
		return agentReport{}, a.exitError()
	}
	a.lastNumber++
	req.Number = a.lastNumber
	a.pending[req.Number] = answer
	a.mu.Unlock()
	defer func() {
		a.mu.Lock()
		delete(a.pending, req.Number)
		a.mu.Unlock()
	}()

	select {
	case a.queue <- req:
	case <-a.exited:
		return agentReport{}, a.exitError()
	case <-ctx.Done():
		return agentReport{}, ctx.Err()
	}

	select {
	case r := <-answer:
		return r, r.err()
	case <-a.exited:
		// The reply may have arrived just before the exit.
		select {
		case r := <-answer:
			return r, r.err()
		default:
			return agentReport{}, a.exitError()
		}
	case <-ctx.Done():
		return agentReport{}, ctx.Err()
	}
}

// send queues a request without waiting for the reply.
func (a *agentConn) send(req agentRequest) {
	select {
	case a.queue <- req:
	case <-a.exited:
	}
}

// stop tells the host agent to stop its nodes and exit, and waits until it has.
func (a *agentConn) stop() error {
	ctx, cancel := context.WithTimeout(context.Background(), agentStopTimeout)
	defer cancel()
	_, err := a.call(ctx, agentRequest{Do: opStop})
	a.disconnect()
	return err
}

// disconnect closes the host agent's input, which makes it end its nodes and exit, and waits for that. After a timeout it kills
// the local process.
func (a *agentConn) disconnect() {
	_ = a.in.Close()
	select {
	case <-a.exited:
	case <-time.After(agentExitTimeout):
		a.kill()
	}
	a.tasks.Wait()
}

// kill ends the local process, which is the host agent or its remote shell. It also closes the output pipe, because other
// processes may hold that open.
func (a *agentConn) kill() {
	_ = a.out.Close()
	_ = a.cmd.Process.Kill()
}
