package cluster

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
	helloTimeout      = 30 * time.Second // for a host to answer: an agent may have to log in
	agentStopTimeout  = 5 * time.Second  // for a warden to end when it was told to
	agentExitTimeout  = 2 * time.Second  // for one to end that is no longer spoken to
	maxQueuedRequests = 1024             // orders that wait for a warden; beyond them the caller waits

	notRunnable, notFound = 126, 127 // exit statuses of a shell that cannot run a program
)

// agent is the launcher's end of the conversation with one host's warden. Its goroutines end with the
// warden's process, which fire waits for.
type agentConn struct {
	host string
	// address is where the agent reached the host, if the warden knows it. It is set before others have the agent.
	address    string
	cmd        *exec.Cmd
	in         io.Closer
	out        io.Closer
	lastOutput *tail
	queue      chan agentRequest
	exited     chan struct{} // closed when the process has ended
	tasks      sync.WaitGroup

	mu         sync.Mutex
	lastNumber uint64
	pending    map[uint64]chan agentReport // nil once the process has ended
}

// hire starts a host's warden and waits for its first words. event gets what it reports of its own
// accord, and ended is called when it is gone.
func startAgent(ctx context.Context, c *Config, host string, event func(*agentConn, agentReport), ended func(*agentConn)) (*agentConn, error) {
	path, err := program(c.Binary)
	if err != nil {
		return nil, err
	}
	command := append([]string{path}, c.WardenArgs...)
	if !isLocal(host) {
		remote := c.RemoteBinary
		if remote == "" {
			if remote, err = remotePath(c.Binary); err != nil {
				return nil, err
			}
		}
		command = append(append(strings.Fields(c.Agent), Login(host), remote), c.WardenArgs...)
	}
	a := &agentConn{host: host, lastOutput: &tail{}, queue: make(chan agentRequest, maxQueuedRequests), exited: make(chan struct{}), pending: map[uint64]chan agentReport{}}
	a.cmd = exec.Command(command[0], command[1:]...)
	self, _ := program("")
	if name, err := executable(); err == nil && command[0] == self {
		a.cmd.Args[0] = name // what ps shows
	}
	// A session of its own: Ctrl-C in the terminal is for the shell and must not reach the nodes.
	a.cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	a.cmd.Stderr, a.cmd.WaitDelay = a.lastOutput, pipeDrainTimeout
	in, err := a.cmd.StdinPipe()
	if err != nil {
		return nil, a.unavailableError(err.Error())
	}
	out, err := a.cmd.StdoutPipe()
	if err != nil {
		return nil, a.unavailableError(err.Error())
	}
	a.in, a.out = in, out
	if err := a.cmd.Start(); err != nil {
		return nil, a.unavailableError(err.Error())
	}
	hello := make(chan agentReport, 1)
	a.tasks.Go(func() { a.write(in) })
	a.tasks.Go(func() { a.read(out, hello, event, ended) })
	ctx, cancel := context.WithTimeout(ctx, helloTimeout)
	defer cancel()
	select {
	case r := <-hello:
		if r.Version == agentProtocolVersion {
			a.address = r.Address
			return a, nil
		}
		err = message.Errorf(message.InvalidArgument, "host %s has a different version of dmalloc (host agent protocol %d, expected %d); install the same version on every host", host, r.Version, agentProtocolVersion)
	case <-a.exited:
		why := "the host agent exited before it was ready"
		if code := a.cmd.ProcessState.ExitCode(); !isLocal(host) && (code == notFound || code == notRunnable) {
			why = fmt.Sprintf("dmalloc was not found or is not executable at %s on that host (use --remote-binary to set the path)", command[len(command)-len(c.WardenArgs)-1])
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

// remotePath is where the program is expected on other hosts: where it is here.
func remotePath(binary string) (string, error) {
	if binary == "" {
		var err error
		if binary, err = executable(); err != nil {
			return "", err
		}
	}
	if !plainPath(binary) {
		return "", message.Errorf(message.InvalidArgument, "cannot run %s on another host: the path contains characters that the remote shell would interpret; specify a plain path with --remote-binary", message.Quote(binary))
	}
	return binary, nil
}

func (a *agentConn) unavailableError(why string) error {
	if last := a.lastOutput.String(); last != "" {
		why += ": " + last
	}
	return message.Errorf(message.Unavailable, "cannot reach the nodes on host %s: %s", a.host, why)
}

func (a *agentConn) write(in io.WriteCloser) {
	defer in.Close()
	for {
		select {
		case req := <-a.queue:
			if writeLine(in, req) != nil {
				return
			}
		case <-a.exited:
			return
		}
	}
}

func (a *agentConn) read(out io.Reader, hello chan<- agentReport, event func(*agentConn, agentReport), ended func(*agentConn)) {
	l := lines(out)
	greeted := false
	for l.Scan() {
		var r agentReport
		if json.Unmarshal(l.Bytes(), &r) != nil {
			_, _ = a.lastOutput.Write(append(l.Bytes(), '\n')) // an agent's banner, or what a shell says
			continue
		}
		switch {
		case r.Says == eventHello:
			if !greeted {
				hello <- r
			}
			greeted = true
		case r.Number != 0:
			a.mu.Lock()
			answer := a.pending[r.Number]
			delete(a.pending, r.Number)
			a.mu.Unlock()
			if answer != nil {
				answer <- r
			}
		default:
			event(a, r)
		}
	}
	_, _ = io.Copy(io.Discard, out) // a line that is too long ends the conversation, not the warden's writing
	_ = a.cmd.Wait()
	a.mu.Lock()
	a.pending = nil
	a.mu.Unlock()
	close(a.exited)
	ended(a)
}

// ask gives an order and waits for the answer.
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

// tell gives an order whose answer nobody waits for.
func (a *agentConn) send(req agentRequest) {
	select {
	case a.queue <- req:
	case <-a.exited:
	}
}

// dismiss has the warden end its nodes and go, and waits for that.
func (a *agentConn) stop() error {
	ctx, cancel := context.WithTimeout(context.Background(), agentStopTimeout)
	defer cancel()
	_, err := a.call(ctx, agentRequest{Do: opStop})
	if message.CodeOf(err) == message.Unavailable {
		err = nil // it is gone already, and its nodes with it
	}
	a.disconnect()
	return err
}

// fire stops speaking to the warden, which is its sign to end all and go, and waits until it is gone.
// One that does not go is killed, or the agent in front of it; its output may then be held by others.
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
