package launcher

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
	pauseTimeout     = 5 * time.Second        // for every thread of a process to stop after SIGSTOP
	homeLockTimeout  = 4 * time.Second        // for the nodes of a launcher that has just died to exit
	maxReports       = 1024                   // queued reports; when the queue is full, the nodes' output blocks
)

// RunHostAgent runs the host agent, which manages the nodes of one host for the launcher at the other end of in and out. It returns
// when the launcher stops it or disappears, after killing every process that it started and removing temporary files. It must
// have the process to itself: it handles the process's signals, and leaves behind a goroutine that reads from in.
func RunHostAgent(ctx context.Context, in io.Reader, out io.Writer) error {
	ctx, cancel := signal.NotifyContext(ctx, syscall.SIGTERM, syscall.SIGINT, syscall.SIGHUP)
	defer cancel()
	// A broken pipe must result in an error, because SIGPIPE would kill the host agent before it has cleaned up. The signal is
	// caught and not ignored, because nodes would inherit an ignored signal.
	broken := make(chan os.Signal, 1)
	signal.Notify(broken, syscall.SIGPIPE)
	defer signal.Stop(broken)

	h := &hostAgent{reports: make(chan agentReport, maxReports), quit: make(chan struct{}), spawn: make(chan func()), nodes: map[message.NodeID]*child{}, sockets: controlSockets{}}
	h.tasks.Go(h.spawner)
	written := make(chan struct{})
	go func() { // ends with quit, or with the process if the launcher does not read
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
	close(h.quit) // first, so that nothing blocks on a launcher that no longer reads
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

// hostAgent manages the node processes of one host. Other goroutines use only its channels; the remaining fields belong to the
// goroutine that handles requests.
type hostAgent struct {
	home      string
	temp      bool
	stateCopy string // the copy of cluster.json for the nodes' directories; empty: none
	lock      *flock.Flock
	nodes     map[message.NodeID]*child
	sockets   controlSockets
	reports   chan agentReport
	spawn     chan func()
	quit      chan struct{} // closed at shutdown; later reports may be dropped
	tasks     sync.WaitGroup
}

// child is one run of a node's process.
type child struct {
	node     message.NodeID
	run      uint64
	cmd      *exec.Cmd
	input    *stdinWriter
	output   *lineSplitter
	stderr   *tail
	reaped   chan struct{} // closed when the process has exited and been reaped
	reported chan struct{} // closed when the exit has also been reported
}

// spawner starts processes. The kernel sends the parent-death signal when the thread that started a process exits, so this
// goroutine stays locked to its thread until shutdown.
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

// write sends reports until shutdown, and then flushes the queue. It ignores errors, because the launcher may be gone.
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
			return // treat invalid input as if the launcher were gone
		}
		select {
		case requests <- req:
		case <-h.quit:
			return
		}
	}
}

// handle executes a request and replies to it.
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

// openHome creates or reuses the parent of the node directories, and locks it. The lock keeps a second host agent out until the
// first one's nodes have exited, even if their launcher was just killed. The lock file is named after the host, because hosts may
// share a file system.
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
	if err = checkSameCluster(home, req.Cluster, req.Host, req.Fresh); err == nil && req.Fresh {
		err = moveUnfinished(home)
	}
	if err != nil {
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

// awaitStopped waits until SIGSTOP has stopped every thread, because until then the node could still answer requests. It also
// returns if the process exits. If another process continues the node first, the wait times out.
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

// setAside renames a node's directory by appending the first unused suffix of .lost-1, .lost-2, …
func (h *hostAgent) setAside(req agentRequest) (agentReport, error) {
	if c := h.nodes[req.Node]; c != nil && c.alive() {
		return agentReport{}, message.Errorf(message.AlreadyAlive, "node %s is running in %s", req.Node, req.Dir)
	}
	if _, err := os.Lstat(req.Dir); errors.Is(err, os.ErrNotExist) {
		return agentReport{}, nil
	}
	to, err := moveAside(req.Dir, req.Dir)
	if err != nil {
		return agentReport{}, message.Errorf(message.InvalidArgument, "cannot move aside the old files of node %s: %v", req.Node, err)
	}
	return agentReport{Dir: to}, nil
}

// remove stops a node that has left the cluster, and deletes its files. Only later requests are blocked while it waits.
func (h *hostAgent) remove(req agentRequest) (agentReport, error) {
	h.sockets.handOver(req.Node)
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

// stop sends every node SIGTERM, and SIGKILL after stopGracePeriod. Paused nodes are continued first.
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

// killAll sends every node SIGKILL, and waits until all have exited.
func (h *hostAgent) killAll() {
	for _, c := range h.nodes {
		_ = c.cmd.Process.Kill() // a no-op for a reaped process, so a reused PID is never signaled
	}
	for _, c := range h.nodes {
		<-c.reported
	}
}

// releaseHome removes the directory if it is temporary, and releases the lock.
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
