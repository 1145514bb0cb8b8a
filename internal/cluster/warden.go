package cluster

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"runtime"
	"sync"
	"syscall"
	"time"

	"github.com/gofrs/flock"

	"dmalloc/internal/sys/platform"
	"dmalloc/message"
)

const (
	stopGracePeriod  = 3 * time.Second        // between SIGTERM and SIGKILL
	pipeDrainTimeout = 300 * time.Millisecond // for the output of a process that has ended
	pauseTimeout     = 5 * time.Second        // for every thread of a process to stop
	homeLockTimeout  = 4 * time.Second        // for the nodes of a launcher that has just died
	maxReports       = 1024                   // reports that wait for the launcher; beyond them the nodes' output waits
)

// RunWarden keeps the nodes of one host until the launcher, at the other end of in and out, stops it or
// is gone. It ends every process that it started and removes what is temporary before it returns. It is
// the whole of its process: it takes the process's signals, and a reader of in stays behind.
func RunWarden(ctx context.Context, in io.Reader, out io.Writer) error {
	ctx, cancel := signal.NotifyContext(ctx, syscall.SIGTERM, syscall.SIGINT, syscall.SIGHUP)
	defer cancel()
	// A broken pipe must be an error: its signal would end the warden before it has cleaned up. It is
	// taken and not ignored, for nodes would inherit that.
	broken := make(chan os.Signal, 1)
	signal.Notify(broken, syscall.SIGPIPE)
	defer signal.Stop(broken)

	h := &hostAgent{reports: make(chan agentReport, maxReports), quit: make(chan struct{}), spawn: make(chan func()), nodes: map[message.NodeID]*child{}, sockets: controlSockets{}}
	h.tasks.Go(h.spawner)
	written := make(chan struct{})
	go func() { // ends with quit, or with the process where the launcher is frozen
		defer close(written)
		h.write(out)
	}()
	h.report(agentReport{Says: eventHello, Version: agentProtocolVersion, Pid: os.Getpid(), Address: sshServerAddress()})
	requests := make(chan agentRequest)
	go func() { // ends with in, or with the process
		defer close(requests)
		h.read(in, requests)
	}()
	stopped := false
	for !stopped {
		var req agentRequest
		var ok bool
		select {
		case <-ctx.Done():
		case req, ok = <-requests:
		}
		if !ok {
			break
		}
		stopped = req.Do == opStop
		h.handle(req)
	}
	close(h.quit) // first, so that nothing waits for a launcher that reads no more
	h.closeSockets()
	h.killAll()
	h.tasks.Wait()
	err := h.releaseHome()
	select {
	case <-written:
	case <-time.After(pipeDrainTimeout):
	}
	return err
}

// warden is one host's keeper of processes. Only the goroutine that obeys orders touches its fields,
// except where they say otherwise.
type hostAgent struct {
	home      string
	temp      bool
	stateCopy string // of cluster.json, for the nodes' directories; empty: none
	lock      *flock.Flock
	nodes     map[message.NodeID]*child
	sockets   controlSockets
	reports   chan agentReport
	spawn     chan func()
	quit      chan struct{} // closed in the end: nothing more is reported
	tasks     sync.WaitGroup
}

// child is a node's process, started once.
type child struct {
	node     message.NodeID
	run      uint64
	cmd      *exec.Cmd
	input    *stdinWriter
	output   *lineSplitter
	stderr   *tail
	reaped   chan struct{} // closed when the process has ended and was waited for
	reported chan struct{} // closed when that was reported too
}

// spawner starts processes. A parent-death signal comes when the thread that started a process ends, so
// this goroutine keeps its thread until no process is left.
func (h *hostAgent) spawner() {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	for {
		select {
		case f := <-h.spawn:
			f()
		case <-h.quit:
			return
		}
	}
}

func (h *hostAgent) report(r agentReport) {
	select {
	case h.reports <- r:
	case <-h.quit:
	}
}

// write sends reports until the end, and then those that wait. A launcher that is gone reads none.
func (h *hostAgent) write(out io.Writer) {
	for {
		select {
		case r := <-h.reports:
			_ = writeLine(out, r)
			continue
		default:
		}
		select {
		case r := <-h.reports:
			_ = writeLine(out, r)
		case <-h.quit:
			if len(h.reports) == 0 {
				return
			}
		}
	}
}

func (h *hostAgent) read(in io.Reader, requests chan<- agentRequest) {
	l := lines(in)
	for l.Scan() {
		var req agentRequest
		if err := json.Unmarshal(l.Bytes(), &req); err != nil {
			return // nobody whom we understand: end as if the launcher were gone
		}
		select {
		case requests <- req:
		case <-h.quit:
			return
		}
	}
}

// obey does an order and answers it.
func (h *hostAgent) handle(req agentRequest) {
	table := map[string]func(agentRequest) (agentReport, error){
		opHome: h.openHome, opStart: h.start, opSend: h.send, opAnswer: h.send, opSignal: h.signal, opAside: h.setAside, opCorrupt: h.corrupt, opCopy: h.updateCopies, opRemove: h.remove, opStop: h.stop,
		opPlace: h.findAddress, opReach: h.probe, opUnmap: h.unmap, opMachine: h.signalMapd,
	}
	var r agentReport
	err := error(message.Errorf(message.Unsupported, "the host agent does not support the command %s", message.Quote(req.Do)))
	if f := table[req.Do]; f != nil {
		r, err = f(req)
	}
	r.Number, r.Node, r.Run = req.Number, req.Node, req.Run
	if err != nil {
		r.Code, r.Text = message.CodeOf(err).String(), err.Error()
	}
	h.report(r)
}

// openHome makes or takes the directory that the nodes' directories are in. Its lock keeps a second
// warden out until the nodes of the first are gone, also those of a launcher that was killed just now.
// It bears the host's name, for hosts may share a file system.
func (h *hostAgent) openHome(req agentRequest) (agentReport, error) {
	home := req.Dir
	if home == "" {
		var err error
		if home, err = os.MkdirTemp("", "dmalloc-*"); err != nil {
			return agentReport{}, message.Errorf(message.InvalidArgument, "cannot create a temporary directory: %v; set TMPDIR or use --data", err)
		}
	} else if err := os.MkdirAll(home, 0o700); err != nil {
		return agentReport{}, message.Errorf(message.InvalidArgument, "cannot use %s: %v; choose a writable directory", home, err)
	}
	ctx, cancel := context.WithTimeout(context.Background(), homeLockTimeout)
	defer cancel()
	lock := flock.New(filepath.Join(home, "warden-"+req.Host+".lock"))
	ok, err := lock.TryLockContext(ctx, 10*time.Millisecond)
	if !ok {
		if err == nil || errors.Is(err, context.DeadlineExceeded) {
			err = errors.New("it is still in use by the nodes of another launcher; stop that launcher first")
		}
		return agentReport{}, message.Errorf(message.InvalidArgument, "cannot use %s: %v", home, err)
	}
	if err := checkSameCluster(home, req.Cluster, req.Host); err != nil {
		_ = lock.Unlock()
		return agentReport{}, err
	}
	h.home, h.temp, h.lock, h.stateCopy = home, req.Temp, lock, req.Copy
	if req.Temp {
		return agentReport{Dir: home}, nil
	}
	return agentReport{Dir: home, Warning: VolatileWarning(home), Stored: storedNodes(home)}, nil
}

func (h *hostAgent) send(req agentRequest) (agentReport, error) {
	if req.Do == opSend {
		h.sockets.sendPeers(req.Node, req.Line)
	}
	c := h.nodes[req.Node]
	if c == nil || c.run != req.Run || !c.alive() {
		return agentReport{}, message.Errorf(message.AlreadyDead, "node %s is not running", req.Node)
	}
	if req.Do == opAnswer {
		c.input.putReply(req.Line)
	} else {
		c.input.put(req.Line)
	}
	return agentReport{}, nil
}

func (h *hostAgent) signal(req agentRequest) (agentReport, error) {
	s, ok := map[string]syscall.Signal{"KILL": syscall.SIGKILL, "STOP": syscall.SIGSTOP, "CONT": syscall.SIGCONT}[req.Signal]
	if !ok {
		return agentReport{}, message.Errorf(message.Unsupported, "the host agent does not support signal %s", message.Quote(req.Signal))
	}
	c := h.nodes[req.Node]
	if c == nil || c.run != req.Run || !c.alive() {
		return agentReport{}, message.Errorf(message.AlreadyDead, "node %s is not running", req.Node)
	}
	if err := c.cmd.Process.Signal(s); err != nil && !errors.Is(err, os.ErrProcessDone) {
		return agentReport{}, fmt.Errorf("send SIG%s to node %s: %w", req.Signal, req.Node, err)
	}
	if s == syscall.SIGSTOP {
		return agentReport{}, c.awaitStopped()
	}
	if s == syscall.SIGCONT {
		h.sockets.signal(req.Node, req.Signal)
	}
	return agentReport{}, nil
}

// stopped waits until a stop signal has reached every thread: until then the others run on, and a node
// that was told to be frozen would still answer. Both a process that ends meanwhile and one that somebody
// else lets go on end the wait.
func (c *child) awaitStopped() error {
	for end := time.Now().Add(pauseTimeout); c.alive(); time.Sleep(100 * time.Microsecond) {
		stopped, err := platform.Stopped(c.cmd.Process.Pid)
		if stopped {
			return nil
		}
		if err != nil {
			return fmt.Errorf("wait for node %s to stop: %w", c.node, err)
		}
		if time.Now().After(end) {
			return fmt.Errorf("node %s did not stop after SIGSTOP", c.node)
		}
	}
	return nil
}

// aside moves a directory to the first free name with .lost-1, .lost-2, …
func (h *hostAgent) setAside(req agentRequest) (agentReport, error) {
	if c := h.nodes[req.Node]; c != nil && c.alive() {
		return agentReport{}, message.Errorf(message.AlreadyAlive, "node %s is running in %s", req.Node, req.Dir)
	}
	if _, err := os.Lstat(req.Dir); errors.Is(err, os.ErrNotExist) {
		return agentReport{}, nil
	}
	to, err := moveAside(req.Dir)
	if err != nil {
		return agentReport{}, message.Errorf(message.InvalidArgument, "cannot move aside the old files of node %s: %v", req.Node, err)
	}
	return agentReport{Dir: to}, nil
}

// remove ends a node that has left for good and deletes its files. Nothing else waits for it here but orders.
func (h *hostAgent) remove(req agentRequest) (agentReport, error) {
	h.sockets.close(req.Node)
	if c := h.nodes[req.Node]; c != nil {
		_ = c.cmd.Process.Signal(syscall.SIGCONT)
		_ = c.cmd.Process.Signal(syscall.SIGTERM)
		select {
		case <-c.reported:
		case <-time.After(stopGracePeriod):
			_ = c.cmd.Process.Kill()
			<-c.reported
		}
		delete(h.nodes, req.Node)
	}
	if err := removeFiles(req.Dir); err != nil {
		return agentReport{}, message.Errorf(message.InvalidArgument, "cannot delete the files of node %s: %v", req.Node, err)
	}
	return agentReport{}, nil
}

// stop ends every node, politely first. Frozen ones are woken for that.
func (h *hostAgent) stop(agentRequest) (agentReport, error) {
	h.closeSockets()
	for _, c := range h.nodes {
		_ = c.cmd.Process.Signal(syscall.SIGCONT)
		_ = c.cmd.Process.Signal(syscall.SIGTERM)
	}
	grace := time.NewTimer(stopGracePeriod)
	defer grace.Stop()
	for _, c := range h.nodes {
		select {
		case <-c.reported:
			continue
		case <-grace.C:
		}
		break
	}
	h.killAll()
	return agentReport{}, h.releaseHome()
}

// kill ends every node at once and waits until they are gone.
func (h *hostAgent) killAll() {
	for _, c := range h.nodes {
		_ = c.cmd.Process.Kill() // of a process that has ended it knows that, and signals nobody else
	}
	for _, c := range h.nodes {
		<-c.reported
	}
}

// leave removes the temporary directory and gives the lock back.
func (h *hostAgent) releaseHome() error {
	var err error
	if h.temp && h.home != "" {
		if err = os.RemoveAll(h.home); err != nil {
			err = fmt.Errorf("remove the temporary directory: %w", err)
		}
	}
	h.temp = false
	if h.lock != nil {
		err = errors.Join(err, h.lock.Unlock())
		h.lock = nil
	}
	return err
}
