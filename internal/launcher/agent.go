package launcher

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os/exec"
	"strings"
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

	// The exit statuses of a shell that cannot run a program.
	notRunnable = 126
	notFound    = 127
)

// agentConn is the launcher's connection to one host agent. Its goroutines end with the agent's process, and disconnect waits for
// them.
type agentConn struct {
	host string
	// address is where the remote shell connected to the host, if the host agent knows it. It is set before startAgent returns.
	address string

	cmd        *exec.Cmd         // the host agent, or the remote shell that runs it
	in         io.Closer         // the process's standard input
	out        io.Closer         // the process's standard output
	lastOutput *tail             // the latest output that was not a report, for error messages
	queue      chan agentRequest // requests that have not been written yet
	exited     chan struct{}     // closed when the process has ended
	tasks      sync.WaitGroup

	mu         sync.Mutex
	lastNumber uint64                      // the Number of the latest request
	pending    map[uint64]chan agentReport // the callers that await a reply, by Number; nil once the process has ended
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
		lastOutput: &tail{},
		queue:      make(chan agentRequest, maxQueuedRequests),
		exited:     make(chan struct{}),
		pending:    map[uint64]chan agentReport{},
	}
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

	in, err := a.cmd.StdinPipe()
	if err != nil {
		return nil, a.unavailableError(err.Error())
	}
	out, err := a.cmd.StdoutPipe()
	if err != nil {
		return nil, a.unavailableError(err.Error())
	}
	a.in = in
	a.out = out

	if err := a.cmd.Start(); err != nil {
		return nil, a.unavailableError(err.Error())
	}
	hello := make(chan agentReport, 1)
	a.tasks.Go(func() { a.write(in) })
	a.tasks.Go(func() { a.read(out, hello, event, ended) })

	// Wait for the hello. Every case but the right version is an error, and ends the process.
	ctx, cancel := context.WithTimeout(ctx, helloTimeout)
	defer cancel()
	select {
	case r := <-hello:
		if r.Version == agentProtocolVersion {
			a.address = r.Address
			return a, nil
		}
		err = message.Errorf(message.InvalidArgument,
			"host %s has a different version of dmalloc (host agent protocol %d, expected %d); install the same version on every host",
			host, r.Version, agentProtocolVersion)
	case <-a.exited:
		why := "the host agent exited before it was ready"
		status := a.cmd.ProcessState.ExitCode()
		cannotRun := status == notFound || status == notRunnable
		if !isLocal(host) && cannotRun {
			binary := command[len(command)-len(c.HostAgentArgs)-1] // the word before the host agent's arguments
			why = fmt.Sprintf("dmalloc was not found or is not executable at %s on that host (use --remote-binary to set the path)", binary)
		}
		err = a.unavailableError(why)
	case <-ctx.Done():
		why := context.Cause(ctx).Error()
		if errors.Is(ctx.Err(), context.DeadlineExceeded) {
			why = fmt.Sprintf("no response within %v", helloTimeout)
		}
		err = a.unavailableError(why)
	}
	a.disconnect()
	return nil, err
}

// agentCommand returns the command line that runs the host agent on a host. For another machine, it uses the remote shell.
func agentCommand(c *Config, host string) ([]string, error) {
	path, err := program(c.Binary)
	if err != nil {
		return nil, err
	}
	if isLocal(host) {
		return append([]string{path}, c.HostAgentArgs...), nil
	}

	remoteBinary := c.RemoteBinary
	if remoteBinary == "" {
		remoteBinary, err = remotePath(c.Binary)
		if err != nil {
			return nil, err
		}
	}
	command := strings.Fields(c.RemoteShell)
	command = append(command, Login(host), remoteBinary)
	return append(command, c.HostAgentArgs...), nil
}

// remotePath returns the default path of the binary on other hosts, which is the same as on this one.
func remotePath(binary string) (string, error) {
	if binary == "" {
		var err error
		if binary, err = executable(); err != nil {
			return "", err
		}
	}
	if !plainPath(binary) {
		return "", message.Errorf(message.InvalidArgument,
			"cannot run %s on another host: the path contains characters that the remote shell would interpret; specify a plain path with --remote-binary",
			message.Quote(binary))
	}
	return binary, nil
}

// unavailableError returns the error for a host agent that cannot be reached. It includes the agent's latest output.
func (a *agentConn) unavailableError(why string) error {
	if last := a.lastOutput.String(); last != "" {
		why += ": " + last
	}
	return message.Errorf(message.Unavailable, "cannot reach the nodes on host %s: %s", a.host, why)
}

// write sends the queued requests to the host agent, until a write fails or the process ends.
func (a *agentConn) write(in io.WriteCloser) {
	defer in.Close()
	for {
		select {
		case req := <-a.queue:
			if err := writeLine(in, req); err != nil {
				return
			}
		case <-a.exited:
			return
		}
	}
}

// read dispatches the host agent's reports until its output ends, and then reaps the process.
func (a *agentConn) read(
	out io.Reader,
	hello chan<- agentReport,
	event func(*agentConn, agentReport),
	ended func(*agentConn),
) {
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
		default:
			event(a, r)
		}
	}

	_, _ = io.Copy(io.Discard, out) // after an oversized line, keep reading so that the host agent does not block
	_ = a.cmd.Wait()

	a.mu.Lock()
	a.pending = nil
	a.mu.Unlock()
	close(a.exited)
	ended(a)
}

// call sends a request and waits for the reply.
func (a *agentConn) call(ctx context.Context, req agentRequest) (agentReport, error) {
	answer := make(chan agentReport, 1)
	a.mu.Lock()
	if a.pending == nil {
		a.mu.Unlock()
		return agentReport{}, a.unavailableError("the host agent has exited")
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
		return agentReport{}, a.unavailableError("the host agent has exited")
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
			return agentReport{}, a.unavailableError("the host agent has exited")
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
	if message.CodeOf(err) == message.Unavailable {
		err = nil // it has already exited, and so have its nodes
	}
	a.disconnect()
	return err
}

// disconnect closes the host agent's input, which makes it kill its nodes and exit, and waits for that. After a timeout it kills
// the local process, which is the host agent or its remote shell. It then also closes the output pipe, because other processes
// may hold that open.
func (a *agentConn) disconnect() {
	_ = a.in.Close()
	select {
	case <-a.exited:
	case <-time.After(agentExitTimeout):
		_ = a.cmd.Process.Kill()
		_ = a.out.Close()
	}
	a.tasks.Wait()
}
