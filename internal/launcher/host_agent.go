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
	maxReports       = 1024                   // queued reports; when the queue is full, the nodes' output blocks
)

// RunHostAgent runs the host agent, which manages the nodes of one host for the launcher at the other end of in and out. It returns
// when the launcher stops it or disappears, after killing every process that it started. It must have the process to itself: it
// handles the process's signals, and leaves behind a goroutine that reads from in.
func RunHostAgent(ctx context.Context, in io.Reader, out io.Writer) error {
	ctx, cancel := signal.NotifyContext(ctx, syscall.SIGTERM, syscall.SIGINT, syscall.SIGHUP)
	defer cancel()

	// A broken pipe must result in an error, because SIGPIPE would kill the host agent before it has cleaned up. The signal is
	// caught and not ignored, because nodes would inherit an ignored signal.
	broken := make(chan os.Signal, 1)
	signal.Notify(broken, syscall.SIGPIPE)
	defer signal.Stop(broken)

	h := &hostAgent{
		reports: make(chan agentReport, maxReports),
		quit:    make(chan struct{}),
		spawn:   make(chan func()),
		nodes:   map[message.NodeID]*child{},
		sockets: controlSockets{},
	}
	h.tasks.Go(h.spawner)

	// A login script may have printed text without a newline, such as the escape sequence that sets a window's title.
	_, _ = io.WriteString(out, "\n")

	// Start the goroutines that write reports and read requests. The first report is the hello.
	written := make(chan struct{})
	go func() { // ends with quit, or with the process if the launcher does not read
		defer close(written)
		h.write(out)
	}()
	h.report(agentReport{
		Says:    eventHello,
		Version: agentProtocolVersion,
		Pid:     os.Getpid(),
		Address: sshServerAddress(),
	})

	requests := make(chan agentRequest)
	go func() { // ends with in, or with the process
		defer close(requests)
		h.read(in, requests)
	}()

	h.serve(ctx, requests)

	// Shut down. After opStop, most of this has already been done.
	close(h.quit)    // first, so that nothing blocks on a launcher that no longer reads
	h.closeSockets() // each mapd saves the pages of programs, which needs the nodes
	h.killAll()
	h.tasks.Wait()
	err := h.releaseRoot(!h.remote) // a launcher on another machine may come back (LAUNCHER10)
	// Give the last reports a moment to be written.
	select {
	case <-written:
	case <-time.After(pipeDrainTimeout):
	}
	return err
}

// serve handles requests one at a time, until it has handled opStop, the requests or ctx end, or it gives way to a successor.
func (h *hostAgent) serve(ctx context.Context, requests <-chan agentRequest) {
	missed := 0 // the launcher's pings, since its last request
	for {
		select {
		case <-ctx.Done():
			return
		case <-h.pingDue:
			missed++
			if missed > orphanedAfter && h.hasSuccessor() {
				return
			}
		case req, ok := <-requests:
			if !ok {
				return
			}
			missed = 0
			h.handle(req)
			if req.Do == opStop {
				return
			}
		}
	}
}

// hostAgent manages the node processes of one host. Other goroutines use only its channels; the remaining fields belong to the
// goroutine that handles requests.
type hostAgent struct {
	root      string                    // the parent of the node directories; set by openRoot, like the next five fields
	temp      bool                      // the cluster is temporary
	remote    bool                      // the launcher is on another machine
	pingDue   <-chan time.Time          // ticks whenever such a launcher should have pinged; otherwise nil
	stateCopy string                    // the copy of cluster.json to write into each node's directory; "" for none
	lock      *flock.Flock              // on root
	nodes     map[message.NodeID]*child // the latest run of each node, which may have exited
	sockets   controlSockets            // by node, the socket of its mapd
	reports   chan agentReport          // to the launcher
	spawn     chan func()               // functions for spawner to run
	quit      chan struct{}             // closed at shutdown; later reports may be dropped
	tasks     sync.WaitGroup
}

// child is one run of a node's process.
type child struct {
	node     message.NodeID
	run      uint64 // the launcher's number for this run; send and signal refuse a request that names another
	cmd      *exec.Cmd
	input    *stdinWriter  // queues the lines for its standard input
	output   *lineSplitter // receives its standard output
	stderr   *tail         // the end of its error output
	reaped   chan struct{} // closed when the process has exited and been reaped
	reported chan struct{} // closed when the exit has also been reported
}

// spawner starts processes. A node is started with a parent-death signal, so that it dies with the host agent. The kernel
// sends that signal as soon as the thread that started the process exits, even if the host agent still runs. So this goroutine
// stays locked to its thread until shutdown.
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

// report queues a report for the launcher. It blocks while the queue is full, except at shutdown.
func (h *hostAgent) report(r agentReport) {
	select {
	case h.reports <- r:
	case <-h.quit:
	}
}

// write sends reports until shutdown, and then flushes the queue. It ignores errors, because the launcher may be gone.
func (h *hostAgent) write(out io.Writer) {
	for {
		// Queued reports take priority over quit.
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

// read decodes the launcher's requests until the input ends or the host agent shuts down.
func (h *hostAgent) read(in io.Reader, requests chan<- agentRequest) {
	scanner := lines(in)
	for scanner.Scan() {
		var req agentRequest
		if err := json.Unmarshal(scanner.Bytes(), &req); err != nil {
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
	handlers := map[string]func(agentRequest) (agentReport, error){
		opOpenRoot: h.openRoot,
		opStart:    h.start,
		opSend:     h.send,
		opAnswer:   h.send,
		opSignal:   h.signal,
		opAside:    h.setAside,
		opCorrupt:  h.corrupt,
		opCopy:     h.updateCopies,
		opRemove:   h.remove,
		opStop:     h.stop,
		opPlace:    h.findAddress,
		opReach:    h.probe,
		opPing:     h.pong,
		opUnmap:    h.unmap,
		opMachine:  h.signalMapd,
	}

	var r agentReport
	var err error
	if handler := handlers[req.Do]; handler != nil {
		r, err = handler(req)
	} else {
		err = message.Errorf(message.Unsupported, "the host agent does not support the command %s", message.Quote(req.Do))
	}

	r.Number = req.Number
	r.Node = req.Node
	r.Run = req.Run
	if err != nil {
		r.Code = message.CodeOf(err).String()
		r.Text = err.Error()
	}
	h.report(r)
}

// send executes opSend and opAnswer, which queue a line for a node's standard input. The line of opSend is a peer list, which a
// later one may replace in the queue. That of opAnswer is never replaced.
func (h *hostAgent) send(req agentRequest) (agentReport, error) {
	if req.Do == opSend {
		h.sockets.sendPeers(req.Node, req.Line) // mapd needs the peers even while its node is dead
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

// signalsByName holds the signals that opSignal may send.
var signalsByName = map[string]syscall.Signal{
	"KILL": syscall.SIGKILL,
	"STOP": syscall.SIGSTOP,
	"CONT": syscall.SIGCONT,
}

// signal executes opSignal. After SIGSTOP, it waits until the process has stopped.
func (h *hostAgent) signal(req agentRequest) (agentReport, error) {
	s, ok := signalsByName[req.Signal]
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
		h.sockets.signal(req.Node, req.Signal) // resume mapd too, in case the whole machine was paused
	}
	return agentReport{}, nil
}

// awaitStopped waits until SIGSTOP has stopped every thread, because until then the node could still answer requests. It also
// returns if the process exits. If another process continues the node first, the wait times out.
func (c *child) awaitStopped() error {
	deadline := time.Now().Add(pauseTimeout)
	for c.alive() {
		stopped, err := platform.Stopped(c.cmd.Process.Pid)
		if stopped {
			return nil
		}
		if err != nil {
			return fmt.Errorf("wait for node %s to stop: %w", c.node, err)
		}
		if time.Now().After(deadline) {
			return fmt.Errorf("node %s did not stop after SIGSTOP", c.node)
		}
		time.Sleep(100 * time.Microsecond)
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

// remove stops a node that has left the cluster, and deletes its files. While it waits, later requests wait too, but reports
// continue.
func (h *hostAgent) remove(req agentRequest) (agentReport, error) {
	h.sockets.handOver(req.Node) // the node's mapd first gives the pages of programs to other nodes
	if c := h.nodes[req.Node]; c != nil {
		_ = c.cmd.Process.Signal(syscall.SIGCONT) // a paused node could not handle SIGTERM
		_ = c.cmd.Process.Signal(syscall.SIGTERM)
		select {
		case <-c.reported: // it has exited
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
waiting:
	for _, c := range h.nodes {
		select {
		case <-c.reported:
		case <-grace.C:
			break waiting
		}
	}

	h.killAll()
	const clusterEnded = true
	return agentReport{}, h.releaseRoot(clusterEnded)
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
