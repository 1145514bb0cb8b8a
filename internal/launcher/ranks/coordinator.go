package ranks

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"os/signal"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"dmalloc/client"
	"dmalloc/internal/sys/platform"
	"dmalloc/internal/sys/watchdog"
	"dmalloc/message"
)

// MaxRanks limits a job, because each rank costs a supervisor process, and a remote one also a remote shell.
const MaxRanks = 256

const (
	loginTime = 30 * time.Second // for a supervisor's greeting
	maxLogins = 8                // ranks that prepare at once on one host; by default, sshd drops logins beyond 10
	maxTail   = 1 << 10          // bytes kept of a remote shell's error output
)

// Job describes a parallel job.
type Job struct {
	Spec           Spec
	Ranks          int
	Nodes          []client.Node // rank i runs on Nodes[i%len(Nodes)]
	Chosen         bool          // the user chose Nodes, so ranks use no other node
	SupervisorArgs []string      // the arguments with which dmalloc calls Supervise
	RemoteShell    string        // as in launcher.Config
	RemoteBinary   string
}

// rank is the launcher's end of a supervisor.
type rank struct {
	*link
	number   int
	node     message.NodeID
	host     string // empty for this one
	cmd      *exec.Cmd
	turn     chan struct{} // closed when it may connect
	first    bool          // on its host
	exited   bool
	finished bool
}

func (r *rank) String() string {
	if r.host != "" {
		return fmt.Sprintf("rank %d on node %s (host %s)", r.number, r.node, r.host)
	}
	return fmt.Sprintf("rank %d on node %s", r.number, r.node)
}

// event is a supervisor's frame, or the loss of its link.
type event struct {
	frame
	rank *rank
	lost error
}

// coordinator is the state of Run. Only that goroutine uses the fields below events.
type coordinator struct {
	threads     bool
	ranks       []*rank
	outputs     [streams]*output
	orphans     atomic.Bool // a supervisor on this host may have left its processes to the launcher
	events      chan event
	waiting     map[string][]*rank // by host: the ranks whose turn has not come
	counts      map[kind]int       // of the ranks that are ready, have exited and have finished
	heap        string
	started     bool
	ending      bool
	failure     *Failure       // the first one
	interrupt   syscall.Signal // the latest signal that asked the job to end
	interrupted time.Time
	stopping    bool             // the user has sent SIGINT or SIGTERM
	lingering   <-chan time.Time // not nil once a rank has failed after that, and the others may still be saving their work
	killed      []string         // the ranks that needed SIGKILL
	notices     chan []byte      // lines for standard error
}

// Run runs a job on the process's standard streams and forwards the process's signals to it. It returns nil if all ranks succeed.
// The process should then exit, because goroutines may still be blocked on those streams.
func Run(ctx context.Context, job Job) *Failure {
	l := &coordinator{threads: job.Spec.Threads, events: make(chan event), waiting: map[string][]*rank{}, counts: map[kind]int{}}
	if err := errors.Join(platform.AdoptOrphans(), l.place(ctx, job)); err != nil {
		return &Failure{statusFailed, err.Error()}
	}
	broken := make(chan error, streams)
	l.openOutputs(func(err error) { broken <- err })
	signals := make(chan os.Signal, maxQueued)
	signal.Notify(signals, append(watchdog.Signals(), syscall.SIGTSTP)...)
	defer signal.Stop(signals)
	signal.Notify(make(chan os.Signal, 1), syscall.SIGPIPE) // a write then returns EPIPE
	var processes, forwarding sync.WaitGroup
	l.notices = make(chan []byte, 1)
	go l.outputs[stderr].forward(l.notices, func() {}) // ends with the process
	for _, r := range l.ranks {
		processes.Go(func() { l.attend(r) })
		for s := stdout; s <= stderr; s++ {
			forwarding.Go(func() { l.outputs[s].forward(r.chunks[s], func() { r.send(frame{Kind: consumed, N: s}) }) })
		}
	}
	for host := range l.waiting {
		l.admit(host, 1) // alone, because it may have to compile the preload library
	}
	gone, flushed := make(chan struct{}), make(chan struct{})
	go func() {
		processes.Wait()
		if l.orphans.Load() {
			watchdog.NewTree(0).Kill()
		}
		close(gone)
		forwarding.Wait()
		close(flushed)
	}()
	var impatient <-chan time.Time
	for {
		select {
		case e := <-l.events:
			l.handle(e)
		case sig := <-signals:
			l.forward(sig.(syscall.Signal))
		case err := <-broken:
			l.failOutput(err)
		case <-l.lingering:
			if !l.ending {
				l.notices <- fmt.Appendf(nil, "dmalloc: waiting for %s to finish after %s; send the signal again to end the job\n", l.running(), unix.SignalName(l.interrupt))
			}
		case <-impatient: // the user wants the job to end, but nobody reads the rest of its output
			l.fail(statusSignal+int(l.interrupt), "")
			l.closeLinks()
			for {
				select {
				case <-l.events:
				case <-gone:
					return &Failure{Status: l.failure.Status} // a message could block too
				}
			}
		case <-flushed:
			if len(broken) > 0 {
				l.failOutput(<-broken)
			}
			if l.failure != nil && l.failure.Text != "" {
				if len(l.killed) > 0 {
					l.failure.Text += fmt.Sprintf("; %s did not end within %v of SIGTERM, and got SIGKILL", rankList(l.killed), grace)
				}
				l.outputs[stderr].endLine()
			}
			return l.failure
		}
		if l.ending && impatient == nil && time.Since(l.interrupted) < grace {
			impatient = time.After(2 * grace)
		}
	}
}

func (l *coordinator) openOutputs(failed func(error)) {
	l.outputs[stdout], l.outputs[stderr] = &output{w: os.Stdout, failed: failed}, &output{w: os.Stderr, failed: failed}
	a, _ := os.Stdout.Stat() // SameFile is false after an error
	b, _ := os.Stderr.Stat()
	if os.SameFile(a, b) { // on a terminal or after 2>&1, the lines of both streams must take turns
		l.outputs[stderr] = l.outputs[stdout]
	}
}

// admit lets the next n ranks of a host connect.
func (l *coordinator) admit(host string, n int) {
	for ; n > 0 && len(l.waiting[host]) > 0; n-- {
		close(l.waiting[host][0].turn)
		l.waiting[host] = l.waiting[host][1:]
	}
}

func (l *coordinator) handle(e event) {
	r := e.rank
	switch {
	case r.finished:
	case e.lost != nil || e.Kind == finished:
		if e.lost != nil && l.started {
			l.fail(statusLost, "lost %s: %v", r, e.lost)
		} else if e.lost != nil {
			l.fail(statusLost, "cannot start %s: %v", r, e.lost)
		}
		if r.finished = true; e.N != 0 {
			l.killed = append(l.killed, strconv.Itoa(r.number))
		}
		if l.all(finished) {
			l.closeLinks() // RANKS1
		}
	case e.Kind == failed:
		l.fail(e.N, "cannot start %s: %s", r, e.Text)
	case e.Kind == ready && !l.ending:
		l.heap, r.node = cmp.Or(l.heap, e.Text), message.NodeID(e.N)
		if l.admit(r.host, 1); r.first {
			l.admit(r.host, maxLogins-1)
		}
		if l.started = l.all(ready); l.started {
			l.broadcast(frame{Kind: start, Text: l.heap})
			if !l.threads {
				go l.ranks[0].sendStream(stdin, input{})
			}
		}
	case e.Kind == exited:
		l.handleExit(r, syscall.WaitStatus(e.N))
	}
}

func (l *coordinator) handleExit(r *rank, status syscall.WaitStatus) {
	var failure *Failure
	if status.Signaled() {
		failure = &Failure{statusSignal + int(status.Signal()), fmt.Sprintf("%s was killed by %s", r, cmp.Or(unix.SignalName(status.Signal()), status.Signal().String()))}
	} else if status.ExitStatus() != 0 {
		failure = &Failure{status.ExitStatus(), fmt.Sprintf("%s exited with status %d", r, status.ExitStatus())}
	}
	r.exited = true
	last := l.all(exited)
	if l.threads && l.ending { // RANKS5
		return
	}
	if l.threads && failure != nil && (!status.Signaled() || status.Signal() == syscall.SIGPIPE || status.Signal() == l.interrupt) {
		failure.Text = "" // the program or the library has said why
	}
	l.failure = cmp.Or(l.failure, failure)
	switch {
	case last || l.threads || failure != nil && !l.stopping:
		l.end()
	case failure != nil && l.lingering == nil:
		l.lingering = time.After(grace)
	case l.counts[exited] == 1:
		l.broadcast(frame{Kind: departed, N: r.number})
	}
}

// running lists the ranks that have not exited.
func (l *coordinator) running() string {
	var numbers []string
	for _, r := range l.ranks {
		if !r.exited {
			numbers = append(numbers, strconv.Itoa(r.number))
		}
	}
	return rankList(numbers)
}

func rankList(numbers []string) string {
	if len(numbers) == 1 {
		return "rank " + numbers[0]
	}
	return "ranks " + strings.Join(numbers, ", ")
}

// all counts one more rank that has reached a stage, and reports whether it was the last.
func (l *coordinator) all(stage kind) bool {
	l.counts[stage]++
	return l.counts[stage] == len(l.ranks)
}

func (l *coordinator) broadcast(f frame) {
	for _, r := range l.ranks {
		r.send(f)
	}
}

func (l *coordinator) closeLinks() {
	for _, r := range l.ranks {
		r.fail(context.Canceled)
	}
}

func (l *coordinator) fail(status int, format string, args ...any) {
	if l.failure == nil {
		l.failure = &Failure{status, fmt.Sprintf(format, args...)}
	}
	l.end()
}

func (l *coordinator) failOutput(err error) {
	if errors.Is(err, syscall.EPIPE) {
		l.fail(statusSignal+int(syscall.SIGPIPE), "") // silently, like any command before `| head`
	} else {
		l.fail(statusFailed, "cannot forward the job's output: %v", err)
	}
}

func (l *coordinator) end() {
	if !l.started {
		l.closeLinks()
	} else if !l.ending {
		l.broadcast(frame{Kind: end})
	}
	l.ending = true
}

func (l *coordinator) forward(sig syscall.Signal) {
	switch {
	case sig == syscall.SIGTSTP:
		l.suspend()
	case !l.started:
		l.fail(statusSignal+int(sig), "received %s before the ranks had started", unix.SignalName(sig))
	default:
		if interrupts(sig) {
			l.interrupt, l.interrupted = sig, time.Now()
		}
		if l.threads {
			l.ranks[0].send(frame{Kind: deliver, N: int(sig)})
			return
		}
		if l.broadcast(frame{Kind: deliver, N: int(sig)}); sig == syscall.SIGINT || sig == syscall.SIGTERM {
			if l.stopping = true; l.lingering != nil {
				l.end()
			}
		}
	}
}

// suspend stops the ranks and then this process, and returns when the process continues.
func (l *coordinator) suspend() {
	var written []chan struct{}
	for i, r := range l.ranks {
		written = append(written, make(chan struct{}))
		r.send(frame{Kind: suspend, written: written[i]})
	}
	limit, cancel := context.WithTimeout(context.Background(), heartbeatInterval) // some links may be unconnected or cut
	defer cancel()
	for _, w := range written {
		select {
		case <-w:
		case <-limit.Done():
		}
	}
	continued := make(chan os.Signal, 1)
	signal.Notify(continued, syscall.SIGCONT)
	defer signal.Stop(continued)
	_ = syscall.Kill(os.Getpid(), syscall.SIGSTOP) // a process may always signal itself
	<-continued                                    // this thread can run on briefly before it stops
	l.broadcast(frame{Kind: resume})
}

// attend runs a rank's supervisor, and returns when that process, or its remote shell, has exited.
func (l *coordinator) attend(r *rank) {
	defer close(r.chunks[stdout])
	defer close(r.chunks[stderr])
	select {
	case <-r.turn:
	case <-r.ctx.Done():
		return
	}
	var said tail
	r.cmd.SysProcAttr, r.cmd.Stderr, r.cmd.WaitDelay = detached(), &said, heartbeatInterval
	in, inErr := r.cmd.StdinPipe()
	out, outErr := r.cmd.StdoutPipe()
	if err := cmp.Or(inErr, outErr, r.cmd.Start()); err != nil {
		r.fail(err)
		l.events <- event{rank: r, lost: err}
		return
	}
	context.AfterFunc(r.ctx, func() { _, _ = in.Close(), out.Close() })
	login := time.AfterFunc(loginTime, func() { r.fail(fmt.Errorf("no response within %v", loginTime)) })
	frames := bufio.NewReader(out)
	greeted := awaitGreeting(frames)
	if login.Stop(); greeted != nil {
		r.fail(greeted)
	} else {
		r.run(frames, in, func(f frame) { l.events <- event{frame: f, rank: r} })
	}
	cause := context.Cause(r.ctx)
	closed := errors.Is(cause, io.EOF) || errors.Is(cause, io.ErrUnexpectedEOF)
	if cause == errSilent {
		cause = fmt.Errorf("%w; check that its host is running and reachable", cause)
	}
	if !closed {
		l.events <- event{rank: r, lost: cause}
	}
	// A remote shell may be stuck on a cut network. A supervisor treats SIGTERM like the end of its link.
	term := time.AfterFunc(heartbeatInterval, func() { _ = r.cmd.Process.Signal(syscall.SIGTERM) })
	kill := time.AfterFunc(2*grace, func() { _ = r.cmd.Process.Kill() })
	_ = r.cmd.Wait() // ProcessState has the result
	term.Stop()
	kill.Stop()
	if r.host == "" && r.cmd.ProcessState.ExitCode() != 0 && r.cmd.ProcessState.ExitCode() != statusFailed {
		l.orphans.Store(true)
	}
	if closed {
		l.events <- event{rank: r, lost: r.explainExit(greeted == nil, said)}
	}
}

func (r *rank) explainExit(greeted bool, said tail) error {
	text := fmt.Sprintf("its supervisor ended unexpectedly (%v)", r.cmd.ProcessState)
	if r.host != "" {
		text = fmt.Sprintf("the remote shell %s ended unexpectedly (%v)", message.Quote(r.cmd.Args[0]), r.cmd.ProcessState)
	}
	if last := strings.TrimSpace(string(said)); last != "" {
		text += ": " + strings.TrimSpace(last[strings.LastIndexByte(last, '\n')+1:])
	}
	if r.host != "" && !greeted {
		text += "; check that --agent logs in without a prompt, and that the host has this version of dmalloc at the same path or at --remote-binary"
	}
	return errors.New(text)
}

// tail keeps the end of what is written to it.
type tail []byte

func (t *tail) Write(b []byte) (int, error) {
	*t = append(*t, b...)
	*t = (*t)[max(0, len(*t)-maxTail):]
	return len(b), nil
}
