package launcher

import (
	"bytes"
	"errors"
	"io"
	"os"
	"os/exec"
	"slices"
	"strings"
	"sync"

	"dmalloc/internal/sys/platform"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

const (
	maxTailBytes = 4 << 10 // how much of a process's error output is kept
	maxNodeLine  = 64 << 10
	maxTailLines = 12
)

// start creates a node's directory if necessary, and starts the node in it.
func (h *hostAgent) start(req agentRequest) (agentReport, error) {
	if c := h.nodes[req.Node]; c != nil && c.alive() {
		return agentReport{}, message.Errorf(message.AlreadyAlive, "node %s is already running (process %d)", req.Node, c.cmd.Process.Pid)
	}
	if req.Kept {
		if names, err := dataFiles(req.Dir); err != nil || !slices.ContainsFunc(names, func(name string) bool { return name != clusterFile }) {
			return agentReport{}, message.Errorf(message.Corrupt, "the files of node %s in %s are missing; run `revive %s --wipe` to start it empty", req.Node, req.Dir, req.Node)
		}
	}
	if err := os.MkdirAll(req.Dir, 0o700); err != nil {
		return agentReport{}, message.Errorf(message.InvalidArgument, "node %s cannot use %s: %v; choose a writable directory", req.Node, req.Dir, err)
	}
	h.writeCopy(req.Dir)
	path, err := program("")
	if err != nil {
		return agentReport{}, err
	}
	c := &child{node: req.Node, run: req.Run, stderr: &tail{}, reaped: make(chan struct{}), reported: make(chan struct{})}
	c.cmd = exec.Command(path, req.Args...)
	c.cmd.Env = append(os.Environ(), "DMALLOC_CONFIG=-") // the node reads standard input, and ignores the other DMALLOC_* settings
	if name, err := executable(); err == nil {
		c.cmd.Args[0] = name // what ps shows
	}
	c.output = &lineSplitter{line: func(line string) { h.report(agentReport{Says: eventLine, Node: req.Node, Run: req.Run, Line: line}) }}
	c.cmd.Dir, c.cmd.SysProcAttr, c.cmd.WaitDelay = req.Dir, platform.ChildAttr(), pipeDrainTimeout
	c.cmd.Stdout, c.cmd.Stderr = c.output, c.stderr
	in, err := c.cmd.StdinPipe()
	if err != nil {
		return agentReport{}, message.Errorf(message.Busy, "cannot start node %s: %v", req.Node, err)
	}
	started := make(chan error, 1)
	h.spawn <- func() { started <- c.cmd.Start() }
	if err := <-started; err != nil {
		return agentReport{}, message.Errorf(message.Busy, "cannot start node %s: %v", req.Node, err)
	}
	c.input = newStdinWriter(in)
	c.input.put(req.Line)
	h.nodes[req.Node] = c
	h.sockets.open(req.Node, req.Line)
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
	close(c.reaped)
	h.report(agentReport{Says: eventExited, Node: c.node, Run: c.run, Text: exitText, Last: c.stderr.String()})
	close(c.reported)
}

func (c *child) alive() bool {
	select {
	case <-c.reaped:
		return false
	default:
		return true
	}
}

// program returns path, or the path of the running binary if path is empty.
func program(path string) (string, error) {
	if path != "" {
		return path, nil
	}
	if self, err := platform.Executable(); err == nil {
		return self, nil
	}
	return executable()
}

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
	first   *string
	latest  *string
	replies []string
	closed  bool
	wake    chan struct{}
	done    chan struct{}
	in      io.WriteCloser
}

func newStdinWriter(in io.WriteCloser) *stdinWriter {
	f := &stdinWriter{in: in, wake: make(chan struct{}, 1), done: make(chan struct{})}
	go f.run() // close stops it and waits for it
	return f
}

// put queues the configuration on the first call. Later calls queue a peer list, which replaces any that is not written yet.
func (f *stdinWriter) put(line string) {
	f.mu.Lock()
	if f.first == nil {
		f.first = &line
	} else {
		f.latest = &line
	}
	f.mu.Unlock()
	f.notify()
}

// putReply queues a line that later lines do not replace. If the queue is full it drops the oldest reply, whose caller has given
// up by then.
func (f *stdinWriter) putReply(line string) {
	f.mu.Lock()
	f.replies = append(f.replies, line)
	f.replies = f.replies[max(0, len(f.replies)-maxQueuedReplies):]
	f.mu.Unlock()
	f.notify()
}

func (f *stdinWriter) notify() {
	wait.Signal(f.wake)
}

func (f *stdinWriter) run() {
	defer close(f.done)
	began := false
	for range f.wake {
		f.mu.Lock()
		var out []string
		if f.first != nil && !began {
			out, began = append(out, *f.first), true
		}
		if f.latest != nil {
			out, f.latest = append(out, *f.latest), nil
		}
		out, f.replies = append(out, f.replies...), nil
		closed := f.closed
		f.mu.Unlock()
		if closed {
			return
		}
		for _, line := range out {
			if _, err := io.WriteString(f.in, line+"\n"); err != nil {
				return // the process is gone or closed its input
			}
		}
	}
}

// close discards the unwritten lines. A Write in progress fails, because the pipe is closed or has no reader.
func (f *stdinWriter) close() {
	f.mu.Lock()
	f.closed = true
	f.mu.Unlock()
	_ = f.in.Close()
	f.notify()
	<-f.done
}

// lineSplitter splits a process's output into lines. It breaks up lines longer than maxNodeLine.
type lineSplitter struct {
	line func(string)
	rest []byte
}

func (s *lineSplitter) Write(b []byte) (int, error) {
	n := len(b)
	for len(b) > 0 {
		i := bytes.IndexByte(b, '\n')
		if i >= 0 && len(s.rest)+i <= maxNodeLine {
			s.line(string(append(s.rest, b[:i]...)))
			s.rest, b = s.rest[:0], b[i+1:]
			continue
		}
		take := min(len(b), maxNodeLine-len(s.rest))
		s.rest, b = append(s.rest, b[:take]...), b[take:]
		if len(s.rest) == maxNodeLine {
			s.line(string(s.rest))
			s.rest = s.rest[:0]
		}
	}
	return n, nil
}

// tail is a writer that keeps only the last maxTailBytes bytes.
type tail struct {
	mu   sync.Mutex
	text []byte
}

func (t *tail) Write(b []byte) (int, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.text = append(t.text, b[max(0, len(b)-maxTailBytes):]...)
	if over := len(t.text) - maxTailBytes; over > 0 {
		t.text = append(t.text[:0], t.text[over:]...)
	}
	return len(b), nil
}

// String returns the last maxTailLines lines.
func (t *tail) String() string {
	t.mu.Lock()
	defer t.mu.Unlock()
	text := strings.ToValidUTF8(strings.TrimSpace(string(t.text)), "?")
	all := strings.Split(text, "\n")
	return strings.Join(all[max(0, len(all)-maxTailLines):], "\n")
}
