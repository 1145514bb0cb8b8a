package launcher

import (
	"bytes"
	"errors"
	"io"
	"os"
	"os/exec"
	"sync"
	"syscall"

	"dmalloc/internal/sys/platform"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

// maxNodeLine is the length at which a line of a node's output is split.
const maxNodeLine = 64 << 10

// start creates a node's directory if necessary, and starts the node in it.
func (h *hostAgent) start(req agentRequest) (agentReport, error) {
	if c := h.nodes[req.Node]; c != nil && c.alive() {
		return agentReport{}, message.Errorf(message.AlreadyAlive, "node %s is already running (process %d)", req.Node, c.cmd.Process.Pid)
	}
	if req.Kept && !hasNodeFiles(req.Dir) { // Kept: the node has run before, so it must not start empty (LAUNCHER4)
		return agentReport{}, message.Errorf(message.Corrupt,
			"the files of node %s in %s are missing; run `revive %s --wipe` to start it empty", req.Node, req.Dir, req.Node)
	}

	if err := os.MkdirAll(req.Dir, 0o700); err != nil {
		return agentReport{}, message.Errorf(message.InvalidArgument, "node %s cannot use %s: %v; choose a writable directory", req.Node, req.Dir, err)
	}
	h.writeCopy(req.Dir) // the backup copy of cluster.json

	// Prepare the process, which is this same binary. Each line of its output becomes a report to the launcher.
	path, err := program("") // "" selects the running binary
	if err != nil {
		return agentReport{}, err
	}
	c := &child{
		node:     req.Node,
		run:      req.Run,
		stderr:   &tail{},
		reaped:   make(chan struct{}),
		reported: make(chan struct{}),
	}
	c.cmd = exec.Command(path, req.Args...)
	c.cmd.Env = append(os.Environ(), "DMALLOC_CONFIG=-") // the node reads standard input, and ignores the other DMALLOC_* settings
	if name, err := executable(); err == nil {
		c.cmd.Args[0] = name // what ps shows
	}
	c.output = &lineSplitter{line: func(line string) {
		h.report(agentReport{Says: eventLine, Node: req.Node, Run: req.Run, Line: line})
	}}
	c.cmd.Dir = req.Dir
	c.cmd.SysProcAttr = platform.ChildAttr() // makes the kernel kill the node if the host agent dies, where that is supported
	c.cmd.WaitDelay = pipeDrainTimeout
	c.cmd.Stdout = c.output
	c.cmd.Stderr = c.stderr
	in, err := c.cmd.StdinPipe()
	if err != nil {
		return agentReport{}, message.Errorf(message.Busy, "cannot start node %s: %v", req.Node, err)
	}

	started := make(chan error, 1)
	// The kernel kills the node when the thread that started it exits. So start it on the spawner's thread, which outlives it.
	h.spawn <- func() { started <- c.cmd.Start() }
	if err := <-started; errors.Is(err, syscall.EAGAIN) {
		return agentReport{}, message.Errorf(message.Busy, "cannot start node %s: %v; %s", req.Node, err, threadLimitAdvice)
	} else if err != nil {
		return agentReport{}, message.Errorf(message.Busy, "cannot start node %s: %v", req.Node, err)
	}

	c.input = newStdinWriter(in)
	c.input.put(req.Line) // the node's configuration
	h.nodes[req.Node] = c
	h.sockets.open(req.Node, req.Line) // the socket through which programs reach the node's mapd
	h.tasks.Go(func() { h.reap(c) })
	return agentReport{Pid: c.cmd.Process.Pid}, nil
}

// reap waits for a node's process to exit, and reports how it ended.
func (h *hostAgent) reap(c *child) {
	err := c.cmd.Wait()
	exitText := "exited with status 0"
	if status, ok := errors.AsType[*exec.ExitError](err); ok {
		exitText = status.Error()
	}

	c.input.close()
	close(c.reaped) // first, because report may block
	h.report(agentReport{Says: eventExited, Node: c.node, Run: c.run, Text: exitText, Last: c.stderr.String()})
	close(c.reported) // the host agent waits for this when it removes the node, and when it shuts down
}

// alive reports whether the process has not been reaped yet.
func (c *child) alive() bool {
	select {
	case <-c.reaped:
		return false
	default:
		return true
	}
}

// program returns path or, if that is empty, a path with which to execute the running binary again. On Linux that is
// /proc/self/exe, which still starts this build after its file has been replaced.
func program(path string) (string, error) {
	if path != "" {
		return path, nil
	}
	if self, err := platform.Executable(); err == nil {
		return self, nil
	}
	return executable()
}

// executable returns the file name that the running binary was started from.
func executable() (string, error) {
	path, err := os.Executable()
	if err != nil {
		return "", message.Errorf(message.Unsupported, "cannot locate the dmalloc binary to start nodes: %v", err)
	}
	return path, nil
}

// maxQueuedReplies limits the replies that a node has not read yet. The launcher executes no more requests than this at a time.
const maxQueuedReplies = maxActiveRequests

// stdinWriter writes lines to a node's standard input without ever blocking the caller, even if the node does not read. It
// buffers the first line (the configuration), the latest peer list, and the replies to requests that the node forwarded.
type stdinWriter struct {
	mu      sync.Mutex
	config  *string // the first line; nil until it is queued
	peers   *string // the latest peer list; nil once it is written
	replies []string
	closed  bool

	wake chan struct{} // tells run that the fields above have changed
	done chan struct{} // closed when run has returned
	in   io.WriteCloser
}

func newStdinWriter(in io.WriteCloser) *stdinWriter {
	w := &stdinWriter{in: in, wake: make(chan struct{}, 1), done: make(chan struct{})}
	go w.run() // close stops it and waits for it
	return w
}

// put queues the configuration on the first call. Later calls queue a peer list, which replaces any that is not written yet.
func (w *stdinWriter) put(line string) {
	w.mu.Lock()
	if w.config == nil {
		w.config = &line
	} else {
		w.peers = &line
	}
	w.mu.Unlock()
	w.notify()
}

// putReply queues a line that later lines do not replace. If the queue is full it drops the oldest reply, whose caller has given
// up by then.
func (w *stdinWriter) putReply(line string) {
	w.mu.Lock()
	w.replies = append(w.replies, line)
	excess := max(0, len(w.replies)-maxQueuedReplies)
	w.replies = w.replies[excess:]
	w.mu.Unlock()
	w.notify()
}

func (w *stdinWriter) notify() {
	wait.Signal(w.wake)
}

// run writes the queued lines until the writer is closed or a write fails.
func (w *stdinWriter) run() {
	defer close(w.done)
	configSent := false
	for range w.wake {
		w.mu.Lock()
		var batch []string
		if w.config != nil && !configSent {
			batch = append(batch, *w.config)
			configSent = true
		}
		if w.peers != nil {
			batch = append(batch, *w.peers)
			w.peers = nil
		}
		batch = append(batch, w.replies...)
		w.replies = nil
		closed := w.closed
		w.mu.Unlock()
		if closed {
			return
		}

		for _, line := range batch {
			if _, err := io.WriteString(w.in, line+"\n"); err != nil {
				return // the process is gone or closed its input
			}
		}
	}
}

// close discards the unwritten lines. A Write in progress fails, because the pipe is closed or has no reader.
func (w *stdinWriter) close() {
	w.mu.Lock()
	w.closed = true
	w.mu.Unlock()

	_ = w.in.Close()
	w.notify()
	<-w.done
}

// lineSplitter splits a process's output into lines. It breaks up lines longer than maxNodeLine.
type lineSplitter struct {
	line func(string) // called with each line, without its newline
	rest []byte       // the start of a line whose end has not been written yet
}

func (s *lineSplitter) Write(b []byte) (int, error) {
	n := len(b)
	for len(b) > 0 {
		i := bytes.IndexByte(b, '\n')
		if i >= 0 && len(s.rest)+i <= maxNodeLine {
			s.line(string(append(s.rest, b[:i]...)))
			s.rest = s.rest[:0]
			b = b[i+1:]
			continue
		}

		// The line is incomplete or too long. Buffer as much of it as fits.
		take := min(len(b), maxNodeLine-len(s.rest))
		s.rest = append(s.rest, b[:take]...)
		b = b[take:]
		if len(s.rest) == maxNodeLine {
			s.line(string(s.rest))
			s.rest = s.rest[:0]
		}
	}
	return n, nil
}
